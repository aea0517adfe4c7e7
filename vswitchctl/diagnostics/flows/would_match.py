"""Check whether a flow can match a partly specified packet, such as 'tcp,tcp_dst=80'.

Unspecified fields can have any value. `field_names.py` has the names of the fields.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network
from typing import NamedTuple

from vswitchctl.diagnostics.flows.field_names import (
    ALL_PROTOCOLS,
    FIELD_NAMES,
    find_protocol,
    resolve_name,
)
from vswitchctl.errors import UserError
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.field_catalog import ALL_FIELDS, ETH_TYPE_RARP, FIELD_ID_BITS, OVERLAYS
from vswitchctl.pipeline.field_text import FRAGMENTS, PORT_FIELDS, RESERVED_PORTS, is_ipv4, is_ipv6
from vswitchctl.pipeline.fields import EXPERIMENTER, FIELDS, HAS_MASK, Field
from vswitchctl.pipeline.flow_descriptions import split_actions
from vswitchctl.pipeline.registers import REGISTERS
from vswitchctl.topology.similar_names import suggest_name

CT_FLAGS = {
    name: 1 << bit for bit, name in enumerate(("new", "est", "rel", "rpl", "inv", "trk", "snat", "dnat"))
}
"""`CT_FLAGS` maps the name of each ct_state flag to its bit (ovs-fields(7))."""

_TCP_FLAGS = ("fin", "syn", "rst", "psh", "ack", "urg", "ece", "cwr", "ns", "[200]", "[400]", "[800]")
_FLAGS_BY_FIELD = {
    "ct_state": CT_FLAGS,
    "tcp_flags": {name: 1 << bit for bit, name in enumerate(_TCP_FLAGS)},
    "tun_flags": {"oam": 1},
}

_PORT_NUMBERS = {name: number for number, name in RESERVED_PORTS.items()}
_PACKET_TYPE = re.compile(r"\((\w+),(\w+)\)")

_NO_VLAN = ("0xffff", "65535", "0x0000")
"""The values of dl_vlan for a frame without a tag, as OpenFlow 1.0 and Ryu's ofctl_v1_3 write them."""

VID_PRESENT = 0x1000
"""This bit shows that a frame has a VLAN tag (OFPVID_PRESENT, OpenFlow 1.4.1 section 7.2.3.8)."""

_VID_BITS = 12
_MAC_BYTES = 6

ALL_BITS = -1
"""This mask selects every bit of a field of any width."""


class MaskedValue(NamedTuple):
    """A partly known field value. A bit of `value` is known if the same bit of `mask` is set."""

    value: int
    mask: int


KnownFields = Mapping[int, tuple[MaskedValue, ...]]
"""`KnownFields` maps each header field of a packet to its possible values.

A field is identified by its OpenFlow OXM class and field number.
"""

_PossibleValues = dict[Field, tuple[MaskedValue, ...]]
"""The possible values of each field, while a packet description is parsed."""


def known_fields(texts: Iterable[str], *, whole: bool = False) -> KnownFields:
    """Parse packet descriptions such as 'tcp,tcp_dst=80', or raise UserError if one is invalid.

    If `whole` is true, unspecified fields get defaults: no VLAN tag, no fragmentation and a new connection.
    """
    fields: _PossibleValues = {}
    words = [word.strip() for text in texts for word in split_actions(text) if word.strip()]
    protocol = find_protocol(words)
    for word in words:
        if word in ALL_PROTOCOLS:
            _restrict_protocol(fields, word)
            continue
        name, equals, text = word.partition("=")
        if not equals or not text:
            raise UserError(
                f"'{word}' does not have the form FIELD=VALUE",
                "write a field such as ip_dst=10.1.0.5, or a protocol name such as tcp",
            )
        for field, value in _parse_field(resolve_name(name, text, protocol), text):
            _restrict_field(fields, field, (value,))
    # RARP has the fields of ARP, whose prerequisite names only the EtherType of ARP.
    if protocol.ether_type != ETH_TYPE_RARP:
        for field in list(fields):
            _add_prerequisites(fields, field)
    if whole:
        _add_defaults(fields)
    # A field can have two OXM headers, so its values are listed under both.
    return {
        header & FIELD_ID_BITS: values
        for field, values in fields.items()
        for header in (field.header, field.action_header)
    }


def _restrict_protocol(fields: _PossibleValues, keyword: str) -> None:
    ether_type, ip_protocol = ALL_PROTOCOLS[keyword]
    _restrict_field(fields, f.ETH_TYPE, (MaskedValue(ether_type, f.ETH_TYPE.full),))
    if ip_protocol is not None:
        _restrict_field(fields, f.IP_PROTO, (MaskedValue(ip_protocol, f.IP_PROTO.full),))


_STATE_FLAGS_WITHOUT_NAT = 0x3F
NEW_CONNECTION_STATE = MaskedValue(CT_FLAGS["new"] | CT_FLAGS["trk"], mask=_STATE_FLAGS_WITHOUT_NAT)
"""The first packet of a connection has the ct_state flags +new+trk-est-rel-rpl-inv."""

_CONNTRACK_SOURCE_FIELDS = {
    f.CT_NW_SRC: (f.IPV4_SRC,),
    f.CT_NW_PROTO: (f.IP_PROTO,),
    f.CT_TP_SRC: (f.TCP_SRC, f.UDP_SRC, f.SCTP_SRC, f.ICMP_TYPE, f.ICMPV6_TYPE),
    f.CT_TP_DST: (f.TCP_DST, f.UDP_DST, f.SCTP_DST, f.ICMP_CODE, f.ICMPV6_CODE),
}
"""This table maps each conntrack field to the packet headers from which its value is copied."""


def _add_defaults(fields: _PossibleValues) -> None:
    fields.setdefault(f.VLAN_VID, (MaskedValue(0, f.VLAN_VID.full),))
    fields.setdefault(f.IP_FRAG, (MaskedValue(0, f.IP_FRAG.full),))
    fields.setdefault(f.CT_STATE, (NEW_CONNECTION_STATE,))
    fields.setdefault(f.CT_MARK, (MaskedValue(0, f.CT_MARK.full),))
    for field, sources in _CONNTRACK_SOURCE_FIELDS.items():
        for source in sources:
            if source in fields:
                fields.setdefault(field, fields[source])


def _restrict_field(fields: _PossibleValues, field: Field, values: tuple[MaskedValue, ...]) -> None:
    """Restrict a header field to the given values.

    Raise UserError if the values contradict an earlier restriction.
    """
    any_value = MaskedValue(value=0, mask=0)
    old_values = fields.get(field, (any_value,))
    combined = tuple(
        MaskedValue(old.value | new.value, old.mask | new.mask)
        for old in old_values
        for new in values
        if not _contradict(old, new)
    )
    if not combined:
        raise UserError(
            f"no packet can match, because field {field.name} would need two different values",
            "remove one of the conflicting conditions",
        )
    fields[field] = combined


def _contradict(first: MaskedValue, second: MaskedValue) -> bool:
    """Check whether two values differ in a bit that is known in both."""
    return bool((first.value ^ second.value) & first.mask & second.mask)


def _add_prerequisites(fields: _PossibleValues, field: Field) -> None:
    """Add the prerequisites of a field. For example, a packet with ip_dst must be an IP packet."""
    for prerequisite in field.prereq:
        implied = FIELDS[prerequisite.field]
        is_exact = prerequisite.mask < 0
        mask = implied.full if is_exact else prerequisite.mask
        _restrict_field(
            fields, implied, tuple(MaskedValue(value, mask) for value in sorted(prerequisite.values))
        )


def _parse_field(name: str, text: str) -> Iterator[tuple[Field, MaskedValue]]:
    """Parse the value of a field, and yield each field of a flow that it concerns with its part."""
    if name in REGISTERS:
        bits = REGISTERS[name]
        value, mask = _parse_masked_integer(name, text, bits.width)
        yield bits.field, MaskedValue(value << bits.offset, mask << bits.offset)
    elif name in ("dl_vlan", "vlan_vid"):
        yield f.VLAN_VID, _parse_vlan(name, text)
    elif name in OVERLAYS:
        value, mask = _parse_value(ALL_FIELDS[name], text)
        for field, offset in OVERLAYS[name]:
            yield field, MaskedValue((value >> offset) & field.full, (mask >> offset) & field.full)
    elif name in ALL_FIELDS:
        yield ALL_FIELDS[name], _parse_value(ALL_FIELDS[name], text)
    else:
        raise UserError(
            f"field '{name}' is unknown",
            suggest_name(name, sorted({*FIELD_NAMES, *REGISTERS}), "use one of these fields:")
            or "for the fields and their formats, run: man ovs-fields",
        )


def _parse_vlan(name: str, text: str) -> MaskedValue:
    """Parse a VLAN ID. As in Ryu, a decimal number implies a tag, and a hexadecimal one can state it."""
    if name == "dl_vlan" and text in _NO_VLAN:
        return MaskedValue(0, f.VLAN_VID.full)
    is_plain_id = name == "dl_vlan" and text.isdecimal()
    stated = _parse_masked_integer(name, text, _VID_BITS if is_plain_id else f.VLAN_VID.bits)
    if name == "vlan_vid":
        implies_tag = text.isdecimal() and stated.value > 0
    else:
        implies_tag = "/" not in text or not stated.mask & VID_PRESENT
    return MaskedValue(stated.value | VID_PRESENT, stated.mask | VID_PRESENT) if implies_tag else stated


def _parse_value(field: Field, text: str) -> MaskedValue:
    try:
        named = _parse_named_value(field, text)
        if named is not None:
            return named
        if field.length == _MAC_BYTES:
            return _parse_mac(text)
        if is_ipv4(field):
            return _parse_address(text, IPv4Address, IPv4Network)
        if is_ipv6(field):
            return _parse_address(text, IPv6Address, IPv6Network)
    except (ValueError, KeyError) as error:
        raise UserError(
            f"{field.name}={text}: {error}", "for the fields and their formats, run: man ovs-fields"
        ) from error
    return _parse_masked_integer(field.name, text, field.bits)


def _parse_named_value(field: Field, text: str) -> MaskedValue | None:
    """Parse a value that has a notation of its own, such as flags or a reserved port. Else return None."""
    if field.name == "ip_frag":
        return _parse_fragment(text)
    if field.name in _FLAGS_BY_FIELD and not text[0].isdigit():
        return _parse_flags(text, _FLAGS_BY_FIELD[field.name])
    if field.name in PORT_FIELDS and text.upper() in _PORT_NUMBERS:
        return MaskedValue(_PORT_NUMBERS[text.upper()], field.full)
    packet_type = _PACKET_TYPE.fullmatch(text)
    if field.name == "packet_type" and packet_type:
        namespace, number = packet_type.groups()
        return MaskedValue((int(namespace, 0) << 16) | int(number, 0), field.full)
    return None


def _parse_address(
    text: str, address_type: type[IPv4Address | IPv6Address], network_type: type[IPv4Network | IPv6Network]
) -> MaskedValue:
    """Parse an IP address with an optional prefix length, or with a mask of any bits (ovs-fields(7))."""
    address, slash, mask = text.partition("/")
    if slash and not mask.isdecimal():
        mask_bits = int(address_type(mask))
        return MaskedValue(int(address_type(address)) & mask_bits, mask_bits)
    network = network_type(text, strict=False)
    return MaskedValue(int(network.network_address), int(network.netmask))


def _parse_fragment(text: str) -> MaskedValue | None:
    matches = [MaskedValue(*bits) for bits, word in FRAGMENTS.items() if word == text]
    return matches[0] if matches else None


def _parse_flags(text: str, flags: Mapping[str, int]) -> MaskedValue:
    """Parse flags such as '+trk-inv' or 'trk|new'. Raise KeyError for an unknown flag."""
    value = 0
    mask = 0
    # Put a space before each sign, so that '+trk-inv' is split into '+trk' and '-inv'.
    spaced = text.replace("|", "+").replace("+", " +").replace("-", " -")
    for word in spaced.split():
        bit = flags[word.lstrip("+-")]
        mask |= bit
        if not word.startswith("-"):
            value |= bit
    return MaskedValue(value, mask)


def _parse_mac(text: str) -> MaskedValue:
    """Parse a MAC address with an optional mask. Raise ValueError if the text is invalid."""
    address, slash, mask = text.partition("/")
    address_octets = bytes.fromhex(address.replace(":", ""))
    mask_octets = bytes.fromhex(mask.replace(":", "")) if slash else b"\xff" * _MAC_BYTES
    if len(address_octets) != _MAC_BYTES or len(mask_octets) != _MAC_BYTES or address.count(":") != 5:
        raise ValueError("the value is not a MAC address such as 02:00:00:00:00:01")
    mask_bits = int.from_bytes(mask_octets, "big")
    return MaskedValue(int.from_bytes(address_octets, "big") & mask_bits, mask_bits)


def _parse_masked_integer(name: str, text: str, bits: int) -> MaskedValue:
    """Parse a decimal or hexadecimal number with an optional mask. Raise UserError if it is invalid."""
    full = (1 << bits) - 1
    value, slash, mask = text.partition("/")
    try:
        masked = MaskedValue(int(value, 0), int(mask, 0) if slash else full)
    except ValueError:
        raise UserError(
            f"the value '{text}' of field {name} is not a number",
            "write a number such as 80 or 0x50, or a number with a mask such as 80/0xfff0",
        ) from None
    if not 0 <= masked.value <= full or not 0 <= masked.mask <= full:
        raise UserError(
            f"the value '{text}' does not fit into field {name}, which has {bits} bits",
            f"use a value between 0 and {full:#x}",
        )
    return MaskedValue(masked.value & masked.mask, masked.mask)


def oxm_fields(oxm: bytes) -> Iterator[tuple[int, int, int]]:
    """Yield (field ID, value, mask) for each field of an OXM-encoded match, without validating it.

    The mask is `ALL_BITS` for an exact match. Each field has a 4-byte header, whose last byte is the length
    of the payload. The payload is the value, or a value and a mask of equal length.
    """
    offset = 0
    end = len(oxm)
    while offset + 4 <= end:
        header = int.from_bytes(oxm[offset : offset + 4], "big")
        length = header & 0xFF
        offset += 4
        # An experimenter field has a 4-byte vendor ID before its value.
        if header >> 16 == EXPERIMENTER:
            offset += 4
            length = max(0, length - 4)
        if header & HAS_MASK:
            mask_offset = offset + length // 2
            mask = int.from_bytes(oxm[mask_offset : offset + length], "big")
            yield header & FIELD_ID_BITS, int.from_bytes(oxm[offset:mask_offset], "big"), mask
        else:
            yield header & FIELD_ID_BITS, int.from_bytes(oxm[offset : offset + length], "big"), ALL_BITS
        offset += length


def would_match(oxm: bytes, known: KnownFields) -> bool:
    """Check whether a flow's OXM-encoded match can match a packet with the `known` header values."""
    for field, value, mask in oxm_fields(oxm):
        values = known.get(field)
        # The flow cannot match if every possible value differs from it in a bit that both specify.
        if values is not None and all((value ^ masked.value) & mask & masked.mask for masked in values):
            return False
    return True
