"""A plan asks the model of the traffic about each open connection."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from tests.support.samples.changed_shop import stored
from vswitchctl.changes.feature_hooks import HostChange
from vswitchctl.features.conntrack import modelled_fates
from vswitchctl.features.conntrack.changed_paths import NO_RISK
from vswitchctl.features.conntrack.losses import Losses
from vswitchctl.features.conntrack.modelled_fates import MAX_QUESTIONS
from vswitchctl.features.conntrack.open_connections import OpenConnection, Sockets
from vswitchctl.features.conntrack.plan import HOOKS
from vswitchctl.features.conntrack.plan_connections import Verdicts
from vswitchctl.intent.topologies.allocation import allocate_zones
from vswitchctl.model.state.conntrack import FROM_PORT, Connection, Ends

SITE = """
name: site
networks:
  lan: {subnets: [10.1.0.0/24, "fd00:1::/64"], gateway: 10.1.0.1}
  wan: {subnets: 198.51.100.0/24, gateway: 198.51.100.2}
routers:
  edge:
    networks: [lan]
    outside: wan
    nat: 198.51.100.10
    routes: [{to: default, via: 198.51.100.1}]
    forwards: [{port: 8080, to: ["db:5432", "spare:5432"]}]
nodes:
  br0: {kind: bridge}
  up: {kind: uplink, interface: eno1, network: wan, bridge: br0}
  client:
    kind: namespace
    bridge: br0
    interfaces: {eth0: {network: lan, ip: [10.1.0.11/24, "fd00:1::11/64"], acls: open}}
  db:
    kind: namespace
    bridge: br0
    interfaces: {eth0: {network: lan, ip: [10.1.0.12/24, "fd00:1::12/64"], acls: open, description: DB}}
  spare:
    {kind: namespace, bridge: br0, interfaces: {eth0: {network: lan, ip: 10.1.0.13/24, acls: spare}}}
acls:
  open: [{direction: in, action: allow}]
  spare: [{direction: in, action: allow, description: SPARE}]
"""
ALLOWED = 'allowed: [{ip: 10.1.0.100}, {ip: "fd00:1::100"}]'


def with_db(keys):
    return SITE.replace("description: DB", keys)


def change_of(old, new):
    before, after = (
        replace(one, zones=allocate_zones(one.topology, {}, ())) for one in map(stored, (old, new))
    )
    return HostChange(before, after, SimpleNamespace(host="hv1"))


def opened(source, destination, server="", port=5432):
    """Return a connection in the zone of `client`."""
    request = Ends(source, destination, 40000, port)
    entry = Connection("tcp", request, Ends(destination, source, port, 40000), 1, mark=FROM_PORT)
    sockets = Sockets("tcp", source, 40000, destination, port)
    return OpenConnection(entry, sockets, "client:eth0", server, end="client:eth0")


def judge(old, new, connections):
    change = change_of(old, new)
    verdicts = Verdicts(change, Losses(change.rewiring), lambda _: NO_RISK, connections)
    fates = dict.fromkeys(verdicts.doubtful, "doubtful") | dict.fromkeys(verdicts.cut, "cut")
    return [fates.get(connection.sockets, "") for connection in connections]


@pytest.mark.parametrize("server", ["", "db:eth0"])
@pytest.mark.parametrize("keys", [ALLOWED, "port_security: false"])
def test_port_security_cuts_the_connections_of_a_machine_behind_an_interface(keys, server):
    connections = [
        opened("10.1.0.11", "10.1.0.100", server),
        opened("fd00:1::11", "fd00:1::100", server),
        opened("10.1.0.11", "10.1.0.12", "db:eth0"),
    ]
    assert judge(with_db(keys), SITE, connections) == ["cut", "cut", ""]
    assert judge(with_db(keys), with_db(f"{keys}, mtu: 1400"), connections) == ["", "", ""]


def test_a_machine_behind_an_interface_may_lose_its_mac_address():
    connection = opened("10.1.0.11", "10.1.0.100", "db:eth0")
    assert judge(with_db("port_security: false"), with_db(ALLOWED), [connection]) == ["doubtful"]


def test_a_connection_is_in_doubt_if_only_one_of_two_possible_holders_loses_it():
    old = with_db(ALLOWED).replace("acls: spare}", "acls: spare, port_security: false}")
    new = SITE.replace("acls: spare}", "acls: spare, port_security: false}")
    assert judge(old, new, [opened("10.1.0.11", "10.1.0.100")]) == ["doubtful"]


def test_port_security_may_cut_the_connections_that_nothing_tracks():
    untracked = SITE.replace("acls: open, description: DB", "KEYS")
    open_port = untracked.replace("KEYS", "port_security: false")
    secured = untracked.replace("KEYS", "port_security: true")
    assert [entry.endpoints for entry in HOOKS.cuts(change_of(open_port, secured)).interruptions] == [
        ("db:eth0",)
    ]
    assert not HOOKS.cuts(change_of(secured, open_port)).are_possible


@pytest.mark.parametrize(
    ("hidden", "denied", "fate"),
    [("client:eth0", "10.1.0.11", "cut"), ("client:eth0", "10.1.0.99", ""), ("", "10.1.0.99", "doubtful")],
)
def test_another_target_of_a_forward_can_deny_a_hidden_client(hidden, denied, fate):
    request = Ends("198.51.100.10", "198.51.100.10", 40000, 8080)
    entry = Connection("tcp", request, Ends("10.1.0.12", "198.51.100.10", 5432, 40000), 1)
    sockets = Sockets("tcp", "198.51.100.10", 40000, "10.1.0.12", 5432)
    connection = OpenConnection(entry, sockets, "", "db:eth0", router="edge", hidden_client=hidden)
    assert connection.is_forwarded
    new = SITE.replace("spare: [", f"spare: [{{direction: in, action: deny, from: {denied}/32}}, ")
    assert judge(SITE, new, [connection]) == [fate]


def test_the_subnet_of_an_unrouted_network_takes_no_peer_away():
    new = SITE.replace("networks:\n", "networks:\n  lab: {subnets: 172.16.0.0/16}\n", 1)
    assert judge(SITE, new, [opened("10.1.0.11", "172.16.5.9")]) == [""]
    routed = new.replace("/16}", "/16, gateway: 172.16.0.1}").replace("[lan]", "[lan, lab]")
    assert judge(SITE, routed, [opened("10.1.0.11", "172.16.5.9")]) == ["cut"]


def test_beyond_the_limit_only_the_connections_that_a_change_concerns_are_in_doubt(monkeypatch):
    built = []
    inquiry = modelled_fates.Inquiry
    monkeypatch.setattr(modelled_fates, "Inquiry", lambda *given: built.append(given) or inquiry(*given))
    ports = range(1, MAX_QUESTIONS + 11)
    bystanders = [opened("10.1.0.11", "10.1.0.12", "db:eth0", port) for port in ports]
    concerned = [opened("10.1.0.11", "10.1.0.100", "db:eth0", port) for port in ports]
    fates = judge(with_db(ALLOWED), SITE, bystanders + concerned)
    assert fates == [""] * len(ports) + ["cut"] * MAX_QUESTIONS + ["doubtful"] * 10
    assert len(built) == 2, "all questions share the two models"


MAC = "mac: '02:00:00:00:00:01'"
BEHIND = opened("10.1.0.11", "10.1.0.100", "db:eth0")
OWN = opened("10.1.0.11", "10.1.0.12", "db:eth0")
NEWCOMER = "  new: {kind: namespace, bridge: br0, interfaces: {eth0: {network: lan, ip: ADDRESS/24}}}\n"


def with_newcomer(text, address="10.1.0.100"):
    return text.replace("nodes:\n", "nodes:\n" + NEWCOMER.replace("ADDRESS", address))


@pytest.mark.parametrize(
    ("old", "new", "fates"),
    [
        ("{ip: 10.1.0.100}", "{ip: 10.1.0.100, MAC}", ["doubtful", ""]),
        ("{ip: 10.1.0.100, MAC}", "{ip: 10.1.0.100}, {ip: 10.1.0.101, MAC}", ["doubtful", ""]),
        ("{ip: 10.1.0.100}, {MAC}", "{ip: 10.1.0.100}", ["", "doubtful"]),
        ("{ip: 10.1.0.100}", "{ip: 10.1.0.100}, {ip: 10.1.0.100, MAC}", ["", ""]),
        ("{ip: 10.1.0.100}, {ip: 10.1.0.101, MAC}", "{ip: 10.1.0.100}", ["", ""]),
    ],
)
def test_an_address_that_stays_can_lose_its_mac_address(old, new, fates):
    before, after = (with_db(f"allowed: [{pairs.replace('MAC', MAC)}]") for pairs in (old, new))
    assert judge(before, after, [BEHIND, OWN]) == fates


@pytest.mark.parametrize("keys", ["allowed: [{ip: 10.1.0.96/28}]", "port_security: false"])
@pytest.mark.parametrize("server", ["", "db:eth0"])
def test_a_new_interface_can_take_the_address_of_a_machine_behind_another(keys, server):
    old = with_db(keys)
    connections = [opened("10.1.0.11", "10.1.0.100", server), OWN]
    assert judge(old, with_newcomer(old), connections) == ["doubtful", ""]
    assert judge(old, with_newcomer(old, "10.1.0.101"), connections) == ["", ""]


def test_only_an_addition_that_may_take_an_address_makes_the_plan_read_connections():
    old = with_db("allowed: [{ip: 10.1.0.96/28}]")
    assert HOOKS.cuts(change_of(old, with_newcomer(old))).are_possible
    assert not HOOKS.cuts(change_of(old, with_newcomer(old, "10.1.0.50"))).are_possible
    assert not HOOKS.cuts(change_of(SITE, with_newcomer(SITE))).are_possible


def test_an_interface_may_declare_the_address_that_it_has_used():
    old = with_db("allowed: [{ip: 10.1.0.100}]")
    new = SITE.replace("[10.1.0.12/24,", "[10.1.0.12/24, 10.1.0.100/24,")
    assert judge(old, new, [BEHIND, OWN]) == ["", ""]
