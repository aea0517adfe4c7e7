"""Format the value of a match field in the syntax of ovs-fields(7)."""

from __future__ import annotations

from collections.abc import Callable
from ipaddress import IPv4Address, IPv6Address

from vswitchctl.pipeline.actions import OFPP_LOCAL
from vswitchctl.pipeline.fields import IN_PORT, Field

_IPV4 = frozenset({"nw_src", "nw_dst", "arp_spa", "arp_tpa", "tun_src", "tun_dst"})
_IPV6 = frozenset({"ipv6_src", "ipv6_dst", "nd_target"})
_DECIMAL = frozenset(
    {"nw_proto", "nw_ttl", "nw_ecn", "ip_dscp", "arp_op", "vlan_pcp", "icmp_type", "icmp_code"}
    | {"icmpv6_type", "icmpv6_code", "nd_options_type", "conj_id", "ct_zone"}
    | {f"{protocol}_{side}" for protocol in ("tcp", "udp", "sctp") for side in ("src", "dst")}
)
FRAGMENTS = {(0, 3): "no", (1, 1): "yes", (1, 3): "first", (3, 3): "later", (0, 2): "not_later"}
"""The keywords of the field ip_frag, by value and mask. See ovs-fields(7)."""


def _format_mac(value: int) -> str:
    return value.to_bytes(6, "big").hex(":")


def _format_ipv4(value: int) -> str:
    return str(IPv4Address(value))


def _format_ipv6(value: int) -> str:
    return str(IPv6Address(value))


def _format_port(value: int) -> str:
    return "LOCAL" if value == OFPP_LOCAL else str(value)


def _select_formatter(field: Field) -> Callable[[int], str]:
    if field is IN_PORT:
        return _format_port
    if field.length == 6:  # Only MAC addresses have six bytes.
        return _format_mac
    if field.name in _IPV4:
        return _format_ipv4
    if field.name in _IPV6:
        return _format_ipv6
    return str if field.name in _DECIMAL else hex


def is_ipv4(field: Field) -> bool:
    return field.name in _IPV4


def is_ipv6(field: Field) -> bool:
    return field.name in _IPV6


def value_text(field: Field, value: int, mask: int) -> str:
    """Format a field's value and mask, for example as '10.0.0.0/8' or '0x1000/0xf000'.

    A full mask is normally omitted. The mask of an IP address is written as a prefix length if possible.
    """
    if field.name == "ip_frag" and (value, mask) in FRAGMENTS:
        return FRAGMENTS[value, mask]
    formatter = _select_formatter(field)
    if mask == field.full and not field.always_masked:
        return formatter(value)
    if formatter in {_format_ipv4, _format_ipv6}:
        host_bits = (mask ^ field.full).bit_length()
        prefix_mask = (field.full >> host_bits) << host_bits
        if mask == prefix_mask:
            return f"{formatter(value)}/{field.bits - host_bits}"
    elif formatter is str:
        # A decimal field is shown in hexadecimal if it has a mask.
        formatter = hex
    return f"{formatter(value)}/{formatter(mask)}"
