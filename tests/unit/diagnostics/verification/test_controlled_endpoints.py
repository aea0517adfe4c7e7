"""`verify` says about the endpoints of a user's controller only what the managed bridges decide."""

import pytest

from vswitchctl.diagnostics.verification.expectations import Expectations, select_endpoints
from vswitchctl.diagnostics.verification.reasons import Why
from vswitchctl.diagnostics.verification.undecided_pairs import known_verdicts
from vswitchctl.diagnostics.verification.view import find_unmet_expectations
from vswitchctl.errors import NotFound
from vswitchctl.reachability.check import decide_assertions
from vswitchctl.topology.load import load_text
from vswitchctl.topology.queries.controllers import border_bridges

SITE = """
name: site
tenants: {red: {}, blue: {}}
networks:
  lab: {tenant: red, subnets: [10.0.0.0/24, 10.1.0.0/24]}
  island: {tenant: red, subnets: 10.2.0.0/24}
  office: {tenant: blue, subnets: 10.3.0.0/24}
nodes:
  br0: {kind: bridge}
  s1: {kind: bridge, controller: 'unix:/run/app', network: lab, bridge: br0}
  s2: {kind: bridge, controller: 'unix:/run/app', network: lab, bridge: s1}
  s3: {kind: bridge, controller: 'unix:/run/app', network: island}
  near: {kind: namespace, tenant: red, bridge: s1, interfaces: {eth0: {network: lab, ip: 10.0.0.1/24}}}
  far: {kind: namespace, tenant: red, bridge: s2, interfaces: {eth0: {network: lab, ip: 10.1.0.1/24}}}
  alone: {kind: namespace, tenant: red, bridge: s3, interfaces: {eth0: {network: island, ip: 10.2.0.1/24}}}
  server: {kind: namespace, tenant: red, bridge: br0, interfaces: {eth0: {network: lab, ip: 10.0.0.2/24}}}
  pc: {kind: namespace, tenant: blue, bridge: br0, interfaces: {eth0: {network: office, ip: 10.3.0.1/24}}}
  web:
    {kind: namespace, tenant: red, bridge: br0, interfaces: {eth0: {network: lab, ip: 10.0.0.3/24, acls: a}}}
acls:
  a:
    - {direction: in, action: allow, protocol: tcp, ports: 80, from: 10.0.0.254}
    - {direction: out, action: allow, protocol: tcp, ports: 80, to: 10.0.0.254}
"""


def why(source: str, to: str, name: str = "icmp", site: str = SITE) -> Why:
    expectations = Expectations(load_text(site).require())
    verdicts = list(known_verdicts(expectations, f"{source}:eth0", f"{to}:eth0"))
    return verdicts[[kind.name for kind in expectations.traffic].index(name)].why


def unmet_pairs(text: str) -> list[tuple[str, str]]:
    expectations = Expectations(load_text(text).require())
    ends = expectations.endpoints
    return sorted((unmet.source, unmet.to) for unmet in find_unmet_expectations(expectations, ends, ends))


def test_connected_bridges_share_their_border() -> None:
    assert border_bridges(load_text(SITE).require()) == {"s1": "s1", "s2": "s1"}


def test_an_endpoint_that_meets_no_managed_bridge_is_left_out() -> None:
    assert "alone:eth0" not in Expectations(load_text(SITE).require()).endpoints


@pytest.mark.parametrize("name", ["alone", "alone:eth0", "island"])
def test_selecting_such_an_endpoint_says_why_it_is_left_out(name: str) -> None:
    with pytest.raises(NotFound, match="no packet of alone:eth0 passes a bridge whose flows"):
        select_endpoints(Expectations(load_text(SITE).require()), name)


def test_the_controller_may_drop_or_route_a_packet() -> None:
    assert why("near", "server") is Why.UNDECIDED
    assert why("server", "near") is Why.UNDECIDED
    assert why("near", "far") is Why.UNDECIDED


def test_the_controller_may_rewrite_a_packet_into_one_that_a_rule_allows() -> None:
    for pair in (("near", "web"), ("web", "near")):
        assert why(*pair, "tcp 80") is Why.UNDECIDED
        assert why(*pair, "tcp other") is Why.UNDECIDED
        assert why(*pair, "icmp") is Why.NO_RULE


ROUTED = """
name: site
networks:
  lab: {subnets: 10.0.0.0/24, gateway: 10.0.0.254}
  office: {subnets: 10.9.0.0/24, gateway: 10.9.0.254}
  second: {subnets: 10.5.0.0/24}
  apart: {subnets: 10.6.0.0/24}
routers: {r: {networks: [lab, office]}}
nodes:
  br0: {kind: bridge}
  s1: {kind: bridge, controller: 'unix:/run/app', network: lab, bridge: br0}
  s2: {kind: bridge, controller: 'unix:/run/app', network: second, bridge: br0}
  h1: {kind: namespace, bridge: s1, interfaces: {eth0: {network: lab, ip: 10.0.0.1/24}}}
  h2: {kind: namespace, bridge: s1, interfaces: {eth0: {network: lab, ip: 10.0.0.2/24}}}
  pc: {kind: namespace, bridge: br0, interfaces: {eth0: {network: office, ip: 10.9.0.1/24, acls: a}}}
  db: {kind: namespace, bridge: br0, interfaces: {eth0: {network: second, ip: 10.5.0.1/24}}}
  other: {kind: namespace, bridge: br0, interfaces: {eth0: {network: apart, ip: 10.6.0.1/24}}}
acls:
  a: [{direction: out, action: allow, protocol: tcp, ports: 80, to: 10.0.0.1}]
"""


def test_the_controller_may_give_a_routed_packet_to_another_endpoint() -> None:
    assert why("pc", "h2", "tcp 80", ROUTED) is Why.UNDECIDED
    assert why("pc", "h2", "icmp", ROUTED) is Why.NO_RULE


def test_the_controller_may_move_a_packet_to_its_other_bridge() -> None:
    assert why("h1", "db", site=ROUTED) is Why.UNDECIDED
    assert why("h1", "other", site=ROUTED) is Why.NETWORK


@pytest.mark.parametrize(
    ("source", "to", "bridge"), [("pc", "h2", "s1"), ("h1", "db", "s2"), ("h1", "other", "")]
)
def test_never_names_the_controller_that_could_break_it(source: str, to: str, bridge: str) -> None:
    ends = f"from: {{interface: '{source}:eth0'}}, to: {{interface: '{to}:eth0'}}"
    topology = load_text(ROUTED + f"expect: {{never: [{{{ends}}}]}}").require()
    (outcome,) = decide_assertions(topology).values()
    assumption = f"the controller of bridge {bridge} does not redirect or rewrite it" if bridge else ""
    assert outcome.assumption == assumption


def test_the_managed_bridge_keeps_another_tenant_away() -> None:
    assert why("far", "pc") is Why.TENANT
    assert why("pc", "far") is Why.TENANT


def test_the_file_may_expect_that_the_controller_isolates_an_endpoint() -> None:
    assert not unmet_pairs(SITE + "expect: {reachable: [[near:eth0, far:eth0]]}")


def test_the_file_cannot_expect_the_controller_to_pass_what_a_managed_bridge_blocks() -> None:
    expect = "expect: {reachable: [[near:eth0, web:eth0]]}"
    assert not unmet_pairs(SITE + expect)
    closed = SITE.replace("in, action: allow, protocol: tcp, ports: 80, from: 10.0.0.254", "in, action: deny")
    assert unmet_pairs(closed + expect) == [("near:eth0", "web:eth0")]


WITHOUT_ADDRESS = """
name: t
networks:
  office: {subnets: 10.5.0.0/24, gateway: 10.5.0.1, external_dhcp: true}
  web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1}
  apart: {subnets: 10.2.0.0/24}
routers: {edge: {networks: [office, web]}}
acls: {ssh: [{direction: in, action: allow, protocol: tcp, ports: 22}]}
nodes:
  br0: {kind: bridge}
  web: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: 10.1.0.11/24}}}
  pc: {kind: namespace, bridge: br0, interfaces: {eth0: {network: office, ip: 10.5.0.11/24}}}
  apart: {kind: namespace, bridge: br0, interfaces: {eth0: {network: apart, ip: 10.2.0.11/24}}}
  leased: {kind: namespace, bridge: br0, interfaces: {eth0: {network: office, acls: ssh}}}
"""


@pytest.mark.parametrize(("source", "expected"), [("web", {"tcp 22"}), ("pc", {"tcp 22"}), ("apart", set())])
def test_traffic_to_an_endpoint_without_an_address_is_not_called_blocked(source, expected):
    expectations = Expectations(load_text(WITHOUT_ADDRESS).require())
    verdicts = known_verdicts(expectations, f"{source}:eth0", "leased:eth0")
    pairs = zip(expectations.traffic, verdicts, strict=True)
    assert {kind.name for kind, verdict in pairs if verdict.why is Why.UNDECIDED} == expected


def test_traffic_from_an_address_that_a_vm_may_get_is_not_called_blocked():
    text = WITHOUT_ADDRESS.replace("external_dhcp: true", "external_dhcp: true, libvirt: true")
    assert why("leased", "web", site=text) is Why.UNDECIDED
    assert why("leased", "apart", site=text) is not Why.UNDECIDED
