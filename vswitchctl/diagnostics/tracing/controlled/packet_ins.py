"""Find what an app did with the latest real packet that was like the traced one."""

from collections.abc import Collection
from contextlib import suppress
from typing import NamedTuple

from vswitchctl.diagnostics.flows.app_lines import normal_match
from vswitchctl.diagnostics.flows.packet_fields import (
    Headers,
    compatible,
    headers_to_known_fields,
    parse_headers,
)
from vswitchctl.diagnostics.tracing.controlled.apps import Apps
from vswitchctl.diagnostics.tracing.packet import ACK, RST, SYN, Packet
from vswitchctl.diagnostics.tracing.stages.packet_words import describe_packet
from vswitchctl.drivers.openflow.flow_mods import FlowMod, decode_flow_mod
from vswitchctl.drivers.openflow.packet_outs import PacketOut, decode_frame, decode_packet_out
from vswitchctl.drivers.openflow.session import PROTOCOL_ERRORS
from vswitchctl.errors import UserError
from vswitchctl.pipeline.trace_text import flow_text
from vswitchctl.runtime.app_lines import lines_suffix
from vswitchctl.runtime.app_record import Message, PacketIn
from vswitchctl.runtime.differences import only_keys, without_keys
from vswitchctl.runtime.grouping import without_duplicates

MAX_DEEDS = 3
HANDLING_TIME = 1.0
"""For these seconds, an earlier packet-in tells more than one whose handler has not finished."""

_PROTOCOL = ("dl_type", "nw_proto")
_PURPOSE = ("arp_op", "icmp_type", "icmpv6_type", "tcp_flags")


class Observation(NamedTuple):
    packet_in: PacketIn
    fields: Headers


def find_observation(
    apps: Apps, bridge: str, port: int, fields: Headers, assumed: Collection[str]
) -> Observation | None:
    macs = (fields["dl_dst"] + fields["dl_src"]).replace(":", "")
    recent = apps.record.ask_about(bridge, list[PacketIn], "packet-ins", port, macs) or []

    def relevance(packet_in: PacketIn) -> tuple[bool, bool, float]:
        is_finished = bool(packet_in.returns or packet_in.exception)
        is_telling = is_finished or packet_in.time < apps.now - HANDLING_TIME
        return is_telling, not packet_in.is_forgotten, packet_in.time

    for packet_in in sorted(recent, key=relevance, reverse=True):
        with suppress(UserError, *PROTOCOL_ERRORS):  # A malformed frame is not like the traced one.
            seen = decode_frame(bytes.fromhex(packet_in.frame))
            if _is_alike(without_keys(fields, assumed), seen):
                return Observation(packet_in, seen)
    return None


def _is_alike(traced: Headers, seen: Headers) -> bool:
    other_flags = Packet(traced).tcp_flags ^ Packet(seen).tcp_flags
    if other_flags & (SYN | ACK | RST) or traced.get("dl_vlan") != seen.get("dl_vlan"):
        return False
    compared = without_keys(seen, ["nw_ttl", "tcp_flags"])
    return compatible(headers_to_known_fields(traced), headers_to_known_fields(compared))


def read_flow_mod(message: Message) -> FlowMod | None:
    if message.kind == "OFPFlowMod":
        with suppress(*PROTOCOL_ERRORS):
            return decode_flow_mod(bytes.fromhex(message.data))
    return None


def find_client_port(seen: Observation, assumed: Collection[str]) -> int:
    """Return the client's port in a real packet if the handler has sent a flow for that port, or else 0."""
    for request in filter(None, map(read_flow_mod, seen.packet_in.sent)):
        matched = dict(normal_match(request.match))
        for name in matched.keys() & seen.fields.keys() & set(assumed):
            return int(seen.fields[name])
    return 0


def read_packet_out(message: Message) -> PacketOut | None:
    if message.kind == "OFPPacketOut" and not message.error:
        with suppress(*PROTOCOL_ERRORS):
            return decode_packet_out(bytes.fromhex(message.data))
    return None


def carry_over(traced: Headers, seen: Headers, sent: Headers, *, may_answer: bool) -> Headers | None:
    """Change the traced packet as the app has changed the real one. Return None if it has sent another."""
    kept = _PROTOCOL if may_answer else _PROTOCOL + _PURPOSE
    if only_keys(seen, kept) != only_keys(sent, kept):
        return None
    removed = seen.keys() - sent.keys()
    if "dl_vlan" in removed:
        removed.add("dl_vlan_pcp")
    return without_keys(traced, removed) | dict(sent.items() - seen.items())


def describe_outcome(packet_in: PacketIn, *, is_busy: bool) -> str:
    """Say what became of a packet-in that the trace cannot follow any further."""
    if packet_in.is_forgotten and not packet_in.exception:
        return "the app has sent so many messages since then that its record has forgotten the outcome"
    deeds = list(without_duplicates(filter(None, map(_describe_message, packet_in.sent))))[-MAX_DEEDS:]
    if packet_in.exception:
        deeds.append(f"raised {packet_in.exception}")
    elif not packet_in.returns and not deeds:
        if is_busy:
            return "the app has not finished handling it"
        return "no handler of the app took it, which needs @set_ev_cls(EventOFPPacketIn, MAIN_DISPATCHER)"
    elif packet_in.returns and all(message.kind != "OFPPacketOut" for message in packet_in.sent):
        deeds.append(f"returned without a packet-out ({' and '.join(packet_in.returns)})")
    return f"the handler {', and '.join(deeds)}"


def _describe_message(message: Message) -> str:
    noun = {"OFPPacketOut": "a packet-out", "OFPFlowMod": "a flow-mod"}.get(message.kind)
    if noun is None:
        return ""
    text = f"sent {noun}{lines_suffix(message.lines)}"
    if message.error:
        return f"{text}, which the bridge rejected with {message.error}"
    out = read_packet_out(message)
    if out is None:
        return text
    if out.damage:
        return f"{text} whose packet {out.damage}"
    if not out.fields:
        return f"{text} without the packet's data"
    fields = out.fields | {"arp": ""} if "arp_op" in out.fields else out.fields
    with suppress(UserError):
        text += f" with {describe_packet(Packet(parse_headers(flow_text(fields))))}"
    return text
