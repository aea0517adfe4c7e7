"""Derive stable MAC addresses for endpoints, gateways and next hops by hashing their names."""

import hashlib

from vswitchctl.runtime.memo import function_cache

DERIVED = "02:"
"""The first byte of all generated MAC addresses.

The value 02 marks an address as locally administered and unicast (IEEE 802c).
"""


@function_cache(maxsize=1 << 16)
def derived_mac(topology: str, end: str) -> str:
    """Return a stable MAC address that is derived from the names of a topology and an endpoint."""
    digest = hashlib.blake2b(f"{topology}/{end}".encode(), digest_size=5).digest()
    return DERIVED + digest.hex(":")


def gateway_mac(topology: str, network: str) -> str:
    """Return the MAC address of a network's gateway, which is the same on every bridge.

    The address is a hash of 'gateway::NETWORK'. No endpoint can have that name, because it contains '::'.
    """
    return derived_mac(topology, f"gateway::{network}")


def service_mac(topology: str, network: str) -> str:
    """Return the MAC address of a network's DHCP and DNS service, which is the same on every bridge."""
    return derived_mac(topology, f"service::{network}")


def lan_gateway_mac(topology: str, network: str, uplink: str) -> str:
    """Return the MAC address that a gateway uses on a physical LAN. It differs for each uplink."""
    return derived_mac(topology, f"gateway::{network}::{uplink}")


def next_hop_mac(topology: str, network: str, address: str) -> str:
    """Return a placeholder for a next hop's MAC address, which must be learned at run time."""
    return derived_mac(topology, f"next-hop::{network}::{address}")


def nat_host_mac(topology: str, network: str) -> str:
    """Return the MAC address of a network's NAT gateway on the physical LAN."""
    return derived_mac(topology, f"nat-host::{network}")


def nat_hop_mac(topology: str, router: str, address: str) -> str:
    """Return the temporary destination MAC address that a packet has between routing and NAT."""
    return derived_mac(topology, f"nat::{router}::{address}")


def health_check_mac(topology: str, network: str) -> str:
    """Return the first of the 256 source MAC addresses of the health checks in a network."""
    first_five_bytes, _, _ = derived_mac(topology, f"health-check::{network}").rpartition(":")
    return f"{first_five_bytes}:00"


def probe_mac(topology: str, host: str) -> str:
    """Return the source MAC address of a host's loop detection frames."""
    return derived_mac(topology, f"loop-probe::{host}")


def vlan_probe_station(topology: str, uplink: str) -> int:
    """Return a 32-bit ID for an uplink. VLAN test frames carry this ID in their MAC addresses."""
    return int.from_bytes(hashlib.blake2b(f"{topology}/{uplink}".encode(), digest_size=4).digest())


def probe_target_mac(topology: str) -> str:
    """Return the destination MAC address of the frames that detect loops.

    No device has this address, so switches flood the frames.
    """
    return derived_mac(topology, "loop-probe")
