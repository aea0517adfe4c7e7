"""A plan says when it may cut the connections of machines behind an inside next hop."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from tests.support.samples.changed_shop import stored
from vswitchctl.changes.feature_hooks import HostChange
from vswitchctl.features.conntrack.plan import HOOKS

SITE = """\
name: site
networks:
  office: {subnets: 192.168.7.0/24, gateway: 192.168.7.1}
  wan: {subnets: 198.51.100.0/24, gateway: 198.51.100.2}
routers:
  edge:
    networks: [office]
    outside: wan
    nat: 198.51.100.10
    routes: [{to: 10.50.0.0/16, via: 192.168.7.2}, {to: default, via: 198.51.100.1}]
nodes:
  br0: {kind: bridge}
  up: {kind: uplink, interface: nic, network: wan, bridge: br0}
  desk: {kind: uplink, interface: lan, network: office, bridge: br0}
"""
MESSAGE = "may cut connections of undeclared machines behind a next hop in network 'office'"


@pytest.mark.parametrize(
    ("old", "new", "messages"),
    [
        ("{to: 10.50.0.0/16, via: 192.168.7.2}, ", "", [MESSAGE]),
        ("routes: [", "routes: [{to: 10.50.1.0/24, via: 192.168.7.3}, ", [MESSAGE]),
        ("routes: [", "routes: [{to: 10.60.0.0/16, via: 192.168.7.3}, ", []),
        ("nat: 198.51.100.10", "nat: 198.51.100.11", [MESSAGE]),
        ("nodes:\n", "nodes:\n  br1: {kind: bridge}\n", []),
    ],
)
def test_a_change_of_their_route_or_their_nat_is_announced(old, new, messages):
    before, after = (
        replace(stored(text), zones={"routers/edge": 1}) for text in (SITE, SITE.replace(old, new))
    )
    change = HostChange(before, after, SimpleNamespace(host="hv1"))
    assert [entry.message for entry in HOOKS.cuts(change).interruptions] == messages
