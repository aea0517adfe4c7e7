"""Every field that a flow of any program may have, under each of its names.

`fields.py` declares the fields that the pipeline encodes. This module adds those that are only read, with the
headers and names of ovs-fields(7) and OpenFlow 1.4.1 section 7.2.3.7.
"""

from typing import NamedTuple

from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.fields import EXPERIMENTER, NXM, OF, ONF, OXM, Field, Prerequisite

FIELD_ID_BITS = ~0x1FF
"""These bits of an OXM header identify the field. The lowest nine hold the mask flag and the length."""

ETH_TYPE_RARP = 0x8035
ETH_TYPE_MPLS = 0x8847
ETH_TYPE_MPLS_MULTICAST = 0x8848

_PACKET_REGISTERS = 0x8001
"""The OXM class of the 64-bit registers (OFPXMC_PACKET_REGS)."""

_MPLS = (Prerequisite("dl_type", frozenset({ETH_TYPE_MPLS, ETH_TYPE_MPLS_MULTICAST})),)


def _field(
    name: str,
    oxm_class: int,
    number: int,
    length: int,
    bits: int = 0,
    prereq: tuple[Prerequisite, ...] = (),
) -> Field:
    experimenter = ONF if oxm_class == EXPERIMENTER else b""
    header = (oxm_class << 16) | (number << 9) | (length + len(experimenter))
    return Field(name, header, header, bits or length * 8, order=0, prereq=prereq, experimenter=experimenter)


# The arguments are the name, the OXM class, the field number, the length in bytes and the width in bits.
_READ_ONLY = (
    _field("in_phy_port", OXM, 1, 4),
    _field("mpls_label", OXM, 34, 4, 20, _MPLS),
    _field("mpls_tc", OXM, 35, 1, 3, _MPLS),
    _field("mpls_bos", OXM, 36, 1, 1, _MPLS),
    _field("pbb_isid", OXM, 37, 3),
    _field("ipv6_exthdr", OXM, 39, 2, 9, f.IPV6_SRC.prereq),
    _field("pbb_uca", OXM, 41, 1, 1),
    _field("packet_type", OXM, 44, 4),
    _field("actset_output", EXPERIMENTER, 43, 4),
    _field("vlan_tci", OF, 4, 2),
    _field("nw_tos", OF, 5, 1),
    _field("mpls_ttl", NXM, 30, 1, 8, _MPLS),
    _field("dp_hash", NXM, 35, 4),
    _field("recirc_id", NXM, 36, 4),
    _field("tun_gbp_id", NXM, 38, 2),
    _field("tun_gbp_flags", NXM, 39, 1),
    _field("tun_flags", NXM, 104, 2, 1),
    _field("tun_ipv6_src", NXM, 109, 16),
    _field("tun_ipv6_dst", NXM, 110, 16),
    _field("ct_nw_dst", NXM, 121, 4),
    _field("ct_ipv6_src", NXM, 122, 16),
    _field("ct_ipv6_dst", NXM, 123, 16),
    *(_field(f"xreg{number}", _PACKET_REGISTERS, number, 8) for number in range(8)),
    *(_field(f"xxreg{number}", NXM, 111 + number, 16) for number in range(4)),
)

ALL_FIELDS: dict[str, Field] = f.FIELDS | {field.name: field for field in _READ_ONLY}

ALL_BY_HEADER: dict[int, Field] = f.BY_HEADER | {field.header & FIELD_ID_BITS: field for field in _READ_ONLY}

ALIASES = {
    # These are names of ovs-fields(7).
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
    "dl_vlan_pcp": "vlan_pcp",
    "in_port_oxm": "in_port",
    # These are names of OpenFlow 1.3 and Ryu.
    "ipv4_src": "nw_src",
    "ipv4_dst": "nw_dst",
    "icmpv4_type": "icmp_type",
    "icmpv4_code": "icmp_code",
    "ipv6_flabel": "ipv6_label",
    "ipv6_nd_target": "nd_target",
    "ipv6_nd_sll": "nd_sll",
    "ipv6_nd_tll": "nd_tll",
    "tun_ipv4_src": "tun_src",
    "tun_ipv4_dst": "tun_dst",
    "_dp_hash": "dp_hash",
    "_recirc_id": "recirc_id",
}
"""`ALIASES` maps each alternative field name to the name that vswitchctl uses."""


def canonical_name(name: str) -> str:
    """Return vswitchctl's name for a field. Ryu adds '_nxm' to the name of a field's older encoding."""
    name = name.removesuffix("_nxm")
    return ALIASES.get(name, name)


class Overlay(NamedTuple):
    """A field whose bits are also part of a wider field, in which they begin at `offset`."""

    field: Field
    offset: int


def _overlay_registers(first: int, count: int) -> tuple[Overlay, ...]:
    lowest_first = reversed(f.REG[first : first + count])
    return tuple(Overlay(register, 32 * index) for index, register in enumerate(lowest_first))


OVERLAYS: dict[str, tuple[Overlay, ...]] = {
    "vlan_tci": (Overlay(f.VLAN_VID, 0), Overlay(f.VLAN_PCP, 13)),
    "nw_tos": (Overlay(f.IP_DSCP, 2),),
    **{f"xreg{number}": _overlay_registers(2 * number, 2) for number in range(8)},
    **{f"xxreg{number}": _overlay_registers(4 * number, 4) for number in range(4)},
}
"""For each of these fields, a switch reports a match in OpenFlow 1.4 as matches on the listed fields."""
