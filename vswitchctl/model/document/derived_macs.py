"""Derive stable MAC addresses for endpoints, gateways and next hops by hashing their names."""

from __future__ import annotations

import hashlib
from functools import lru_cache

DERIVED = "02:"
"""The prefix of all derived MAC addresses, which marks them as locally administered unicast.

Only the second-least significant bit of the first byte is set (IEEE 802c).
"""


@lru_cache(maxsize=1 << 16)
def derived_mac(topology: str, end: str) -> str:
    """Return a stable MAC address that is derived from the names of a topology and an endpoint."""
    digest = hashlib.blake2b(f"{topology}/{end}".encode(), digest_size=5).digest()
    return DERIVED + digest.hex(":")


def gateway_mac(topology: str, network: str) -> str:
    """Return the MAC address of a network's gateway, which is the same on every bridge.

    The hashed name contains '::', so it cannot collide with the name of an endpoint.
    """
    return derived_mac(topology, f"gateway::{network}")


def service_mac(topology: str, network: str) -> str:
    """Return the MAC address of a network's DHCP and DNS service, which is the same on every bridge."""
    return derived_mac(topology, f"service::{network}")


def lan_gateway_mac(topology: str, network: str, uplink: str) -> str:
    """Return the MAC address that a network's gateway uses on the physical LAN behind an uplink.

    The address is different on each host.
    """
    return derived_mac(topology, f"gateway::{network}::{uplink}")


def next_hop_mac(topology: str, network: str, address: str) -> str:
    """Return a placeholder MAC address for a next hop whose MAC address the topology does not declare."""
    return derived_mac(topology, f"next-hop::{network}::{address}")


def nat_host_mac(topology: str, network: str) -> str:
    """Return the MAC address that the host doing source NAT for a network uses on the physical LAN."""
    return derived_mac(topology, f"nat-host::{network}")


def nat_hop_mac(topology: str, router: str, address: str) -> str:
    """Return a placeholder MAC address for a next hop of a NAT router.

    A routed packet has this destination MAC address until NAT has translated the packet.
    """
    return derived_mac(topology, f"nat::{router}::{address}")


def probe_mac(topology: str, host: str) -> str:
    """Return the source MAC address of the frames with which a host detects loops."""
    return derived_mac(topology, f"loop-probe::{host}")


def vlan_probe_station(topology: str, uplink: str) -> int:
    """Hash the topology and uplink names to a 32-bit ID.

    The frames that test the uplink's VLANs carry this ID in their MAC addresses.
    """
    return int.from_bytes(hashlib.blake2b(f"{topology}/{uplink}".encode(), digest_size=4).digest())


def probe_target_mac(topology: str) -> str:
    """Return the destination MAC address of the frames that detect loops.

    No device has this address, so switches flood the frames.
    """
    return derived_mac(topology, "loop-probe")
