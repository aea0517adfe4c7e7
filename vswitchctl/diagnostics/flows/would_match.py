"""Check whether a flow can match a partly specified packet, such as 'tcp,tcp_dst=80'.

Unspecified fields can have any value. Field names come from ovs-fields(7) or from vswitchctl's registers.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network
from typing import NamedTuple

from vswitchctl.errors import UserError
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import OFPP_LOCAL
from vswitchctl.pipeline.field_text import FRAGMENTS, is_ipv4, is_ipv6
from vswitchctl.pipeline.fields import EXPERIMENTER, FIELDS, HAS_MASK, Field
from vswitchctl.pipeline.registers import REGISTERS
from vswitchctl.topology.similar_names import suggest_name

ALIASES = {
    "eth_src": "dl_src",
    "eth_dst": "dl_dst",
    "eth_type": "dl_type",
    "ip_src": "nw_src",
    "ip_dst": "nw_dst",
    "ip_proto": "nw_proto",
    "ip_ttl": "nw_ttl",
    "ip_ecn": "nw_ecn",
    "nw_frag": "ip_frag",
    "tunnel_id": "tun_id",
    "icmp6_type": "icmpv6_type",
    "icmp6_code": "icmpv6_code",
}
"""`ALIASES` maps each alternative field name to the name that vswitchctl uses."""

_TCP = f.PROTO_TCP
_UDP = f.PROTO_UDP
_SCTP = f.PROTO_SCTP
PROTOCOLS: dict[str, tuple[int, int | None]] = {
    "ip": (f.ETH_TYPE_IPV4, None),
    "ipv4": (f.ETH_TYPE_IPV4, None),
    "ipv6": (f.ETH_TYPE_IPV6, None),
    "arp": (f.ETH_TYPE_ARP, None),
    "icmp": (f.ETH_TYPE_IPV4, f.PROTO_ICMP),
    "icmp6": (f.ETH_TYPE_IPV6, f.PROTO_ICMPV6),
    "tcp": (f.ETH_TYPE_IPV4, _TCP),
    "tcp6": (f.ETH_TYPE_IPV6, _TCP),
    "udp": (f.ETH_TYPE_IPV4, _UDP),
    "udp6": (f.ETH_TYPE_IPV6, _UDP),
    "sctp": (f.ETH_TYPE_IPV4, _SCTP),
    "sctp6": (f.ETH_TYPE_IPV6, _SCTP),
}
"""Each protocol keyword of ovs-fields(7) stands for an EtherType and, optionally, an IP protocol."""

CT_FLAGS = {
    name: 1 << bit for bit, name in enumerate(("new", "est", "rel", "rpl", "inv", "trk", "snat", "dnat"))
}
"""`CT_FLAGS` maps the name of each ct_state flag to its bit (ovs-fields(7))."""

VID_PRESENT = 0x1000
"""This bit shows that a frame has a VLAN tag (OFPVID_PRESENT, OpenFlow 1.4.1 section 7.2.3.8)."""

_VID_BITS = 12
_MAC_BYTES = 6

ALL_BITS = -1
"""This mask selects every bit of a field of any width."""

FIELD_ID_BITS = ~0x1FF
"""These bits of an OXM header identify the field. The lowest nine hold the mask flag and the length."""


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
    words = [word.strip() for text in texts for word in text.split(",") if word.strip()]
    ip_protocol = _first_ip_protocol(words)
    for word in words:
        if word in PROTOCOLS:
            _restrict_protocol(fields, word)
            continue
        name, equals, text = word.partition("=")
        if not equals or not text:
            raise UserError(
                f"'{word}' does not have the form FIELD=VALUE",
                "write a field such as ip_dst=10.1.0.5, or a protocol name such as tcp",
            )
        field, value = _parse_field(name, text, ip_protocol)
        _restrict_field(fields, field, (value,))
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


def _first_ip_protocol(words: Iterable[str]) -> int | None:
    """Return the IP protocol of the first protocol keyword, which decides what tp_src and tp_dst mean."""
    for word in words:
        if word in PROTOCOLS:
            _, ip_protocol = PROTOCOLS[word]
            return ip_protocol
    return None


def _restrict_protocol(fields: _PossibleValues, keyword: str) -> None:
    ether_type, ip_protocol = PROTOCOLS[keyword]
    _restrict_field(fields, f.ETH_TYPE, (MaskedValue(ether_type, f.ETH_TYPE.full),))
    if ip_protocol is not None:
        _restrict_field(fields, f.IP_PROTO, (MaskedValue(ip_protocol, f.IP_PROTO.full),))


_STATE_FLAGS_WITHOUT_NAT = 0x3F
NEW_CONNECTION_STATE = MaskedValue(CT_FLAGS["new"] | CT_FLAGS["trk"], mask=_STATE_FLAGS_WITHOUT_NAT)
"""The first packet of a connection has the ct_state flags +new+trk-est-rel-rpl-inv."""

_CONNTRACK_SOURCE_FIELDS = {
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


def _parse_field(name: str, text: str, protocol: int | None) -> tuple[Field, MaskedValue]:
    """Parse a field name and its value, and return the field and the masked value."""
    if name in REGISTERS:
        bits = REGISTERS[name]
        value, mask = _parse_masked_integer(name, text, bits.width)
        return bits.field, MaskedValue(value << bits.offset, mask << bits.offset)
    if name in ("vlan", "dl_vlan"):
        value, mask = _parse_masked_integer(name, text, _VID_BITS)
        return f.VLAN_VID, MaskedValue(value | VID_PRESENT, mask | VID_PRESENT)
    if name in ("tp_src", "tp_dst"):
        name = _port_field(name, protocol)
    name = ALIASES.get(name, name)
    if name in ("nw_src", "nw_dst") and ":" in text:
        name = name.replace("nw", "ipv6")
    field = FIELDS.get(name)
    if field is None:
        names = sorted({*FIELDS, *ALIASES, *REGISTERS})
        raise UserError(
            f"field '{name}' is unknown",
            suggest_name(name, names, "use one of these fields:")
            or "for the fields and their formats, run: man ovs-fields",
        )
    return field, _parse_value(field, text)


def _port_field(name: str, protocol: int | None) -> str:
    words = {_TCP: "tcp", _UDP: "udp", _SCTP: "sctp"}
    if protocol not in words:
        direction = name.removeprefix("tp_")
        raise UserError(
            f"field {name} requires a protocol (TCP, UDP or SCTP)",
            f"use the field tcp_{direction} or udp_{direction} instead",
        )
    return name.replace("tp", words[protocol], 1)


def _parse_value(field: Field, text: str) -> MaskedValue:
    try:
        fragment = _parse_fragment(text) if field.name == "ip_frag" else None
        if fragment is not None:
            return fragment
        if field is f.CT_STATE and not text[0].isdigit():
            return _parse_ct_state(text)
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
    is_local_port = field is f.IN_PORT and text.upper() == "LOCAL"
    return _parse_masked_integer(field.name, str(OFPP_LOCAL) if is_local_port else text, field.bits)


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


def _parse_ct_state(text: str) -> MaskedValue:
    """Parse a ct_state such as '+trk-inv' or 'trk|new'. Raise KeyError for an unknown flag."""
    value = 0
    mask = 0
    # Put a space before each sign, so that '+trk-inv' is split into '+trk' and '-inv'.
    spaced = text.replace("|", "+").replace("+", " +").replace("-", " -")
    for word in spaced.split():
        bit = CT_FLAGS[word.lstrip("+-")]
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
