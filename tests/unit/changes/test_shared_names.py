"""A plan does not depend on whether a network has the name of a tenant or a router."""

from types import SimpleNamespace

import pytest

from tests.support.samples.changed_shop import stored
from vswitchctl.changes.rewiring import Rewiring
from vswitchctl.diagnostics.inventory.host_parts import with_active_hosts
from vswitchctl.features.conntrack.open_connections import _Peers
from vswitchctl.features.conntrack.plan_connections import find_abandoned_networks
from vswitchctl.model.views.entities import RouterView

pytestmark = pytest.mark.parametrize("name", ["blue-net", "blue"])

SITE = """
name: site
tenants: {red: {}, blue: {}}
networks:
  web: {tenant: red, subnets: 10.1.0.0/24, gateway: 10.1.0.1}
  shared: {tenant: blue, subnets: 10.2.0.0/24, gateway: 10.2.0.1}
  APART: {tenant: blue, subnets: 10.3.0.0/24}
routers:
  blue: {tenant: red, networks: [web, shared], connects: [blue]}
nodes:
  br: {kind: bridge}
  rack: {kind: uplink, bridge: br, interface: eno1, trunk: {web: 101, APART: 103}}
  a: {kind: namespace, tenant: red, bridge: br, interfaces: {eth0: {network: web, ip: 10.1.0.5/24}}}
  b: {kind: namespace, tenant: blue, bridge: br, interfaces: {eth0: {network: shared, ip: 10.2.0.5/24}}}
  c: {kind: namespace, tenant: blue, bridge: br, interfaces: {eth0: {network: APART, ip: 10.3.0.5/24}}}
"""
"""The router connects the tenant `blue`, but not that tenant's network APART."""


def rewire(name: str, changed: str) -> Rewiring:
    return Rewiring(stored(SITE.replace("APART", name)), stored(changed.replace("APART", name)))


def test_the_machines_of_a_removed_network_are_announced(name: str) -> None:
    lines = SITE.replace(", APART: 103", "").splitlines()
    rewiring = rewire(name, "\n".join(line for line in lines if "APART" not in line))
    assert find_abandoned_networks(rewiring) == [name]


def test_a_router_that_loses_a_network_reroutes_only_its_own(name: str) -> None:
    changed = SITE.replace(", shared], connects: [blue]", "]").replace(", gateway: 10.2.0.1", "")
    assert rewire(name, changed).rerouted == {"web", "shared"}


def test_a_renamed_network_reroutes_nothing(name: str) -> None:
    assert not rewire(name, SITE.replace("APART", "renamed")).rerouted


def test_the_peer_of_a_connection_is_in_a_routed_network(name: str) -> None:
    peers = _Peers(rewire(name, SITE))
    assert peers.find("a:eth0", "10.2.0.5") == "b:eth0"
    assert peers.find("a:eth0", "10.3.0.5") == ""


def test_a_router_has_active_hosts_only_for_its_own_networks(name: str) -> None:
    router = RouterView.model_construct(topology="site", networks=("web",), connects=("blue",), outside="")
    part = SimpleNamespace(topology="site", host="hv1", gateways=("web", name))
    assert with_active_hosts(router, [part]).active_hosts == {"web": ("hv1",)}
