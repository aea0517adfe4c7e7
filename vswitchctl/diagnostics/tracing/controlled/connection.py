"""Add what only the bridges of a controller need to a conversation.

The managed bridges treat the packets of a connection alike, but a controller's flows need not.
"""

import re
from collections.abc import Callable, Iterator
from dataclasses import replace

from vswitchctl.diagnostics.flows.packet_fields import Headers
from vswitchctl.diagnostics.tracing.controlled.apps import PACKET_OUT
from vswitchctl.diagnostics.tracing.controlled.assumptions import assume_port
from vswitchctl.diagnostics.tracing.controlled.report import controlled_hop
from vswitchctl.diagnostics.tracing.entry import Sender
from vswitchctl.diagnostics.tracing.hosts import Hosts
from vswitchctl.diagnostics.tracing.legs import Leg, Transcript
from vswitchctl.diagnostics.tracing.neighbours import Neighbours, Resolution
from vswitchctl.diagnostics.tracing.packet import ACK, PSH, SYN, Packet
from vswitchctl.diagnostics.tracing.path import run_trace
from vswitchctl.drivers.netns import is_unnamed
from vswitchctl.model.ip_protocols import PROTOCOLS_WITH_PORTS
from vswitchctl.model.views.trace import TraceRequest
from vswitchctl.runtime.app_lines import lines_suffix
from vswitchctl.runtime.differences import without_keys
from vswitchctl.shell_words import shell_word
from vswitchctl.topology.queries.controllers import controlled_bridges

TraceExchange = Callable[[TraceRequest, Headers], Transcript]
"""Traces one packet and its reply."""

_LATER_SEGMENTS = {"acknowledgement": ACK, "data": PSH | ACK}
_SUGGESTED = ("nw_dst", "ipv6_dst", "tcp_src", "tcp_dst", "udp_src", "udp_dst")
"""The headers that a suggested command can set."""

_SEND_ONE = "send one, and trace again"
_SETS_ANNOUNCED_MAC = re.compile(r"->\w*(arp_sha|nd_tll)", re.IGNORECASE)


def may_meet_controller(hosts: Hosts, source: Sender, to: Sender | None) -> bool:
    # An address that no endpoint has, such as that of a balancer, can lead to any controller.
    bridges = [source.bridge, to.bridge] if to else list(controlled_bridges(source.topology))
    return any(map(hosts.may_enter, bridges))


def with_controlled_details(packet: Packet, request: TraceRequest, headers: Headers) -> Packet:
    """Add the TCP flags, and name the fields to which a real sender gives random values."""
    flags = {"tcp_flags": hex(ACK if request.has_state else SYN)} if "tcp_dst" in packet.fields else {}
    assumed = {"ipv6_label"} if packet.ip_version == 6 else set()
    if not request.has_source_port:
        assumed |= packet.fields.keys() & {f"{protocol}_src" for protocol in PROTOCOLS_WITH_PORTS}
    fields = packet.fields | without_keys(flags, packet.fields)
    return replace(packet, fields=fields, assumed=frozenset(assumed - headers.keys()))


def trace_for_controllers(
    hosts: Hosts, neighbours: Neighbours, exchange: TraceExchange, request: TraceRequest, headers: Headers
) -> Transcript:
    """Trace a connection, and all further packets that an app or its flows could treat differently."""
    transcript = exchange(request, headers)
    if not any(leg.walk.controlled for leg in transcript.legs):
        return transcript
    if not transcript.requests:
        return replace(transcript, advice=_SEND_ONE)
    if port := hosts.apps.client_port:
        # The app has sent flows for one connection, which another port would never meet.
        request = request.model_copy(update={"source_port": port})
        condition = f"{assume_port(port)}, as in the last real connection"
        transcript = replace(exchange(request, headers), conditions=(condition,))
    packet = transcript.requests[0].sent.packet
    is_handshake = packet.tcp_flags == SYN and "tcp_flags" not in headers
    if transcript.loss is None and is_handshake and hosts.apps.may_read_flags:
        transcript = replace(
            transcript, legs=(*transcript.legs, *_trace_later_segments(exchange, request, headers))
        )
    hints = tuple(_explain_cached_macs(hosts, neighbours)) if transcript.loss else ()
    return replace(transcript, hints=hints, advice=_suggest_command(hosts, transcript, packet, headers))


def _trace_later_segments(exchange: TraceExchange, request: TraceRequest, headers: Headers) -> Iterator[Leg]:
    established = request.model_copy(update={"established": True})
    for noun, flags in _LATER_SEGMENTS.items():
        later = exchange(established, headers | {"tcp_flags": hex(flags)})
        for leg in (*later.requests, *later.replies):
            title = f"after the SYN-ACK, the {noun} of {leg.sent.sender.end}"
            yield replace(leg, sent=leg.sent._replace(title=title))


def _explain_cached_macs(hosts: Hosts, neighbours: Neighbours) -> Iterator[str]:
    """Name each cached MAC address that is not its owner's, and the line that has answered with it."""
    for cached in neighbours.resolutions.values():
        asker = cached.asker
        if not cached.is_cached or (cached.owner and cached.mac == asker.topology.endpoint_mac(cached.owner)):
            continue
        fresh = Resolution(asker, cached.own_address, cached.address, cached.owner)
        run_trace(neighbours.ask(fresh), hosts.appctl)
        hint = f"{asker.end} has cached the MAC address {cached.mac} for {cached.address}"
        if cached.owner:
            hint += f", which is not that of {cached.owner}"
        if fresh.mac == cached.mac:
            hint += f", from the controller's answer{lines_suffix(_find_answering_lines(hosts, fresh))}"
        yield hint


def _find_answering_lines(hosts: Hosts, resolution: Resolution) -> tuple[str, ...]:
    """Return the lines of the first step that gives the answer, because later ones only forward it."""
    walk = resolution.legs[-1].walk
    numbers = walk.way_to(walk.reached[resolution.asker.end])
    for step in filter(None, map(walk.controlled.get, numbers)):
        announced = Packet.from_text(step.match).announced if step.table == PACKET_OUT else None
        sets_mac = any(map(_SETS_ANNOUNCED_MAC.search, step.actions))
        if sets_mac or announced == (resolution.address, resolution.mac):
            return controlled_hop(hosts, step).installed_by
    return ()


def _suggest_command(hosts: Hosts, transcript: Transcript, packet: Packet, headers: Headers) -> str:
    """Say how to send the packet that an app has not had yet."""
    source = transcript.source
    has_custom_headers = any(value and name not in _SUGGESTED for name, value in headers.items())
    if has_custom_headers or not packet.has_answer or "sctp_dst" in packet.fields or not source.is_endpoint:
        return _SEND_ONE
    needs_server = any(reply in transcript.sent for reply in transcript.replies)
    _, address = packet.addresses
    advice = "to send one, run"
    command = f"ping -c 3 {address}"
    for protocol in ("tcp", "udp"):
        if port := packet.fields.get(f"{protocol}_dst"):
            command = f"timeout 3 bash -c 'echo >/dev/{protocol}/{address}/{port}'"
            if f"{protocol}_src" not in packet.assumed and not hosts.apps.client_port:
                command = _send_from_port(packet, protocol)
            if needs_server:
                advice = "to send one, start a server that answers on that port, and run"
    node = source.resolved.node_name
    if source.topology.nodes[node].kind != "namespace" or is_unnamed(node):
        return f"{advice} in {node}: {command}"
    return f"{advice}: vswitchctl exec {shell_word(node)} {command}"


def _send_from_port(packet: Packet, protocol: str) -> str:
    """Return a command that sends from the packet's source port, which bash cannot choose."""
    _, address = packet.addresses
    family = "AF_INET6" if packet.ip_version == 6 else "AF_INET"
    kind = "SOCK_STREAM" if protocol == "tcp" else "SOCK_DGRAM"
    source_port = packet.fields[f"{protocol}_src"]
    port = packet.fields[f"{protocol}_dst"]
    statements = (
        "from socket import *",
        f"s = socket({family}, {kind})",
        "s.setsockopt(SOL_SOCKET, SO_REUSEADDR, 1)",
        f's.bind(("", {source_port}))',
        f's.connect(("{address}", {port}))',
        's.send(b"x")',
    )
    return f"timeout 3 python3 -c '{'; '.join(statements)}'"
