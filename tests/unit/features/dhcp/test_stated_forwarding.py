"""A file that keeps endpoints from the outside must say whether their DNS queries are forwarded."""

import pytest

from vswitchctl.reachability.check import decide_assertions
from vswitchctl.topology.load import load_yaml
from vswitchctl.topology.queries.dns_names import network_resolvers
from vswitchctl.topology.validate import edit_errors, validate_submitted

SITE = """
name: shop
networks:
  web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1, dhcp: true}
  db: {subnets: 10.2.0.0/24, gateway: 10.2.0.1, dhcp: DHCP}
routers:
  edge: {networks: [web, db], through_host: true}
groups:
  data: {members: ["box:eth0"]}
  world: {addresses: [0.0.0.0/0]}
nodes:
  br0: {kind: bridge}
  box: {kind: namespace, bridge: br0, interfaces: {eth0: {network: db, ip: 10.2.0.9/24, acls: box}}}
acls:
  box: [RULES]
"""
DENY = "{direction: out, action: deny}"
INSIDE = "{direction: out, action: allow, to: 10.2.0.0/24}"


def site(rules: str = INSIDE, never: str = "", dhcp: str = "true") -> str:
    expect = f"expect: {{never: [{{{never}}}]}}" if never else ""
    return SITE.replace("RULES", rules).replace("DHCP", dhcp) + expect


def refused(text: str) -> list[str]:
    errors = load_yaml(text, "shop.yaml").errors
    assert all("would still forward queries" in error.message for error in errors)
    return [error.path for error in errors]


@pytest.mark.parametrize(
    "text",
    [
        site(DENY),
        site("{direction: out, action: reject}, {direction: out, action: allow}"),
        site("{direction: out, action: deny, to: 0.0.0.0/0}, {direction: out, action: deny, to: '::/0'}"),
        site(DENY, dhcp="true, libvirt: true, portgroups: {default: {acls: box}}").replace(", acls: box", ""),
        site(never="from: {network: db}, to: outside"),
        site(never="from: {network: db}, to: {group: world}"),
        site(never="from: {interface: 'box:eth0'}, to: any"),
        site(never="from: {group: data}, to: 0.0.0.0/0, protocol: udp"),
        site(never="from: 10.2.0.8/29, to: outside, except: {protocol: tcp, ports: 443}"),
    ],
)
def test_the_network_must_choose_and_both_remedies_work(text: str) -> None:
    assert refused(text) == ["networks.db.dhcp"]
    for value, resolvers in (("[]", ()), ("host", ("host",))):
        chosen = text.replace("10.2.0.1, dhcp: true", f"10.2.0.1, dhcp: {{resolvers: {value}}}")
        assert network_resolvers(load_yaml(chosen, "shop.yaml").require())["db"] == resolvers


def test_an_assertion_about_everyone_concerns_each_network() -> None:
    assert refused(site(never="from: any, to: outside")) == ["networks.web.dhcp", "networks.db.dhcp"]


@pytest.mark.parametrize(
    "text",
    [
        site(f"{INSIDE}, {DENY}"),
        site("{direction: in, action: deny}"),
        site(DENY).replace("acls: box", "acls: box, audit: true"),
        site(DENY).replace(", through_host: true", ""),
        site(DENY, dhcp="{forward: listed}"),
        site(never="from: {network: db}, to: outside, protocol: tcp, ports: 25"),
        site(never="from: {network: db}, to: outside, except: {protocol: udp, ports: 53}"),
        site(never="from: outside, to: {network: db}"),
    ],
)
def test_nothing_is_demanded_without_a_contradiction(text: str) -> None:
    assert refused(text) == []


def test_a_stored_topology_keeps_forwarding_but_a_new_closed_acl_is_refused() -> None:
    open_site = load_yaml(site(), "shop.yaml").require()
    closed = load_yaml(site(DENY, dhcp="{resolvers: host}"), "shop.yaml").require()
    stored = open_site.model_copy(update={"acls": closed.acls})
    assert network_resolvers(stored)["db"] == ("host",)
    assert [finding.severity for finding in validate_submitted(stored)] == ["warning"]
    new_errors, _ = edit_errors(stored, open_site)
    assert [error.path for error in new_errors] == [("networks", "db", "dhcp")]


@pytest.mark.parametrize(("resolvers", "is_mentioned"), [("host", True), ("[]", False)])
def test_the_result_of_the_assertion_mentions_forwarded_queries(resolvers: str, is_mentioned: bool) -> None:
    text = site(DENY, "from: {network: db}, to: outside", f"{{resolvers: {resolvers}}}")
    (outcome,) = decide_assertions(load_yaml(text, "shop.yaml").require()).values()
    assert outcome.status == "holds"
    assert ("DNS queries that are forwarded for db" in outcome.assumption) == is_mentioned
