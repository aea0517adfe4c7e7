"""Format the value of a match field in the syntax of ovs-fields(7), and split a list of such fields."""

from collections.abc import Callable
from ipaddress import IPv4Address, IPv6Address

from vswitchctl.pipeline.actions import OFPP_IN_PORT, OFPP_LOCAL, OFPP_MAX, OFPP_NORMAL
from vswitchctl.pipeline.field_catalog import ALL_BY_HEADER, FIELD_ID_BITS
from vswitchctl.pipeline.fields import EXPERIMENTER, HAS_MASK, IN_PORT_NXM, Field

_IPV4 = frozenset({"nw_src", "nw_dst", "arp_spa", "arp_tpa", "tun_src", "tun_dst", "ct_nw_src", "ct_nw_dst"})
_IPV6 = frozenset(
    {"ipv6_src", "ipv6_dst", "nd_target", "tun_ipv6_src", "tun_ipv6_dst", "ct_ipv6_src", "ct_ipv6_dst"}
)
_DECIMAL = frozenset(
    {"nw_proto", "nw_ttl", "nw_ecn", "ip_dscp", "arp_op", "vlan_pcp", "icmp_type", "icmp_code"}
    | {"icmpv6_type", "icmpv6_code", "nd_options_type", "conj_id", "ct_zone"}
    | {"mpls_label", "mpls_tc", "mpls_bos", "mpls_ttl", "nw_tos", "recirc_id", "tun_gbp_id"}
    | {f"{protocol}_{side}" for protocol in ("tcp", "udp", "sctp") for side in ("src", "dst")}
)
FRAGMENTS = {(0, 3): "no", (1, 1): "yes", (1, 3): "first", (3, 3): "later", (0, 2): "not_later"}
"""The keywords of the field ip_frag, by value and mask. See ovs-fields(7)."""

PORT_FIELDS = frozenset({"in_port", "in_phy_port", "actset_output"})

RESERVED_PORTS = {
    0xFFFFFFF7: "UNSET",
    OFPP_IN_PORT: "IN_PORT",
    0xFFFFFFF9: "TABLE",
    OFPP_NORMAL: "NORMAL",
    0xFFFFFFFB: "FLOOD",
    0xFFFFFFFC: "ALL",
    0xFFFFFFFD: "CONTROLLER",
    OFPP_LOCAL: "LOCAL",
    0xFFFFFFFF: "ANY",
}
"""The names of the reserved ports (OpenFlow 1.5.1 section 7.2.1)."""


def _format_mac(value: int) -> str:
    return value.to_bytes(6, "big").hex(":")


def _format_ipv4(value: int) -> str:
    return str(IPv4Address(value))


def _format_ipv6(value: int) -> str:
    return str(IPv6Address(value))


def _format_port(value: int) -> str:
    return RESERVED_PORTS.get(value, str(value))


def short_port_text(port: int) -> str:
    """Format a port number of 16 bits, as OpenFlow 1.0 and the Nicira actions have it."""
    is_reserved = port >= OFPP_MAX & 0xFFFF
    return _format_port(port | OFPP_MAX if is_reserved else port)


def _format_packet_type(value: int) -> str:
    return f"({value >> 16},{value & 0xFFFF:#x})"


_FORMATTERS: dict[str, Callable[[int], str]] = {
    **dict.fromkeys(PORT_FIELDS, _format_port),
    **dict.fromkeys(_IPV4, _format_ipv4),
    **dict.fromkeys(_IPV6, _format_ipv6),
    **dict.fromkeys(_DECIMAL, str),
    "packet_type": _format_packet_type,
}


def _select_formatter(field: Field) -> Callable[[int], str]:
    if field is IN_PORT_NXM:
        return short_port_text
    if field.length == 6:  # Only MAC addresses have six bytes.
        return _format_mac
    return _FORMATTERS.get(field.name, hex)


def is_ipv4(field: Field) -> bool:
    return field.name in _IPV4


def is_ipv6(field: Field) -> bool:
    return field.name in _IPV6


def has_own_notation(field: Field) -> bool:
    """Check whether ovs-ofctl refuses a hexadecimal number as a field's value, as it does for an address."""
    return field.name == "ip_frag" or _select_formatter(field) not in (hex, str)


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


def entry_text(entry: bytes) -> tuple[Field, str]:
    """Return the field and the value of an OXM entry, which may be followed by padding.

    Raises KeyError if the field is unknown, and ValueError if the entry has a wrong length.
    """
    header = int.from_bytes(entry[:4], "big")
    field = ALL_BY_HEADER[header & FIELD_ID_BITS]
    length = header & 0xFF
    payload = entry[4 : 4 + length]
    experimenter = field.experimenter if header >> 16 == EXPERIMENTER else b""
    if not payload.startswith(experimenter):
        raise KeyError(header)
    numbers = payload[len(experimenter) :]
    is_masked = bool(header & HAS_MASK)
    if len(payload) != length or len(numbers) != field.length * (2 if is_masked else 1):
        raise ValueError(f"field {field.name} has a wrong length")
    value = int.from_bytes(numbers[: field.length], "big")
    mask = int.from_bytes(numbers[field.length :], "big") if is_masked else field.full
    return field, value_text(field, value, mask)


def parse_pairs(text: str) -> dict[str, str]:
    """Split a list such as 'nw_src=10.1.0.11,tp_src=80' into the value of each name."""
    values = {}
    for pair in text.split(","):
        name, _, value = pair.partition("=")
        values[name] = value
    return values
