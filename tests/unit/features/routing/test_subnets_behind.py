"""The subnets behind a declared or a joined interface have one owner, and count as its own in assertions."""

import pytest

from tests.support.samples.named_vms import member
from vswitchctl.compiler.endpoints import address_range
from vswitchctl.features.acl.compile_rules import AclSets, address_term
from vswitchctl.features.dhcp.return_routes import has_way_back, return_routes
from vswitchctl.features.routing.plan import HOOKS
from vswitchctl.model.document.topology import Expect
from vswitchctl.model.state.intent import Stored
from vswitchctl.reachability.check import decide_assertions
from vswitchctl.topology.joined_nics import with_joined_nics
from vswitchctl.topology.load import load_text
from vswitchctl.topology.resolved.lookup import match_in

SITE = """\
name: shop
networks:
  web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1, dhcp: {resolvers: []}, libvirt: true,
    vm_subnets: {node1: 10.244.1.0/24}}
  db: {subnets: 10.2.0.0/24, gateway: 10.2.0.1}
  wan: {subnets: 198.51.100.0/24, gateway: 198.51.100.2}
routers:
  edge: {networks: [web, db], outside: wan, nat: 198.51.100.10, routes: [{to: default, via: 198.51.100.1}]}
nodes:
  br0: {kind: bridge}
  wan0: {kind: uplink, bridge: br0, interface: eth1, network: wan}
  office: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: 10.1.0.7/24,
    subnets: 192.168.7.0/24}}}
  db1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: db, ip: 10.2.0.9/24, acls: db}}}
acls:
  db:
    - {direction: in, action: deny, protocol: tcp, ports: 21, from: {interface: "office:eth0"}}
    - {direction: in, action: deny, protocol: tcp, ports: 21, from: {interface: web/node1}}
    - {direction: in, action: allow, protocol: tcp, ports: 22, from: outside}
    - {direction: in, action: allow, protocol: tcp, ports: 23, from: {network: web}}
    - {direction: in, action: allow, protocol: tcp, ports: 21}
"""
DB = {"interface": "db1:eth0"}


def decide(kind, source, to, port):
    assertion = {"from": source, "to": to, "protocol": "tcp", "ports": [port]}
    expect = Expect.model_validate({kind: [assertion]})
    (outcome,) = decide_assertions(load_text(SITE).require().model_copy(update={"expect": expect})).values()
    return outcome.status


def join(*nics):
    return with_joined_nics(Stored(load_text(SITE).require(), 1, {}), nics).topology


@pytest.mark.parametrize(
    ("owner", "subnet"), [("office:eth0", "192.168.7.0/24"), ("web/node1", "10.244.1.0/24")]
)
def test_assertions_count_the_subnets_as_their_owner_and_not_as_outside(owner, subnet):
    behind = {"cidr": subnet}
    assert decide("never", {"interface": owner}, DB, 21) == "holds"
    assert decide("never", {"interface": owner}, DB, 22) == "holds"
    assert decide("always", behind, DB, 21) == "broken"
    assert decide("always", behind, DB, 23) == "holds"
    assert decide("always", DB, behind, 80) == "holds"
    assert decide("never", DB, behind, 80) == "broken"
    assert decide("always", behind, {"outside": True}, 443) == "holds"


def test_the_machines_behind_two_neighbours_reach_each_other_through_the_router():
    assert decide("always", {"cidr": "192.168.7.0/24"}, {"cidr": "10.244.1.0/24"}, 80) == "holds"


def test_only_the_first_nic_of_the_vm_with_the_name_gets_the_subnets():
    first = member(1, "node1")
    second = member(2, "node1")._replace(domain=first.domain)
    topology = join(first, second, member(3, "node2"))
    assert match_in(topology, "10.244.1.5") == [f"node1:{first.mac}"]
    (acl_set,) = AclSets()(topology, {("db",): 1})
    assert address_term(address_range("10.244.1.0/24")) in acl_set.rules[1].peers


def test_the_plan_names_each_rule_and_assertion_that_loses_a_subnet():
    before = Stored(load_text(SITE.replace("subnets: 192.168.7.0/24", "")).require(), 1, {})
    assertion = "expect: {never: [{from: outside, to: {interface: 'db1:eth0'}, protocol: tcp, ports: 23}]}"
    after = load_text(SITE + assertion).require()
    (warning,) = HOOKS.change_warnings(after, before)
    users = "rule 3 of ACL 'db', assertion 1 under 'never'"
    assert warning.message == f"'outside' no longer matches 192.168.7.0/24 in {users}"
    assert not list(HOOKS.change_warnings(after, Stored(after, 2, {})))


def test_the_dns_service_has_a_route_back_to_each_subnet_and_to_no_other():
    topology = join(member(1, "node1"))
    assert return_routes(topology, "web") == {"192.168.7.0/24": "10.1.0.7", "10.244.1.0/24": "10.1.0.101"}
    assert not has_way_back(topology, "web", "192.168.8.5")


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("192.168.7.0/24", "0.0.0.0/0", "every address would count as its own"),
        ("192.168.7.0/24", "128.0.0.0/1", "never routed"),
        ("192.168.7.0/24", "10.2.0.128/25", "overlaps subnet 10.2.0.0/24 of network 'db'"),
        ("192.168.7.0/24", "198.51.0.0/16", "of network 'wan'"),
        ("192.168.7.0/24", "10.244.1.0/25", "of VM 'node1'"),
        ("192.168.7.0/24", '"fd00:7::/64"', "has no IPv6 gateway"),
        ("ip: 10.1.0.7/24,", "", "has no IPv4 address"),
        ("routes: [", "routes: [{to: 192.168.7.0/25, via: 10.2.0.9}, ", "leads into subnet"),
        ("network: web, ip: 10.1.0.7/24", "network: wan, ip: 198.51.100.7/24", "the outside of a router"),
    ],
)
def test_a_subnet_needs_one_owner_and_a_way_to_it(old, new, message):
    errors = load_text(SITE.replace(old, new)).errors
    assert [error for error in errors if message in error.message], errors


LAN = """\
name: home
networks:
  lan: {subnets: 192.168.1.0/24}
nodes:
  br0: {kind: bridge}
  wire: {kind: uplink, bridge: br0, interface: eth1, network: lan}
  node1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: lan, ip: 192.168.1.7/24,
    subnets: 10.244.1.0/24}}}
"""


@pytest.mark.parametrize("ends", ["from: {cidr: INNER}, to: OUTER", "from: OUTER, to: {cidr: INNER}"])
def test_a_lan_with_another_router_may_lack_the_route_to_a_subnet(ends):
    claim = f"expect: {{always: [{{{ends.replace('OUTER', '{cidr: 192.168.1.50}')}}}]}}"
    assert not load_text(LAN + claim.replace("INNER", "192.168.1.7")).errors
    topology = load_text(LAN + claim.replace("INNER", "10.244.1.0/24")).require()
    (outcome,) = decide_assertions(topology).values()
    assert outcome.status == "undecided"
    assert "route" in outcome.summary
