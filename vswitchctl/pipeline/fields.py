"""The fields that a flow may match or set, with their OXM headers, widths and prerequisites.

OpenFlow 1.4.1 section 7.2.3 defines the headers of class 0x8000, and ovs-fields(7) defines the Nicira class
0x0001. The fields are declared in the order in which Open vSwitch writes a match (nx_put_raw in
lib/nx-match.c). If a match is sent in that order, a flow dump returns the same bytes.
`tests/dataplane/test_openflow_bytes.py` checks this for every field.
"""

from dataclasses import dataclass, replace

from vswitchctl.model.ip_protocols import ICMP, ICMPV6, SCTP, TCP, UDP

__all__ = [
    "ARP_OP",
    "ARP_REPLY",
    "ARP_REQUEST",
    "ARP_SHA",
    "ARP_SPA",
    "ARP_THA",
    "ARP_TPA",
    "BROADCAST_MAC",
    "BY_HEADER",
    "CONJ_ID",
    "CT_LABEL",
    "CT_MARK",
    "CT_NW_PROTO",
    "CT_NW_SRC",
    "CT_STATE",
    "CT_TP_DST",
    "CT_TP_SRC",
    "CT_VALID",
    "CT_ZONE",
    "ERIC",
    "ETH_DST",
    "ETH_SRC",
    "ETH_TYPE",
    "ETH_TYPES_VLAN",
    "ETH_TYPE_ARP",
    "ETH_TYPE_CFM",
    "ETH_TYPE_IPV4",
    "ETH_TYPE_IPV6",
    "EXPERIMENTER",
    "FIELDS",
    "GROUP_BIT",
    "HAS_MASK",
    "ICMPV6_CODE",
    "ICMPV6_MLD2_REPORT",
    "ICMPV6_MLD_DONE",
    "ICMPV6_MLD_REPORT",
    "ICMPV6_NA",
    "ICMPV6_NS",
    "ICMPV6_RA",
    "ICMPV6_REDIRECT",
    "ICMPV6_RS",
    "ICMPV6_TYPE",
    "ICMP_CODE",
    "ICMP_TYPE",
    "IN_PORT",
    "IPV4_DST",
    "IPV4_SRC",
    "IPV6_DST",
    "IPV6_LABEL",
    "IPV6_SRC",
    "IP_DSCP",
    "IP_ECN",
    "IP_FRAG",
    "IP_PROTO",
    "IP_TTL",
    "METADATA",
    "ND_OPTIONS_TYPE",
    "ND_RESERVED",
    "ND_SLL",
    "ND_TARGET",
    "ND_TLL",
    "NXM",
    "OF",
    "ONF",
    "OXM",
    "PKT_MARK",
    "PROTO_ICMP",
    "PROTO_ICMPV6",
    "PROTO_SCTP",
    "PROTO_TCP",
    "PROTO_UDP",
    "REG",
    "SCTP_DST",
    "SCTP_SRC",
    "TCP_DST",
    "TCP_FLAGS",
    "TCP_SRC",
    "TUN_DST",
    "TUN_ID",
    "TUN_SRC",
    "UDP_DST",
    "UDP_SRC",
    "VLAN_PCP",
    "VLAN_TCI",
    "VLAN_VID",
    "Field",
    "Prerequisite",
]

OXM = 0x8000
"""The OXM class of the standard OpenFlow fields (OFPXMC_OPENFLOW_BASIC)."""

# The OXM classes of extension fields. See ovs-fields(7).
OF = 0x0000  # NXM_OF has the Nicira forms of the standard fields.
NXM = 0x0001  # NXM_NX has the Nicira extensions.
ERIC = 0x1000  # ERICOXM_OF has fields for neighbour discovery.


# An OXM header has 16 bits of class, 7 bits of field number, the mask flag and 8 bits of length.
_LENGTH_BITS = 0xFF

HAS_MASK = 0x100
"""The bit of an OXM header that shows that a mask follows. The header's length then includes the mask."""

EXPERIMENTER = 0xFFFF
"""The OXM class of experimenter fields (OFPXMC_EXPERIMENTER).

A 4-byte experimenter ID precedes the value, and counts towards the length of the field.
"""

ONF = b"ONF\0"
"""The experimenter ID for fields that became standard in OpenFlow 1.5 (ONFOXM_ET in ovs-fields(7))."""

# The Ethertypes, from the IANA registry of IEEE 802 numbers.
ETH_TYPE_IPV4 = 0x0800
ETH_TYPE_ARP = 0x0806
ETH_TYPE_IPV6 = 0x86DD
ETH_TYPE_CFM = 0x8902
ETH_TYPES_VLAN = 0x8100, 0x88A8


# IP protocol numbers (IANA registry).
PROTO_ICMP = ICMP
PROTO_TCP = TCP
PROTO_UDP = UDP
PROTO_ICMPV6 = ICMPV6
PROTO_SCTP = SCTP


# The ICMPv6 types of Neighbour Solicitation and Neighbour Advertisement (RFC 4861).
ICMPV6_NS = 135
ICMPV6_NA = 136


# The ICMPv6 types of Router Solicitation, Router Advertisement and Redirect (RFC 4861).
ICMPV6_RS = 133
ICMPV6_RA = 134
ICMPV6_REDIRECT = 137


# The ICMPv6 types of MLD Report and MLD Done (RFC 2710), and of MLDv2 Report (RFC 3810).
ICMPV6_MLD_REPORT = 131
ICMPV6_MLD_DONE = 132
ICMPV6_MLD2_REPORT = 143


# The ARP opcodes (RFC 826).
ARP_REQUEST = 1
ARP_REPLY = 2


@dataclass(frozen=True, slots=True)
class Prerequisite:
    """An OpenFlow match prerequisite. For example, matching tcp_dst requires nw_proto=6.

    The flow must match `field` with one of `values`. Only the bits in `mask` are compared.
    """

    field: str
    values: frozenset[int]
    mask: int = -1  # In -1, all bits are set.


@dataclass(frozen=True, slots=True, eq=False)
class Field:
    """The definition of an OpenFlow field, such as nw_src.

    Each field has exactly one instance, which can be used as a dictionary key.
    - `header` is the OXM header for a match without a mask.
    - `action_header` is the header that Nicira actions use for the field.
    - `bits` is the field's width.
    - `order` is the field's position when Open vSwitch encodes a match.
    - `always_masked` is true if Open vSwitch includes a mask in exact matches.
    - `experimenter` is the experimenter ID that follows the header, if any.
    """

    name: str
    header: int
    action_header: int
    bits: int
    order: int
    maskable: bool = True
    always_masked: bool = False
    prereq: tuple[Prerequisite, ...] = ()
    experimenter: bytes = b""

    @property
    def length(self) -> int:
        """Return the length of the encoded value in bytes."""
        return (self.header & _LENGTH_BITS) - len(self.experimenter)

    @property
    def masked_header(self) -> int:
        """Return the OXM header for a match with a mask, whose length counts both the value and the mask."""
        masked_length = len(self.experimenter) + self.length * 2
        return (self.header & ~_LENGTH_BITS) | HAS_MASK | masked_length

    @property
    def full(self) -> int:
        """Return the mask that matches every bit of the field."""
        return (1 << self.bits) - 1


def _require(field: str, *values: int) -> Prerequisite:
    return Prerequisite(field, frozenset(values))


_CT_INVALID = 0x10
_CT_TRACKED = 0x20

CT_VALID = (_CT_TRACKED, _CT_TRACKED | _CT_INVALID)
"""The value and the mask of the ct_state match +trk-inv, which selects tracked and valid packets.

Open vSwitch requires this match before a flow may match the fields of a connection. See ovs-fields(7).
"""

_IP = (_require("dl_type", ETH_TYPE_IPV4, ETH_TYPE_IPV6),)
_IPV4 = (_require("dl_type", ETH_TYPE_IPV4),)
_IPV6 = (_require("dl_type", ETH_TYPE_IPV6),)
_ARP = (_require("dl_type", ETH_TYPE_ARP),)
_TCP = (*_IP, _require("nw_proto", PROTO_TCP))
_UDP = (*_IP, _require("nw_proto", PROTO_UDP))
_SCTP = (*_IP, _require("nw_proto", PROTO_SCTP))
_ICMP = (*_IPV4, _require("nw_proto", PROTO_ICMP))
_ICMPV6 = (*_IPV6, _require("nw_proto", PROTO_ICMPV6))
_TRACKED = (Prerequisite("ct_state", frozenset({_CT_TRACKED}), mask=_CT_TRACKED | _CT_INVALID),)
# A flow that matches conntrack ports must also match ct_nw_proto.
# Without ct_nw_proto, Open vSwitch silently omits the ports when it dumps the flow.
_CT_PORTS = (
    *_TRACKED,
    _require("ct_nw_proto", PROTO_TCP, PROTO_UDP, PROTO_SCTP, PROTO_ICMP, PROTO_ICMPV6),
)
_ND = (*_ICMPV6, _require("icmpv6_type", ICMPV6_NS, ICMPV6_NA), _require("icmpv6_code", 0))
_NS = (*_ICMPV6, _require("icmpv6_type", ICMPV6_NS), _require("icmpv6_code", 0))
_NA = (*_ICMPV6, _require("icmpv6_type", ICMPV6_NA), _require("icmpv6_code", 0))

FIELDS: dict[str, Field] = {}
"""All fields by name, in the order in which Open vSwitch writes them in a match."""


def _oxm_header(oxm_class: int, number: int, length: int) -> int:
    return (oxm_class << 16) | (number << 9) | length


def _declare_field(
    name: str,
    oxm_class: int,
    number: int,
    length: int,
    *,
    bits: int = 0,
    nxm: tuple[int, int] | None = None,
    maskable: bool = True,
    always_masked: bool = False,
    prereq: tuple[Prerequisite, ...] = (),
    experimenter: bytes = b"",
) -> Field:
    """Create an OpenFlow field definition, and register it in `FIELDS`.

    `length` is in bytes. Pass `bits` only if the field does not use all bits of these bytes.

    Declare fields in the order in which Open vSwitch encodes them in a match.

    Inside actions, Open vSwitch identifies some fields by an older NXM header. For those fields, pass the
    header's class and number as `nxm`.
    """
    action_class, action_number = nxm or (oxm_class, number)
    field = Field(
        name=name,
        header=_oxm_header(oxm_class, number, length) + len(experimenter),
        action_header=_oxm_header(action_class, action_number, length),
        bits=bits or length * 8,
        order=len(FIELDS),
        maskable=maskable,
        always_masked=always_masked,
        prereq=prereq,
        experimenter=experimenter,
    )
    FIELDS[name] = field
    return field


# The positional arguments are the name, the OXM class, the field number and the length in bytes.
CONJ_ID = _declare_field("conj_id", NXM, 37, 4, maskable=False)
IN_PORT = _declare_field("in_port", OXM, 0, 4, maskable=False)
_IN_PORT_NXM_HEADER = _oxm_header(OF, number=0, length=2)
IN_PORT_NXM = replace(IN_PORT, header=_IN_PORT_NXM_HEADER, action_header=_IN_PORT_NXM_HEADER, bits=16)
"""The 16-bit form of in_port (NXM_OF_IN_PORT). Only `actions.clear_in_port` uses it."""
ETH_SRC = _declare_field("dl_src", OXM, 4, 6, nxm=(OF, 2))
ETH_DST = _declare_field("dl_dst", OXM, 3, 6, nxm=(OF, 1))
GROUP_BIT = 0x010000000000
"""The bit that marks a broadcast or multicast MAC address: the lowest bit of the first byte (IEEE 802.3)."""
BROADCAST_MAC = 0xFFFFFFFFFFFF
ETH_TYPE = _declare_field("dl_type", OXM, 5, 2, maskable=False, nxm=(OF, 3))
VLAN_VID = _declare_field("vlan_vid", OXM, 6, 2, bits=13)
"""The field with the 12-bit VLAN ID and the bit OFPVID_PRESENT (0x1000).

OpenFlow 1.4 flow dumps report a VLAN tag only in this form.
"""
VLAN_TCI = VLAN_VID
VLAN_PCP = _declare_field("vlan_pcp", OXM, 7, 1, bits=3, maskable=False)
IPV4_SRC = _declare_field("nw_src", OXM, 11, 4, nxm=(OF, 7), prereq=_IPV4)
IPV4_DST = _declare_field("nw_dst", OXM, 12, 4, nxm=(OF, 8), prereq=_IPV4)
IPV6_SRC = _declare_field("ipv6_src", OXM, 26, 16, nxm=(NXM, 19), prereq=_IPV6)
IPV6_DST = _declare_field("ipv6_dst", OXM, 27, 16, nxm=(NXM, 20), prereq=_IPV6)
IP_FRAG = _declare_field("ip_frag", NXM, 26, 1, bits=2, prereq=_IP)
IP_DSCP = _declare_field("ip_dscp", OXM, 8, 1, bits=6, maskable=False, prereq=_IP)
IP_ECN = _declare_field("nw_ecn", OXM, 9, 1, bits=2, maskable=False, nxm=(NXM, 28), prereq=_IP)
IP_TTL = _declare_field("nw_ttl", NXM, 29, 1, maskable=False, prereq=_IP)
IPV6_LABEL = _declare_field("ipv6_label", OXM, 28, 4, bits=20, nxm=(NXM, 27), prereq=_IPV6)
IP_PROTO = _declare_field("nw_proto", OXM, 10, 1, maskable=False, nxm=(OF, 6), prereq=_IP)
TCP_SRC = _declare_field("tcp_src", OXM, 13, 2, nxm=(OF, 9), prereq=_TCP)
TCP_DST = _declare_field("tcp_dst", OXM, 14, 2, nxm=(OF, 10), prereq=_TCP)
TCP_FLAGS = _declare_field(
    "tcp_flags", EXPERIMENTER, 42, 2, bits=12, nxm=(NXM, 34), prereq=_TCP, experimenter=ONF
)
"""The TCP flags. From bit 0, they are FIN, SYN, RST, PSH, ACK and URG (RFC 9293 section 3.1)."""
UDP_SRC = _declare_field("udp_src", OXM, 15, 2, nxm=(OF, 11), prereq=_UDP)
UDP_DST = _declare_field("udp_dst", OXM, 16, 2, nxm=(OF, 12), prereq=_UDP)
SCTP_SRC = _declare_field("sctp_src", OXM, 17, 2, prereq=_SCTP)
SCTP_DST = _declare_field("sctp_dst", OXM, 18, 2, prereq=_SCTP)
ICMP_TYPE = _declare_field("icmp_type", OXM, 19, 1, maskable=False, nxm=(OF, 13), prereq=_ICMP)
ICMP_CODE = _declare_field("icmp_code", OXM, 20, 1, maskable=False, nxm=(OF, 14), prereq=_ICMP)
ICMPV6_TYPE = _declare_field("icmpv6_type", OXM, 29, 1, maskable=False, nxm=(NXM, 21), prereq=_ICMPV6)
ICMPV6_CODE = _declare_field("icmpv6_code", OXM, 30, 1, maskable=False, nxm=(NXM, 22), prereq=_ICMPV6)
ND_RESERVED = _declare_field("nd_reserved", ERIC, 1, 4, maskable=False, prereq=_ND)
"""The 32 bits before the target address of a neighbour discovery message.

In an advertisement, the bits contain the Router, Solicited and Override flags (RFC 4861 section 4.4).
"""
ND_TARGET = _declare_field("nd_target", OXM, 31, 16, nxm=(NXM, 23), prereq=_ND)
ND_OPTIONS_TYPE = _declare_field("nd_options_type", ERIC, 2, 1, maskable=False, prereq=_ND)
"""The type of the first option of a neighbour discovery message (RFC 4861 section 4.6.1).

Type 1 contains the source's MAC address, and type 2 contains the target's MAC address.
"""
ND_SLL = _declare_field("nd_sll", OXM, 32, 6, nxm=(NXM, 24), prereq=_NS)
ND_TLL = _declare_field("nd_tll", OXM, 33, 6, nxm=(NXM, 25), prereq=_NA)
ARP_OP = _declare_field("arp_op", OXM, 21, 2, maskable=False, nxm=(OF, 15), prereq=_ARP)
ARP_SPA = _declare_field("arp_spa", OXM, 22, 4, nxm=(OF, 16), prereq=_ARP)
ARP_TPA = _declare_field("arp_tpa", OXM, 23, 4, nxm=(OF, 17), prereq=_ARP)
ARP_SHA = _declare_field("arp_sha", OXM, 24, 6, nxm=(NXM, 17), prereq=_ARP)
ARP_THA = _declare_field("arp_tha", OXM, 25, 6, nxm=(NXM, 18), prereq=_ARP)
TUN_ID = _declare_field("tun_id", OXM, 38, 8, nxm=(NXM, 16))
TUN_SRC = _declare_field("tun_src", NXM, 31, 4)
TUN_DST = _declare_field("tun_dst", NXM, 32, 4)
REG = tuple(_declare_field(f"reg{number}", NXM, number, 4) for number in range(16))
PKT_MARK = _declare_field("pkt_mark", NXM, 33, 4)
CT_STATE = _declare_field("ct_state", NXM, 105, 4, bits=8, always_masked=True)
"""The conntrack state. From bit 0, its flags are new, est, rel, rpl, inv, trk, snat and dnat.

See ovs-fields(7).
"""
CT_ZONE = _declare_field("ct_zone", NXM, 106, 2, maskable=False)
CT_MARK = _declare_field("ct_mark", NXM, 107, 4)
CT_LABEL = _declare_field("ct_label", NXM, 108, 16)
CT_NW_SRC = _declare_field("ct_nw_src", NXM, 120, 4, prereq=(*_TRACKED, *_IPV4))
CT_NW_PROTO = _declare_field("ct_nw_proto", NXM, 119, 1, maskable=False, prereq=_TRACKED)
# The ports of a connection in its original direction. For ICMP, the fields hold the type and the code.
CT_TP_SRC = _declare_field("ct_tp_src", NXM, 124, 2, prereq=_CT_PORTS)
CT_TP_DST = _declare_field("ct_tp_dst", NXM, 125, 2, prereq=_CT_PORTS)
METADATA = _declare_field("metadata", OXM, 2, 8)


def _index_by_header() -> dict[int, Field]:
    fields = {}
    for field in (*FIELDS.values(), IN_PORT_NXM):
        for header in (field.header, field.action_header):
            class_and_number = header & ~(HAS_MASK | _LENGTH_BITS)
            fields[class_and_number] = field
    return fields


BY_HEADER: dict[int, Field] = _index_by_header()
"""A mapping from OXM header to match field. The keys have the mask flag and the length set to 0."""
