"""MAC addresses that are derived from names: of endpoints, gateways and next hops. Pure."""

from __future__ import annotations

import hashlib
from functools import lru_cache

DERIVED = "02:"
"""How they begin: locally administered and unicast (IEEE 802c: second-least bit of the first octet set)."""


@lru_cache(maxsize=1 << 16)
def derived_mac(topology: str, end: str) -> str:
    """A stable MAC for an endpoint."""
    digest = hashlib.blake2b(f"{topology}/{end}".encode(), digest_size=5).digest()
    return DERIVED + digest.hex(":")


def gateway_mac(topology: str, network: str) -> str:
    """The MAC of a network's gateway, the same on every bridge. No end has a name with two colons."""
    return derived_mac(topology, f"gateway::{network}")


def service_mac(topology: str, network: str) -> str:
    """The MAC of a network's DHCP and DNS service, the same on every bridge."""
    return derived_mac(topology, f"service::{network}")


def lan_gateway_mac(topology: str, network: str, uplink: str) -> str:
    """The MAC of a network's gateway on the physical LAN behind an uplink, another one for each host."""
    return derived_mac(topology, f"gateway::{network}::{uplink}")


def next_hop_mac(topology: str, network: str, address: str) -> str:
    """The placeholder MAC of a next hop without a declared one."""
    return derived_mac(topology, f"next-hop::{network}::{address}")


def nat_host_mac(topology: str, network: str) -> str:
    """The MAC on a physical LAN of the host that translates addresses to an outer network (source NAT)."""
    return derived_mac(topology, f"nat-host::{network}")


def nat_hop_mac(topology: str, router: str, address: str) -> str:
    """The MAC of a next hop in packets of a router that have yet to be translated (NAT)."""
    return derived_mac(topology, f"nat::{router}::{address}")


def probe_mac(topology: str, host: str) -> str:
    """Return the source MAC address of the frames with which a host detects loops."""
    return derived_mac(topology, f"loop-probe::{host}")


def vlan_probe_station(topology: str, uplink: str) -> int:
    """Return the 32 bits that identify an uplink in the MAC addresses of VLAN probes."""
    return int.from_bytes(hashlib.blake2b(f"{topology}/{uplink}".encode(), digest_size=4).digest())


def probe_target_mac(topology: str) -> str:
    """Return the destination MAC address of loop probes. Nothing has this address, so switches flood them."""
    return derived_mac(topology, "loop-probe")
