"""A VM that has joined by name may be a router, although the history reduces each generation."""

import pytest

from tests.support.samples.histories import history_of
from tests.support.samples.named_vms import member
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.history import TrafficQuery
from vswitchctl.topology.joined_nics import with_joined_nics
from vswitchctl.topology.load import load_text
from vswitchctl.topology.queries.endpoint_routes import find_route

SITE = """
name: shop
networks:
  web: {subnets: 10.1.0.0/24, libvirt: true, SETTING}
  lab: {subnets: 10.2.0.0/24, libvirt: true}
nodes: {br0: {kind: bridge}}
"""
FIREWALL = member(1, "firewall")
CLIENT = member(3, "client")
NICS = (
    FIREWALL,
    member(2, "firewall", "lab")._replace(domain=FIREWALL.domain),
    CLIENT,
    member(4, "db", "lab"),
)


@pytest.mark.parametrize(
    ("setting", "verdict"),
    [
        ("dhcp: true", "blocked"),
        ("dhcp: {gateway: 10.1.0.101}", "undecided"),
        ("portgroups: {default: {port_security: false}}", "undecided"),
    ],
)
def test_a_vm_in_two_networks_counts_only_if_the_file_lets_it_route(setting, verdict):
    service = history_of(SITE.replace("SETTING", setting), nics=NICS)
    (period,) = service.traffic("shop", TrafficQuery("web/client", "lab/db", "tcp", 80)).periods
    assert period.verdict == verdict


def test_a_trace_follows_the_gateway_from_dhcp_to_another_vm():
    declared = load_text(SITE.replace("SETTING", "dhcp: {gateway: 10.1.0.101}")).require()
    topology = with_joined_nics(Stored(declared, 1, {}), NICS).topology
    assert find_route(topology, f"client:{CLIENT.mac}", "10.2.0.104").via == "10.1.0.101"
    assert find_route(topology, f"firewall:{FIREWALL.mac}", "192.0.2.1") is None


DUAL_STACK = """
name: shop
networks:
  web: {subnets: [10.1.0.0/24, "fd00:1::/64"], gateway: [10.1.0.1, "fd00:1::1"]}
  lab: {subnets: [10.2.0.0/24, "fd00:2::/64"], gateway: [10.2.0.1, "fd00:2::1"]}
routers: {edge: {networks: [web, lab]}}
acls: {guarded: [{direction: in, action: allow, from: {cidr: 10.2.0.2/32}}]}
nodes:
  br0: {kind: bridge}
  firewall:
    kind: namespace
    bridge: br0
    interfaces: {eth0: {network: web, ip: 10.1.0.2/24}, eth1: {network: lab, ip: 10.2.0.2/24}}
  diverted: {kind: namespace, bridge: br0, routes: [{to: 10.2.0.0/24, via: 10.1.0.2}],
             interfaces: {eth0: {network: web, ip: [10.1.0.11/24, "fd00:1::11/64"]}}}
  direct: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: 10.1.0.12/24}}}
  db: {kind: namespace, bridge: br0,
       interfaces: {eth0: {network: lab, ip: [10.2.0.11/24, "fd00:2::11/64"], acls: guarded}}}
"""


@pytest.mark.parametrize(("source", "verdict"), [("diverted", "undecided"), ("direct", "blocked")])
def test_a_rule_that_blocks_one_way_does_not_decide_about_the_way_through_a_forwarder(source, verdict):
    (period,) = history_of(DUAL_STACK).traffic("shop", TrafficQuery(source, "db", "tcp", 80)).periods
    assert period.verdict == verdict
