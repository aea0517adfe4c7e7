"""By default, only a network with a way out of the topology forwards DNS queries."""

import pytest

from vswitchctl.topology.load import load_yaml
from vswitchctl.topology.queries.dns_names import network_resolvers

SITE = """
name: site
networks:
  inner: {subnets: 10.1.0.0/24, gateway: 10.1.0.1, dhcp: {address: 10.1.0.2}}
  outer: {subnets: 10.2.0.0/24, gateway: 10.2.0.1, dhcp: {address: 10.2.0.2}}
nodes:
  br0: {kind: bridge}
"""
UPLINK = "  up: {kind: uplink, bridge: br0, interface: eth1, network: outer}\n"
ROUTER = "routers: {r: {networks: [inner, outer]}}\n"


def node(kind: str, inner_ip: str) -> str:
    interfaces = f"in0: {{network: inner, ip: {inner_ip}/24}}, out0: {{network: outer, ip: 10.2.0.9/24}}"
    return f"  box: {{kind: {kind}, bridge: br0, interfaces: {{{interfaces}}}}}\n"


@pytest.mark.parametrize(
    ("addition", "expected"),
    [
        ("", set()),
        (ROUTER, set()),
        (node("host-port", "10.1.0.9"), set()),
        (UPLINK, set()),
        (UPLINK + node("namespace", "10.1.0.9"), set()),
        (UPLINK + ROUTER, set()),
        (UPLINK + ROUTER.replace("]}", "], routes: {to: default, via: 10.2.0.254}}"), {"inner", "outer"}),
        ("routers: {r: {networks: inner, through_host: true}}", {"inner"}),
        ("  lb: {kind: linux-bridge, bridge: br0, network: inner, external: true}", set()),
    ],
)
def test_the_networks_that_forward_by_default(addition: str, expected: set[str]) -> None:
    text = SITE + addition
    for name, gateway in (("inner", "10.1.0.1"), ("outer", "10.2.0.1")):
        if name not in addition.partition("routers")[2]:  # Only a routed network may have a gateway.
            text = text.replace(f"gateway: {gateway}, ", "")
    resolvers = network_resolvers(load_yaml(text, "site.yaml").require())
    assert {name for name in ("inner", "outer") if resolvers[name] == ("host",)} == expected


def test_a_firewall_is_a_way_out_if_it_is_the_default_router() -> None:
    text = SITE.replace("gateway: 10.1.0.1, dhcp: {address: 10.1.0.2}", "dhcp: {gateway: 10.1.0.9}")
    text = text.replace("gateway: 10.2.0.1, ", "")
    topology = load_yaml(text + UPLINK + node("namespace", "10.1.0.9"), "site.yaml").require()
    assert network_resolvers(topology)["inner"] == ("host",)


@pytest.mark.parametrize(
    "border", [UPLINK, "  lb: {kind: linux-bridge, bridge: br0, network: outer, external: true}"]
)
def test_a_lan_is_a_way_out_if_its_clients_get_a_gateway(border: str) -> None:
    text = SITE.replace("gateway: 10.2.0.1, dhcp: {", "dhcp: {gateway: 10.2.0.1, ")
    topology = load_yaml(text.replace("gateway: 10.1.0.1, ", "") + border, "site.yaml").require()
    assert network_resolvers(topology) == {"inner": (), "outer": ("host",)}
