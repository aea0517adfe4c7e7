"""`always` finds the machines behind a next hop or a TUN device, which stay `outside` for `never`."""

import pytest

from vswitchctl.model.document.topology import Expect
from vswitchctl.reachability.check import decide_assertions
from vswitchctl.topology import load_text

SITE = """
name: site
networks:
  vpn: {subnets: 10.7.0.0/24, gateway: 10.7.0.1}
  apps: {subnets: 10.3.0.0/24, gateway: 10.3.0.1}
routers:
  edge: {networks: [vpn, apps], through_host: true, routes: [{to: 10.8.0.0/24, via: 10.7.0.20}]}
nodes:
  br0: {kind: bridge}
  gate:
    kind: tun
    bridge: br0
    interfaces: {eth0: {network: vpn, ip: 10.7.0.20/24, allowed: [{ip: 10.8.0.0/24}]}}
  app1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: apps, ip: 10.3.0.11/24, acls: ssh}}}
  near: {kind: namespace, bridge: br0, interfaces: {eth0: {network: vpn, ip: 10.7.0.30/24}}}
acls:
  ssh: [{direction: in, action: allow, protocol: tcp, ports: 22, from: 10.8.0.2/32}]
"""
ROUTE = ", routes: [{to: 10.8.0.0/24, via: 10.7.0.20}]"
CLIENT, APP, NEAR = {"cidr": "10.8.0.2/32"}, {"interface": "app1:eth0"}, {"interface": "near:eth0"}


def decide(text, source, to, kind="always"):
    assertion = {"from": source, "to": to, "protocol": "tcp", "ports": [22]}
    topology = (
        load_text(text).require().model_copy(update={"expect": Expect.model_validate({kind: [assertion]})})
    )
    (outcome,) = decide_assertions(topology).values()
    return outcome


@pytest.fixture(params=["tun", "tun without an uplink", "namespace"])
def site(request):
    match request.param:
        case "tun without an uplink":
            return SITE.replace(", through_host: true", "")
        case "namespace":
            return SITE.replace("kind: tun", "kind: namespace")
        case _:
            return SITE


@pytest.mark.parametrize(("source", "to"), [(CLIENT, APP), (CLIENT, NEAR), (APP, CLIENT)])
def test_a_connection_holds_if_the_next_hop_forwards_it(site, source, to):
    outcome = decide(site, source, to)
    assert (outcome.status, outcome.assumption) == ("holds", "gate:eth0 forwards it")


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("from: 10.8.0.2/32", "from: 10.8.0.3/32"),
        ("from: 10.8.0.2/32", "from: {interface: 'gate:eth0'}"),
        ("allowed: [{ip: 10.8.0.0/24}]", "allowed: [{ip: 10.8.0.128/25}]"),
        ("to: 10.8.0.0/24", "to: 10.8.0.128/25"),
    ],
)
def test_a_rule_port_security_or_a_missing_route_breaks_it(site, old, new):
    assert decide(site.replace(old, new), CLIENT, APP).status == "broken"


@pytest.mark.parametrize("source", [APP, NEAR])
def test_port_security_that_drops_the_replies_breaks_it(site, source):
    assert decide(site.replace("ip: 10.8.0.0/24}]", "ip: 10.8.0.128/25}]"), source, CLIENT).status == "broken"


def test_a_denial_of_the_next_hop_spares_the_machines_behind_it():
    denial = "{direction: in, action: deny, from: {interface: 'gate:eth0'}}, "
    assert decide(SITE.replace("ssh: [", f"ssh: [{denial}"), CLIENT, APP).status == "holds"


def test_the_next_hop_does_not_stand_for_the_internet(site):
    open_site = site.replace(", from: 10.8.0.2/32", "").replace(
        "allowed: [{ip: 10.8.0.0/24}]", "port_security: false"
    )
    assert decide(open_site, CLIENT, APP).status == "holds"
    assert decide(open_site, "outside", APP).status != "holds"
    assert decide(open_site, {"cidr": "10.9.0.2/32"}, APP).status != "holds"


def test_an_own_route_of_the_receiver_leaves_it_undecided():
    text = SITE.replace(ROUTE, "").replace("near: {kind: namespace", f"near: {{kind: namespace{ROUTE}")
    assert decide(text, CLIENT, NEAR).status == "undecided"


def test_it_holds_in_ipv6():
    text = SITE.replace(", through_host: true", "").replace("/24", "/64").replace("/32", "/128")
    for number in (3, 7, 8):
        text = text.replace(f"10.{number}.0.0", f"fd00:{number}::").replace(
            f"10.{number}.0.", f"fd00:{number}::"
        )
    assert decide(text, {"cidr": "fd00:8::2/128"}, APP).status == "holds"


@pytest.mark.parametrize(("other_group", "status"), [("", "holds"), (", plain: {}", "broken")])
def test_a_future_vm_must_forward_in_each_port_group(other_group, status):
    groups = f"portgroups: {{default: {{allowed: [{{ip: 10.8.0.0/24}}]}}{other_group}}}"
    text = SITE.replace("10.7.0.1}", f"10.7.0.1, libvirt: true, addresses: {{gate: 10.7.0.20}}, {groups}}}")
    text = text[: text.index("  gate:\n")] + text[text.index("  app1:") :]
    assert decide(text, CLIENT, APP).status == status


@pytest.mark.parametrize("source", ["outside", CLIENT])
def test_never_still_counts_these_machines(site, source):
    assert decide(site, source, APP, "never").status == "broken"
