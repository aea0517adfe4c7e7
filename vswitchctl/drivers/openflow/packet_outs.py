"""Decode the packet-out of a user's app, and its frame, into the syntax of `ofproto/trace`."""

from struct import unpack_from
from typing import Any, NamedTuple

from os_ken.lib.packet.packet import Packet
from os_ken.lib.packet.packet_utils import checksum
from os_ken.ofproto import ofproto_v1_0 as ofp10
from os_ken.ofproto import ofproto_v1_0_parser as parser10
from os_ken.ofproto import ofproto_v1_5 as ofp15
from os_ken.ofproto import ofproto_v1_5_parser as parser15

from vswitchctl.drivers.openflow.flow_mods import old_action_words
from vswitchctl.drivers.openflow.foreign_actions import foreign_action_text
from vswitchctl.model.ip_protocols import ICMP, TCP, UDP
from vswitchctl.pipeline.decode_actions import actions_text
from vswitchctl.pipeline.field_text import short_port_text

_FIELDS = {
    "ethernet": {"dl_src": "src", "dl_dst": "dst", "dl_type": "ethertype"},
    "vlan": {"dl_vlan": "vid", "dl_type": "ethertype"},
    "arp": {"arp_op": "opcode", "arp_spa": "src_ip", "arp_tpa": "dst_ip", "arp_sha": "src_mac"},
    "ipv4": {"nw_src": "src", "nw_dst": "dst", "nw_proto": "proto", "nw_ttl": "ttl"},
    "ipv6": {"ipv6_src": "src", "ipv6_dst": "dst", "nw_proto": "nxt", "nw_ttl": "hop_limit"},
    "icmp": {"icmp_type": "type"},
    "icmpv6": {"icmpv6_type": "type_"},
    "tcp": {"tcp_src": "src_port", "tcp_dst": "dst_port", "tcp_flags": "bits"},
    "udp": {"udp_src": "src_port", "udp_dst": "dst_port"},
    "sctp": {"sctp_src": "src_port", "sctp_dst": "dst_port"},
    "nd_neighbor": {"nd_target": "dst"},
    "nd_option_sla": {"nd_sll": "hw_src"},
    "nd_option_tla": {"nd_tll": "hw_src"},
}
"""For each class of os-ken, the attribute that has the value of each field."""


class PacketOut(NamedTuple):
    in_port: str
    actions: str
    fields: dict[str, str]
    damage: str


def decode_frame(frame: bytes) -> dict[str, str]:
    """Return the outer headers of a frame, which may be cut short. Raises one of PROTOCOL_ERRORS."""
    headers: list[Any] = list(Packet(frame).protocols)
    fields: dict[str, str] = {}
    for header in headers:
        kind = type(header).__name__
        if kind not in _FIELDS:
            break
        fields |= {name: str(getattr(header, attribute)) for name, attribute in _FIELDS[kind].items()}
        if kind == "icmpv6":
            headers += [header.data, getattr(header.data, "option", None)]
    return fields


def decode_packet_out(data: bytes) -> PacketOut:
    """Decode ofp_packet_out, which has three layouts. Raises one of PROTOCOL_ERRORS."""
    if data[0] == ofp10.OFP_VERSION:
        port, length = unpack_from(">HH", data, 12)
        start = 16
    elif data[0] < ofp15.OFP_VERSION:
        port, length = unpack_from(">IH", data, 12)
        start = 24
    else:
        length, match_length = unpack_from(">H4xH", data, 12)
        port = parser15.OFPMatch.parser(data, 16).get("in_port", ofp15.OFPP_CONTROLLER)
        start = 16 + ((match_length + 7) & ~7)
    if start + length > len(data):
        raise ValueError("the actions are cut short")
    actions = data[start : start + length]
    frame = data[start + length :]
    fields = decode_frame(frame)
    is_whole = int.from_bytes(data[2:4]) == len(data)
    damage = _find_damage(frame, fields) if is_whole and "nw_src" in fields else ""
    if data[0] == ofp10.OFP_VERSION:
        known = {name: int(fields[name]) for name in ("dl_vlan", "nw_proto") if name in fields}
        text = ",".join(old_action_words(actions, parser10.OFPMatch(**known)))
    else:
        text = actions_text(actions, foreign_action_text)
    return PacketOut(short_port_text(port & 0xFFFF), text or "drop", fields, damage)


def _find_damage(frame: bytes, fields: dict[str, str]) -> str:
    """Return why a receiver discards an IPv4 packet that an app has rebuilt (RFC 791, RFC 768), or ''."""
    packet = frame[18:] if "dl_vlan" in fields else frame[14:]
    first, length, fragment, protocol, addresses = unpack_from(">BxH2xHxB2x8s", packet)
    header_length = (first & 0xF) * 4
    if length > len(packet):
        return "is cut short"
    if checksum(packet[:header_length]):
        return "has a wrong IP checksum"
    covered = packet[header_length:length]
    has_checksum = protocol in (ICMP, TCP) or (protocol == UDP and any(covered[6:8]))
    if protocol != ICMP:
        covered = addresses + protocol.to_bytes(2) + len(covered).to_bytes(2) + covered
    is_fragment = fragment & 0x3FFF
    return "has a wrong checksum" if has_checksum and not is_fragment and checksum(covered) else ""
