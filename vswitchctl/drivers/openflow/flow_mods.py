"""Decode the flow-mod of a user's app into the text that its flow has in a dump of OpenFlow 1.4."""

from collections.abc import Iterator
from ipaddress import IPv4Address
from struct import Struct
from typing import Any, NamedTuple

from os_ken.ofproto import ofproto_v1_0 as ofp10
from os_ken.ofproto import ofproto_v1_0_parser as parser10

from vswitchctl.drivers.openflow.foreign_actions import foreign_action_text
from vswitchctl.drivers.openflow.observed import records
from vswitchctl.model.flow import Flow
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.decode import describe
from vswitchctl.pipeline.decode_actions import actions_text
from vswitchctl.pipeline.field_text import short_port_text

_HEAD = Struct(">8xQQBB4xH18xH")
"""The cookie, its mask, the table, command, priority and length of the match, from OpenFlow 1.2 on."""
_HEAD_10 = Struct(">48xQH4xH8x")
"""The cookie, the command and the priority in OpenFlow 1.0."""
_TYPE_AND_LENGTH = Struct(">HH")

_INSTRUCTION_ORDER = (6, 4, 5, 3, 2, 1)
"""A switch lists the types of instructions in the order of their execution (OpenFlow 1.4.1 section 5.9)."""

_TRANSPORTS = {f.PROTO_TCP: "tcp", f.PROTO_UDP: "udp", f.PROTO_SCTP: "sctp"}


class FlowMod(NamedTuple):
    """A flow-mod. It concerns the flows that have the bits of `cookie` which are set in `cookie_mask`."""

    table: int
    priority: int
    match: str
    actions: str
    cookie: int
    cookie_mask: int
    is_strict: bool


def decode_flow_mod(data: bytes) -> FlowMod | None:
    """Return None for a deletion. Raises one of PROTOCOL_ERRORS if the message is malformed."""
    if data[0] == ofp10.OFP_VERSION:
        cookie, command, priority = _HEAD_10.unpack_from(data)
        table = cookie_mask = 0
        parsed = parser10.OFPMatch.parse(data, ofp10.OFP_HEADER_SIZE)
        match = ",".join(_match_words(parsed))
        actions = ",".join(old_action_words(data[_HEAD_10.size :], parsed)) or "drop"
        if not parsed.wildcards:  # An exact match has the highest priority (OpenFlow 1.0.0 section 3.4).
            priority = 0xFFFF
    else:
        cookie, cookie_mask, table, command, priority, length = _HEAD.unpack_from(data)
        body = data[_HEAD.size - 4 :]  # The match has a header of 4 bytes, and is padded to 8 bytes.
        instructions = _split(body[(length + 7) & ~7 :])
        instructions.sort(key=lambda instruction: _INSTRUCTION_ORDER.index(instruction[1]))
        flow = Flow(key=bytes(3) + body[4:length], value=bytes(14) + b"".join(instructions))
        decoded = describe(flow, foreign_action_text)
        match, actions = decoded.match_text, decoded.actions_text
    if command >= ofp10.OFPFC_DELETE:
        return None
    if command == ofp10.OFPFC_ADD:
        cookie_mask = -1
    return FlowMod(table, priority, match, actions, cookie, cookie_mask, command != ofp10.OFPFC_MODIFY)


def _split(data: bytes) -> list[bytes]:
    return [data[start:end] for start, end, _ in records(data, _TYPE_AND_LENGTH, "ofp_action", 1)]


def _match_words(match: Any) -> Iterator[str]:
    """Omit the fields that lack their protocol, as ofputil_normalize_match in lib/ofp-match.c does."""
    fields = {
        "in_port": short_port_text(match.in_port),
        "dl_src": match.dl_src.hex(":"),
        "dl_dst": match.dl_dst.hex(":"),
        "dl_vlan": hex(match.dl_vlan),
        "dl_vlan_pcp": match.dl_vlan_pcp,
        "dl_type": match.dl_type,
    }
    if match.dl_type in (f.ETH_TYPE_IPV4, f.ETH_TYPE_ARP):
        fields["nw_proto"] = match.nw_proto
        for name, shift in (("nw_src", ofp10.OFPFW_NW_SRC_SHIFT), ("nw_dst", ofp10.OFPFW_NW_DST_SHIFT)):
            prefix = 32 - ((match.wildcards >> shift) & 0x3F)
            yield f"{name}={IPv4Address(getattr(match, name))}/{max(prefix, 0)}"
    if match.dl_type == f.ETH_TYPE_IPV4:
        fields["nw_tos"] = match.nw_tos
        if match.nw_proto in (f.PROTO_ICMP, *_TRANSPORTS):
            fields |= {"tp_src": match.tp_src, "tp_dst": match.tp_dst}
    for name, value in fields.items():
        if not match.wildcards & getattr(ofp10, f"OFPFW_{name.upper()}"):
            yield f"{name}={value}"


def old_action_words(data: bytes, match: Any) -> Iterator[str]:
    """Translate the actions of OpenFlow 1.0, as the functions encode_* in lib/ofp-actions.c do."""
    has_tag = not match.wildcards & ofp10.OFPFW_DL_VLAN and match.dl_vlan != ofp10.OFP_VLAN_NONE
    transport = _TRANSPORTS.get(match.nw_proto)
    for action in _split(data):
        kind = action[1]
        number = int.from_bytes(action[4:6])
        if kind in (ofp10.OFPAT_SET_VLAN_VID, ofp10.OFPAT_SET_VLAN_PCP) and not has_tag:
            has_tag = True
            yield "push_vlan:0x8100"
        elif kind == ofp10.OFPAT_STRIP_VLAN:
            has_tag = False
        elif kind == ofp10.OFPAT_OUTPUT:  # Later versions have ports of 32 bits, and so a longer action.
            high_bits = b"\xff\xff" if number >= ofp10.OFPP_MAX else bytes(2)
            yield actions_text(_TYPE_AND_LENGTH.pack(kind, 16) + high_bits + action[4:] + bytes(6))
            continue
        texts = {
            ofp10.OFPAT_SET_VLAN_VID: f"set_field:{0x1000 | number:#x}->vlan_vid",
            ofp10.OFPAT_SET_VLAN_PCP: f"set_field:{action[4]}->vlan_pcp",
            ofp10.OFPAT_STRIP_VLAN: "pop_vlan",
            ofp10.OFPAT_SET_DL_SRC: f"set_field:{action[4:10].hex(':')}->dl_src",
            ofp10.OFPAT_SET_DL_DST: f"set_field:{action[4:10].hex(':')}->dl_dst",
            ofp10.OFPAT_SET_NW_SRC: f"set_field:{IPv4Address(action[4:8])}->nw_src",
            ofp10.OFPAT_SET_NW_DST: f"set_field:{IPv4Address(action[4:8])}->nw_dst",
            ofp10.OFPAT_SET_NW_TOS: f"set_field:{action[4] >> 2}->ip_dscp",
            ofp10.OFPAT_SET_TP_SRC: f"set_field:{number}->{transport}_src",
            ofp10.OFPAT_SET_TP_DST: f"set_field:{number}->{transport}_dst",
            ofp10.OFPAT_ENQUEUE: f"set_queue:{int.from_bytes(action[12:])},output:{number},pop_queue",
        }
        yield texts.get(kind) or actions_text(action, foreign_action_text)
