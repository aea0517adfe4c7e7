"""Build the router advertisement of one client (RFC 4861 section 4.2).

The keeper does not use os-ken, which is slow to load and lacks the options for the MTU and for DNS.
"""

import socket
import struct
from collections.abc import Iterable
from ipaddress import IPv6Address, IPv6Network
from typing import Final, NamedTuple

from vswitchctl.drivers.dnsmasq.client_sockets import HOP_LIMIT, checksum
from vswitchctl.model.ip_numbers import eui64
from vswitchctl.model.state.advertisements import AdvertisedRouter

ROUTER_SOLICITATION: Final = 133
_ROUTER_ADVERTISEMENT: Final = 134
_ND_HOP_LIMIT: Final = 255
_ALL_NODES: Final = IPv6Address("ff02::1").packed

_USE_DHCP: Final = 0xC0
"""The flags "managed" and "other", which send a client to DHCPv6 for its stable address."""

# The options of RFC 4861 section 4.6 and RFC 8106 section 5, and the flags of a prefix.
_SOURCE_MAC: Final = 1
_PREFIX: Final = 3
_MTU: Final = 5
_DNS_SERVERS: Final = 25
_SEARCH_LIST: Final = 31
ON_LINK: Final = 0x80
AUTONOMOUS: Final = 0x40

# The lifetimes of a prefix in seconds, as RFC 9096 section 3.4 recommends them.
_PREFERRED: Final = 2700
_VALID: Final = 5400


class Prefix(NamedTuple):
    subnet: str
    flags: int


def advertisement(router: AdvertisedRouter, current: Iterable[Prefix], withdrawn: Iterable[Prefix]) -> bytes:
    """Return the IPv6 packet. Its destination is all nodes, but its frame goes to one (RFC 6085)."""
    mac = bytes.fromhex(router.mac.replace(":", ""))
    options = [_option(_SOURCE_MAC, mac), _option(_MTU, struct.pack("!2xI", router.mtu))]
    options += (_prefix_option(prefix, _VALID, _PREFERRED) for prefix in current)
    options += (_prefix_option(prefix, valid=0, preferred=0) for prefix in withdrawn)
    lifetime = struct.pack("!2xI", _VALID)
    if router.servers:
        servers = b"".join(IPv6Address(server).packed for server in router.servers)
        options.append(_option(_DNS_SERVERS, lifetime + servers))
    if router.search:
        options.append(_option(_SEARCH_LIST, lifetime + b"".join(map(_encode_domain, router.search))))

    kind = bytes([_ROUTER_ADVERTISEMENT, 0])
    body = struct.pack("!BBH8x", HOP_LIMIT, _USE_DHCP, router.lifetime) + b"".join(options)
    length = len(kind) + 2 + len(body)  # The checksum has two bytes.
    link_local = (0xFE80 << 112) | eui64(int.from_bytes(mac))
    addresses = link_local.to_bytes(16) + _ALL_NODES
    pseudo_header = addresses + struct.pack("!HH", length, socket.IPPROTO_ICMPV6)
    header = struct.pack("!IHBB", 6 << 28, length, socket.IPPROTO_ICMPV6, _ND_HOP_LIMIT) + addresses
    return header + kind + checksum(pseudo_header + kind + body) + body


def _option(kind: int, value: bytes) -> bytes:
    """Pad an option to a multiple of eight bytes, which is the unit of its length."""
    padded = value + bytes(-(2 + len(value)) % 8)
    return bytes([kind, (2 + len(padded)) // 8]) + padded


def _prefix_option(prefix: Prefix, valid: int, preferred: int) -> bytes:
    subnet = IPv6Network(prefix.subnet)
    fields = struct.pack("!BBII4x", subnet.prefixlen, prefix.flags, valid, preferred)
    return _option(_PREFIX, fields + subnet.network_address.packed)


def _encode_domain(domain: str) -> bytes:
    labels = domain.rstrip(".").encode().split(b".")
    return b"".join(bytes([len(label)]) + label for label in labels) + b"\0"
