"""Assertions cover the undeclared addresses that a router resolves, and only those."""

import pytest

from tests.support.samples.changed_shop import stored
from vswitchctl.changes.declared.view import declared_plan
from vswitchctl.features.acl.plan_lans import warn_about_lans
from vswitchctl.reachability.check import decide_assertions
from vswitchctl.topology.load import load_text

SITE = """\
name: site
networks:
  web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1}
  office: {subnets: 10.2.0.0/24, gateway: 10.2.0.1}
routers: {edge: {networks: [web, office]}}
nodes:
  br0: {kind: bridge}
  web1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: 10.1.0.11/24}}}
  pc:
    kind: namespace
    bridge: br0
    interfaces: {eth0: {network: office, ip: 10.2.0.11/24, acls: closed, allowed: {ip: 10.2.0.96/28}}}
  other: OTHER
acls: {closed: [{direction: in, action: deny}]}
expect: {KIND: [{from: {network: web}, to: TARGET}]}
"""
LAN = "{kind: uplink, bridge: br0, interface: eth1, network: office}"
WITHOUT_ADDRESS = "{kind: namespace, bridge: br0, interfaces: {eth0: {network: office}}}"
WITHOUT_SECURITY = WITHOUT_ADDRESS.replace("office", "office, ip: 10.2.0.12/24, port_security: false")


def decide(other: str, kind: str, target: str) -> str:
    text = SITE.replace("OTHER", other).replace("KIND", kind).replace("TARGET", target)
    (outcome,) = decide_assertions(load_text(text).require()).values()
    return outcome.status


@pytest.mark.parametrize("other", [LAN, WITHOUT_ADDRESS, WITHOUT_SECURITY], ids=["lan", "no ip", "insecure"])
@pytest.mark.parametrize(
    ("target", "status"),
    [("10.2.0.50", "broken"), ("10.2.0.11", "holds"), ("10.2.0.100", "holds"), ("10.2.0.255", "holds")],
)
def test_never_covers_the_addresses_that_the_file_leaves_free(other: str, target: str, status: str) -> None:
    assert decide(other, "never", target) == status


def test_a_machine_on_the_lan_is_always_reached() -> None:
    assert decide(LAN, "always", "10.2.0.50") == "holds"


TWO_LANS = """\
name: site
networks:
  shop: {subnets: 10.1.0.0/24, gateway: 10.1.0.1}
  office: {subnets: [10.2.0.0/24, "2001:db8:2::/64"], gateway: [10.2.0.1, "2001:db8:2::1"]}
  wan: {subnets: [198.51.100.0/24, "2001:db8:9::/64"], gateway: [198.51.100.2, "2001:db8:9::2"]}
routers:
  edge:
    networks: [shop, office]
    outside: wan
    nat: 198.51.100.10
    routes: [{to: 0.0.0.0/0, via: 198.51.100.1}, {to: "::/0", via: "2001:db8:9::1"}]
nodes:
  br0: {kind: bridge}
  rack: {kind: uplink, bridge: br0, interface: eth1, trunk: {shop: 11, office: 12, wan: 13}}
  pc: {kind: namespace, bridge: br0, interfaces: {eth0: {network: office, ip: 10.2.0.11/24, POLICY}}}
acls:
  inbound: [{direction: in, action: deny}, {direction: out, action: allow}]
  closed: [{direction: in, action: deny}, {direction: out, action: deny}]
"""


@pytest.mark.parametrize(
    ("policy", "status"),
    [("acls: []", "broken"), ("acls: closed", "holds"), ("acls: closed, audit: true", "broken")],
)
@pytest.mark.parametrize(
    "traffic",
    [
        "from: {network: shop}, to: 10.2.0.50",
        "from: {network: office}, to: 10.1.0.50",
        'from: {network: wan}, to: "2001:db8:2::50"',
    ],
)
def test_no_acl_is_bypassed_because_both_ends_are_undeclared(policy: str, status: str, traffic: str) -> None:
    text = TWO_LANS.replace("POLICY", policy)
    (outcome,) = decide_assertions(load_text(f"{text}expect: {{never: [{{{traffic}}}]}}").require()).values()
    assert outcome.status == status, outcome.explain({})


def test_a_plan_names_the_traffic_between_lans_that_an_acl_ends() -> None:
    old, new = (stored(TWO_LANS.replace("POLICY", f"acls: {acls}")) for acls in ("[]", "inbound"))
    pairs = {(line.source, line.to) for line in declared_plan(old, new).traffic if not line.gained}
    lans = ("the LAN of network shop", "the LAN of network office")
    assert {lans, lans[::-1]} <= pairs


def test_always_is_undecided_for_an_interface_that_chooses_its_address() -> None:
    assert decide(WITHOUT_ADDRESS, "always", '{interface: "other:eth0"}') == "undecided"


def test_a_plan_begins_with_the_lan_that_loses_the_outside_through_a_narrow_rule() -> None:
    narrow = "[{direction: out, action: deny, protocol: tcp, ports: 25}, {direction: out, action: allow}]"
    text = f"{TWO_LANS}  mail: {narrow}\n"
    old, new = (stored(text.replace("POLICY", f"acls: {acls}")) for acls in ("[]", "mail"))
    losses = [line for line in declared_plan(old, new).traffic if not line.gained]
    first_narrow = next(number for number, line in enumerate(losses) if line.ports)
    assert ("the LAN of network office", "outside") in {(one.source, one.to) for one in losses[:first_narrow]}


@pytest.mark.parametrize(
    ("before", "after", "lost"),
    [
        ("[]", "inbound", "IPv6 to the outside and all traffic with the router's other LANs"),
        ("inbound", "closed", "NAT"),
        ("closed", "closed", ""),
        ("closed", "inbound", ""),
        ("[]", "closed, audit: true", ""),
    ],
)
def test_a_plan_warns_only_when_a_lan_loses_something(before: str, after: str, lost: str) -> None:
    old, new = (load_text(TWO_LANS.replace("POLICY", f"acls: {acls}")).require() for acls in (before, after))
    messages = [warning.message for warning in warn_about_lans(old, new)]
    assert len(messages) == bool(lost)
    assert all(f"'office' lose {lost}, because" in message for message in messages)
