"""Pairs of endpoints, their addresses, and what a probe observed between them. Pure."""

from __future__ import annotations

import ipaddress
from dataclasses import dataclass
from typing import Literal

from vswitchctl.model.topology import Interface

Pair = tuple[str, str]
"""Two endpoints, the sender first; e.g. ('web1:eth0', 'web2:eth0')."""

Family = Literal[4, 6]


@dataclass(frozen=True, slots=True)
class Observations:
    """heard: (sender, receiver) of an Ethernet frame."""

    heard: frozenset[Pair]


def first_addresses(interface: Interface) -> dict[Family, str]:
    """The first address of each IP version, without its prefix length."""
    addresses: dict[Family, str] = {}
    for text in interface.ip:
        address = ipaddress.ip_interface(text).ip
        addresses.setdefault(4 if address.version == 4 else 6, str(address))
    return addresses
