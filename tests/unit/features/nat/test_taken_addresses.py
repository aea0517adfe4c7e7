"""Find the addresses of a topology that a host already uses."""

import pytest

from vswitchctl.features.nat.plan import find_taken_addresses
from vswitchctl.model.state.host_network import HostInterface, HostNetwork
from vswitchctl.model.state.resources import Device
from vswitchctl.topology.load import load_text

TOPOLOGY = """
name: site
networks:
  private: {subnets: 10.1.0.0/24, gateway: 10.1.0.1}
  lan: {subnets: [10.2.0.0/24, "fd00:2::/64"], gateway: [10.2.0.1, "fd00:2::1"]}
  unrouted: {subnets: 10.3.0.0/24, dhcp: {address: 10.3.0.254}}
  wan: {subnets: 198.51.100.0/24, gateway: 198.51.100.2}
routers:
  edge:
    networks: [private, lan]
    outside: wan
    routes: [{to: default, via: 198.51.100.1}]
    nat: 198.51.100.16-19
    floating: {198.51.100.11: web}
    forwards: [{port: 80, address: 198.51.100.12, to: web}]
nodes:
  br-a: {kind: bridge}
  out: {kind: uplink, bridge: br-a, interface: eth1, trunk: {wan: 10, unrouted: 30}}
  in: {kind: uplink, bridge: br-a, interface: lan-net, network: lan}
  web: {kind: namespace, bridge: br-a, interfaces: {eth0: {network: private, ip: 10.1.0.11/24}}}
"""
HOST = HostNetwork(
    (
        HostInterface("eth0"),
        HostInterface("eth0-host", "veth", owned=True, peer="eth0-peer"),
        HostInterface("br0", "bridge"),
        HostInterface("eth2", master="br0"),
        HostInterface("virbr0", "bridge"),
        HostInterface("vnet0", "tun", master="virbr0"),
        HostInterface("lan0", "veth", peer="lan-net"),
        HostInterface("other0", "veth", peer="other-net"),
    )
)


def find_uses(address: str, device: str = "eth0", text: str = TOPOLOGY) -> list[str]:
    devices = {device: Device(False, "", 1500, True, frozenset({address}))}
    return [
        claim.use for claim, _, _ in find_taken_addresses(load_text(text).require(), devices, lambda: HOST)
    ]


@pytest.mark.parametrize(
    ("address", "uses"),
    [
        ("198.51.100.2/24", ["the gateway"]),
        ("198.51.100.18/32", ["source NAT"]),
        ("198.51.100.11/24", ["a floating IP"]),
        ("198.51.100.12/24", ["a port forward"]),
        ("fd00:2::1/64", ["the gateway"]),
        ("10.3.0.254/24", ["the DHCP and DNS service"]),
        ("198.51.100.20/24", []),
        ("198.51.100.1/24", []),
        ("10.1.0.1/24", []),
        ("10.3.0.1/24", []),
    ],
)
def test_only_addresses_that_the_switch_serves_on_a_lan_conflict(address: str, uses: list[str]) -> None:
    assert find_uses(address) == uses


def test_a_device_that_leads_elsewhere_may_have_the_same_address() -> None:
    devices = ("eth0", "eth0-host", "br0", "virbr0", "lan0", "other0")
    assert [name for name in devices if not find_uses("10.2.0.1/24", name)] == ["virbr0", "other0"]


def test_an_external_linux_bridge_is_part_of_its_network() -> None:
    text = f"{TOPOLOGY}  virbr0: {{kind: linux-bridge, network: private, external: true}}\n"
    assert find_uses("10.1.0.1/24", "virbr0", f"{text}links: [{{ends: [virbr0, br-a]}}]") == ["the gateway"]


def test_the_tunnel_address_of_a_host_conflicts_before_the_host_has_it() -> None:
    text = TOPOLOGY.replace("{kind: bridge}", "{kind: bridge, host: hv1}")
    text += "hosts: {hv1: {address: 198.51.100.11/24}}"
    assert find_uses("192.0.2.1/24", text=text) == ["a floating IP"]
