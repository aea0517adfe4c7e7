"""A change of hosts, uplinks or VLANs concerns only the connections that use the changed part."""

from types import SimpleNamespace

import pytest

from tests.support.samples.changed_shop import stored
from vswitchctl.changes.feature_hooks import HostChange
from vswitchctl.features.conntrack.changed_paths import ChangedPaths
from vswitchctl.features.conntrack.connection_paths import ConnectionPaths
from vswitchctl.features.conntrack.open_connections import OpenConnection, Sockets
from vswitchctl.features.conntrack.plan import HOOKS
from vswitchctl.features.lan.interruptions import newly_shared_gateways
from vswitchctl.features.lan.shared_routers import find_failover_orders
from vswitchctl.features.links.plan import list_interruptions
from vswitchctl.model.state.conntrack import Connection, Ends

SITE = """\
name: site
hosts:
  hv1: {address: 192.0.2.1/24, underlay: eth1}
  hv2: {address: 192.0.2.2/24, underlay: eth1}
  hv3: {address: 192.0.2.3/24, underlay: eth1}
networks:
  web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1}
  db: {subnets: 10.2.0.0/24, gateway: 10.2.0.1}
  wan: {subnets: 198.51.100.0/24, gateway: 198.51.100.10}
routers:
  edge:
    networks: [web, db]
    outside: wan
    nat: 198.51.100.10
    routes: [{to: default, via: 198.51.100.1}]
nodes:
  br1: {kind: bridge, host: hv1}
  br2: {kind: bridge, host: hv2}
  br3: {kind: bridge, host: hv3}
  mesh: {kind: overlay, encryption: none}
  rack: {kind: lan, interface: eno1, trunk: {web: 101, wan: 104}, hosts: all}
  web1: {kind: namespace, bridge: br1, interfaces: {e: {network: web, ip: 10.1.0.11/24}}}
  app1: {kind: namespace, bridge: br1, interfaces: {e: {network: web, ip: 10.1.0.21/24}}}
  web2: {kind: namespace, bridge: br2, interfaces: {e: {network: web, ip: 10.1.0.12/24}}}
  db1: {kind: namespace, bridge: br1, interfaces: {e: {network: db, ip: 10.2.0.11/24}}}
  db2: {kind: namespace, bridge: br2, interfaces: {e: {network: db, ip: 10.2.0.12/24}}}
links:
  - {ends: [br1, mesh]}
  - {ends: [br2, mesh]}
  - {ends: [br3, mesh]}
"""
ADDRESSES = {
    "web1": "10.1.0.11",
    "app1": "10.1.0.21",
    "web2": "10.1.0.12",
    "db1": "10.2.0.11",
    "db2": "10.2.0.12",
    "printer": "10.1.0.99",
    "internet": "203.0.113.1",
}
CONNECTIONS = (
    "web1>app1",
    "web1>web2",
    "web1>db1",
    "web1>db2",
    "db1>db2",
    "web1>printer",
    "db1>printer",
    "web1>internet",
    "web2>internet",
    "db2>internet",
)
WITHOUT_HV3 = "".join(line for line in SITE.splitlines(True) if "hv3" not in line and "br3" not in line)


def change_between(old: str, new: str) -> HostChange:
    return HostChange(stored(old), stored(new), SimpleNamespace(host="hv1"))


def build_connection(name: str) -> OpenConnection:
    nodes = name.split(">")
    source, destination = (ADDRESSES[node] for node in nodes)
    client, server = ("" if node in ("printer", "internet") else f"{node}:e" for node in nodes)
    entry = Connection("tcp", Ends(source, destination, 40000, 443), Ends(destination, source, 443, 40000))
    sockets = Sockets("tcp", source, 40000, destination, 443)
    return OpenConnection(entry, sockets, client, server, router="edge" if "internet" in nodes else "")


def at_risk(old: str, new: str, gateway_host: str = "hv1") -> set[str]:
    paths = ConnectionPaths(ChangedPaths(change_between(old, new)), gateway_host, lambda _: gateway_host)
    return {name for name in CONNECTIONS if paths.risk(build_connection(name))}


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("web: 101", "web: 121", "web1>web2 web1>db2 web1>printer db1>printer web2>internet"),
        ("wan: 104", "wan: 124", "web1>internet web2>internet db2>internet"),
        ("web: 101", "web: 101, db: 102", "web1>db2 db1>db2 db2>internet"),
        ("web: 101, ", "", "web1>printer db1>printer"),
        ("192.0.2.2/24", "192.0.2.12/24", "web1>db2 db1>db2 db2>internet"),
        ("kind: overlay", "kind: overlay, encapsulation: geneve", "web1>db2 db1>db2 db2>internet"),
        ("192.0.2.3/24", "192.0.2.13/24", ""),
        ("rack:", "shelf:", ""),
        ("br2", "br9", ""),
    ],
)
def test_only_the_connections_across_the_changed_part_are_at_risk(old, new, expected):
    assert at_risk(SITE, SITE.replace(old, new)) == set(expected.split())


def test_the_course_of_a_translated_connection_depends_on_the_gateway_host():
    found = at_risk(SITE, SITE.replace("web: 101", "web: 121"), gateway_host="hv2")
    assert {name for name in found if "internet" in name} == {"web1>internet"}


@pytest.mark.parametrize(("gateway_host", "is_crossed"), [("hv1", False), ("hv3", True)])
def test_another_nic_of_a_host_without_endpoints_matters_only_for_its_gateways(gateway_host, is_crossed):
    own_uplink = "  rack-hv3: {kind: uplink, interface: eno2, lan: rack, bridge: br3}\nlinks:"
    found = at_risk(SITE, SITE.replace("links:", own_uplink), gateway_host)
    assert ("web1>internet" in found) == is_crossed
    assert "web1>web2" not in found


@pytest.mark.parametrize(("old", "new"), [(SITE, WITHOUT_HV3), (WITHOUT_HV3, SITE)], ids=["removed", "added"])
def test_an_empty_host_puts_nothing_at_risk(old, new):
    change = change_between(old, new)
    assert not ChangedPaths(change)
    assert not HOOKS.cuts(change).interruptions


def test_a_new_vlan_id_is_named_with_the_advice_to_confirm():
    advice, untracked = HOOKS.cuts(change_between(SITE, SITE.replace("web: 101", "web: 121"))).interruptions
    assert advice.message == (
        "may cut the traffic of network 'web' across VLAN 121 if the physical network does not carry it, so "
        "apply this change with --confirm"
    )
    assert untracked.endpoints == ("app1:e", "web1:e", "web2:e")


def test_an_added_lan_takes_the_traffic_from_the_tunnels():
    before = SITE.replace("web: 101, ", "")
    lan = "  shelf: {kind: lan, interface: eno2, trunk: {web: 101}, hosts: all}\nlinks:"
    assert at_risk(before, before.replace("links:", lan)) == {"web1>web2", "web1>db2", "web2>internet"}


def test_the_machines_behind_a_removed_vlan_are_named():
    entries = HOOKS.cuts(change_between(SITE, SITE.replace("web: 101, ", ""))).interruptions
    assert "undeclared machines in network 'web', because a way to them goes away" in entries[-1].message


def test_a_second_uplink_can_take_the_gateway_of_the_first():
    lan = "  rack: {kind: lan, interface: eno1, trunk: {web: 101, wan: 104}, hosts: all}\n"
    uplinks = {
        f"hv{n}": f"  up{n}: {{kind: uplink, interface: eno1, trunk: {{wan: 104}}, bridge: br{n}}}\n"
        for n in (1, 2)
    }
    on_one_lan = "".join(uplinks.values()).replace("kind: uplink", "kind: uplink, lan: rack")
    shared = stored(SITE.replace(lan, "  rack: {kind: lan}\n" + on_one_lan))
    first, second = (candidate.host for candidate in find_failover_orders(shared.topology)["wan"])

    def announced_moves(host):
        change = HostChange(stored(SITE.replace(lan, uplinks[host])), shared, SimpleNamespace(host=host))
        return [entry.hosts for entry in newly_shared_gateways(change)]

    assert announced_moves(first) == []
    assert announced_moves(second) == [(second, first)]


LINKED = """\
name: linked
nodes: {a: {kind: bridge}, b: {kind: bridge}}
links: [{ends: [a, b], KEYS}]
"""
PATCH = "cost: 1"
SLOW = "emulate: {rate: 1mbit}"


@pytest.mark.parametrize(
    ("old", "new", "beginning"),
    [
        (PATCH, SLOW, "replaces the pair of patch ports of link 'a--b' with a veth pair, which pauses"),
        (SLOW, PATCH, "replaces the veth pair of link 'a--b' with a pair of patch ports, which pauses"),
        (PATCH, "kind: veth", "replaces the pair of patch ports"),
        (SLOW, "emulate: {loss: 100%}", "may cut all connections across link 'a--b'"),
        ("kind: veth", SLOW, ""),
        (PATCH, "cost: 2", ""),
    ],
)
def test_a_link_that_gets_other_devices_is_announced(old, new, beginning):
    change = change_between(LINKED.replace("KEYS", old), LINKED.replace("KEYS", new))
    beginnings = [entry.message[: len(beginning)] for entry in list_interruptions(change)]
    assert beginnings == ([beginning] if beginning else [])
