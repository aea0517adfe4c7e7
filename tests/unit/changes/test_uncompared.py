"""A plan says that the same traffic is allowed only if it knows the effect of every changed key."""

import pytest

from tests.support.samples.changed_shop import SHOP, edited, stored
from vswitchctl.changes.declared.view import declared_plan
from vswitchctl.cli.plan_text import traffic_lines

DB = "acls: postgres}}}"
NODE = "  up: {kind"
ADDED = (
    "  c: {kind: namespace, tenant: shop, bridge: br0, interfaces: {eth0: {network: lan, router: true}}}\n"
)


def printed(*edits):
    lines = traffic_lines(declared_plan(stored(SHOP), edited(*edits)), verbose=False)
    return ["".join(text for text, _ in line) for line in lines]


@pytest.mark.parametrize(
    ("old", "new", "named"),
    [
        (DB, "acls: postgres, router: true}}}", "router of interface db1:eth0"),
        (DB, "acls: postgres, port_security: false}}}", "port_security of interface db1:eth0"),
        (DB, "acls: postgres, allowed: [{mac: '02:00:00:00:00:09'}]}}}", "allowed of interface db1:eth0"),
        (DB, "acls: postgres}}, routes: [{to: 10.2.0.0/24, via: 10.1.0.11}]}", "route 10.2.0.0/24 of db1"),
        (NODE, ADDED + NODE, "router of interface c:eth0"),
        ("interface: eno1", "interface: eno2", "uplink up"),
        ("via: 198.51.100.1", "via: 198.51.100.7", "via of route 0.0.0.0/0 of edge"),
        ("dhcp: true", "dhcp: {default_route: false}", "dhcp of network lan"),
        ("dhcp: true", "dhcp: {default_route: false, records: {api: 10.1.0.9}}", "dhcp of network lan"),
        ("gateway: 10.1.0.1,", "gateway: 10.1.0.2, mtu: 1400,", "gateway, mtu of network lan"),
    ],
)
def test_a_change_that_is_not_modelled_is_named(old, new, named):
    lines = printed((old, new))
    assert (
        lines[-1] == f"  Other traffic may change too, because these changes were not fully compared: {named}"
    )
    assert "same traffic" not in lines[0]


@pytest.mark.parametrize(
    "edit",
    [
        ("1gbit", "2gbit"),
        ("[5432]", "[5432], log: true"),
        ("dhcp: true", "dhcp: {records: {git.example.org: 10.1.0.9}}"),
    ],
)
def test_a_change_that_allows_and_blocks_nothing_keeps_the_same_traffic(edit):
    assert printed(edit) == ["Impact on traffic: the same traffic is allowed as before."]


def test_a_subnet_that_comes_or_goes_may_change_what_a_dns_rule_opens():
    site = """
name: site
networks:
  web: {subnets: 10.1.0.0/24, dhcp: true}
acls: {out: [{direction: out, action: allow, to: {dns: git.example.org}}]}
nodes:
  br0: {kind: bridge}
  a: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: 10.1.0.9/24, acls: out}}}
"""
    named = ("the rules for DNS names that resolve into 10.7.0.0/24",)
    for text, expected in ((site, named), (site.replace(", acls: out", ""), ())):
        larger = stored(text.replace("networks:\n", "networks:\n  other: {subnets: 10.7.0.0/24}\n"))
        assert declared_plan(larger, stored(text)).not_compared == expected
        assert declared_plan(stored(text), larger).not_compared == expected
