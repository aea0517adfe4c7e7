"""Judge a connection through a controller's bridges by all the packets that it needs.

The managed bridges treat the packets of a connection alike, but a controller's flows need not.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import NamedTuple

from vswitchctl.diagnostics.flows.packet_fields import Headers
from vswitchctl.diagnostics.tracing.controlled.assumptions import SAME_BEHAVIOUR, assume_port
from vswitchctl.diagnostics.tracing.controlled.neighbours import Neighbours, Resolution
from vswitchctl.diagnostics.tracing.entry import Sender
from vswitchctl.diagnostics.tracing.first_hop import BROADCAST
from vswitchctl.diagnostics.tracing.hosts import Hosts
from vswitchctl.diagnostics.tracing.packet import ACK, PSH, SYN, Packet, first_packet
from vswitchctl.errors import UserError
from vswitchctl.model.identifiers import split_end
from vswitchctl.model.ip_protocols import PROTOCOLS_WITH_PORTS
from vswitchctl.model.views.trace import TraceRequest, TraceView, Way
from vswitchctl.runtime.app_lines import lines_suffix
from vswitchctl.runtime.grouping import without_duplicates
from vswitchctl.shell_words import shell_word
from vswitchctl.topology.queries.controllers import controlled_bridges

TraceExchange = Callable[[TraceRequest, Headers], TraceView]
"""Traces one packet and its reply."""

_LATER_SEGMENTS = {"acknowledgement": ACK, "data": PSH | ACK}
_ARRIVED = ("delivered", "answered")
_SUGGESTED = ("nw_dst", "ipv6_dst", "tcp_src", "tcp_dst", "udp_src", "udp_dst")
"""The headers that a suggested command can set."""


class _Leg(NamedTuple):
    """One packet of the connection. The traced packet and its reply have no title."""

    title: str
    way: Way


class _Unresolved(Exception):
    """The packet cannot be built, because its sender gets no answer with the MAC address."""


class ControlledConnection:
    def __init__(self, hosts: Hosts, source: Sender, neighbours: Neighbours) -> None:
        self._hosts = hosts
        self._source = source
        self._packet: Packet | None = None
        self._has_custom_headers = False
        self.neighbours = neighbours

    def build_packet(self, request: TraceRequest, headers: Headers, to: Sender | None) -> Packet:
        """Build a packet as `first_packet` does, with the details that only a controller looks at."""
        source = self._source
        # An address that no endpoint has, such as that of a balancer, can lead to any controller.
        bridges = [source.bridge, to.bridge] if to else list(controlled_bridges(source.topology))
        if not any(map(self._hosts.may_enter, bridges)):
            return first_packet(request, headers, source, to)
        if "dl_dst" not in headers and "arp" not in headers and "dl_vlan" not in headers:
            self._packet = first_packet(request, headers | {"dl_dst": BROADCAST}, source, to)
            if mac := self.neighbours.find_mac(source, *self._packet.addresses, to):
                headers = headers | {"dl_dst": mac}
        try:
            packet = first_packet(request, headers, source, to)
        except UserError:
            if self._list_resolution(source.end):
                raise _Unresolved from None
            raise
        if "tcp_dst" in packet.fields:
            packet.fields.setdefault("tcp_flags", hex(SYN if _is_new(request) else ACK))
        assumed = {"ipv6_label"} if packet.ip_version == 6 else set()
        if request.source_port == TraceRequest.model_fields["source_port"].default:
            assumed |= packet.fields.keys() & {f"{protocol}_src" for protocol in PROTOCOLS_WITH_PORTS}
        self._packet = replace(packet, assumed=frozenset(assumed - headers.keys()))
        return self._packet

    def trace(self, exchange: TraceExchange, request: TraceRequest, headers: Headers) -> TraceView:
        self._has_custom_headers = any(value and name not in _SUGGESTED for name, value in headers.items())
        try:
            view = exchange(request, headers)
        except _Unresolved:
            legs = self._list_resolution(self._source.end)
            view = TraceView(
                source=self._source.end, to=request.to or "", sentence="", delivered=False, forth=legs[-1].way
            )
            return self._conclude(view, legs, [])
        if self._packet is None:
            return view
        conditions = []
        if port := self._hosts.apps.client_port:
            # The app has sent flows for one connection, which another port would never meet.
            request = request.model_copy(update={"source_port": port})
            view = exchange(request, headers)
            conditions.append(f"{assume_port(port)}, as in the last real connection")
        legs = [*self._list_resolution(view.source), _Leg("", view.forth)]
        if view.back is not None:
            legs += [*self._list_resolution(view.to), _Leg("", view.back)]
        is_handshake = self._packet.tcp_flags == SYN and "tcp_flags" not in headers
        if view.delivered and is_handshake and self._hosts.apps.may_read_flags:
            legs += _trace_later_segments(exchange, request, headers)
        return self._conclude(view, legs, conditions)

    def _list_resolution(self, end: str) -> list[_Leg]:
        resolution = self.neighbours.by_asker.get(end)
        return [_Leg(*item) for item in resolution.ways.items()] if resolution else []

    def _conclude(self, view: TraceView, legs: list[_Leg], conditions: list[str]) -> TraceView:
        """Let the first packet that fails decide, because the later ones are never sent."""
        hints: list[str] = []
        ways = []
        for title, way in legs:
            ways.append(way)
            conditions += way.conditions
            if not title or way.verdict not in _ARRIVED:
                hints += way.hints
            if way.loop and way.verdict in _ARRIVED:
                conditions.append("the loop does not overload the bridges")
            if title and way.loop:
                hints.append(f"{title} circles in a loop through the bridges {', '.join(way.loop)}")
            if way.verdict not in _ARRIVED:
                break
        last = legs[len(ways) - 1]
        has_failed = last.way.verdict not in _ARRIVED
        obstacle = last.way if has_failed and last.title else None
        sentence = _describe_obstacle(last, view) if obstacle else view.sentence
        if has_failed:
            hints += self._explain_cached_macs()
            if SAME_BEHAVIOUR not in conditions and any(map(_may_add_flows, ways[:-1])):
                conditions.append("the earlier packets add no flow")
        is_unknown = last.way.verdict == "unknown"
        if conditions and not is_unknown:
            sentence = f"if {' and '.join(without_duplicates(conditions))}: {sentence}"
        if last.way.unobserved:
            sentence += self._suggest_command(needs_server=view.back in ways)
        update = {
            "sentence": sentence,
            "delivered": view.delivered and not has_failed and not conditions,
            "uncertain": is_unknown or bool(conditions),
            "obstacle": obstacle,
            "hints": tuple(hint for hint in without_duplicates(hints) if hint not in sentence),
            "round_trip": None if has_failed else view.round_trip,
        }
        return view.model_copy(update=update)

    def _explain_cached_macs(self) -> Iterator[str]:
        """Name each cached MAC address that is not its owner's, and the line that has answered with it."""
        for cached in self.neighbours.by_asker.values():
            asker = cached.asker
            if not cached.is_cached or (
                cached.owner and cached.mac == asker.topology.endpoint_mac(cached.owner)
            ):
                continue
            fresh = Resolution(asker, cached.own_address, cached.address, cached.owner)
            self.neighbours.ask(fresh)
            hint = f"{asker.end} has cached the MAC address {cached.mac} for {cached.address}"
            if cached.owner:
                hint += f", which is not that of {cached.owner}"
            if fresh.mac == cached.mac:
                hint += f", from the controller's answer{lines_suffix(fresh.answered_by)}"
            yield hint

    def _suggest_command(self, *, needs_server: bool) -> str:
        packet = self._packet
        if (
            packet is None
            or self._has_custom_headers
            or not packet.has_answer
            or "sctp_dst" in packet.fields
            or not self._source.is_endpoint
        ):
            return "; send one, and trace again"
        _, address = packet.addresses
        advice = "; to send one, run"
        command = f"ping -c 3 {address}"
        for protocol in ("tcp", "udp"):
            if port := packet.fields.get(f"{protocol}_dst"):
                command = f"timeout 3 bash -c 'echo >/dev/{protocol}/{address}/{port}'"
                if f"{protocol}_src" not in packet.assumed and not self._hosts.apps.client_port:
                    command = _send_from_port(packet, protocol)
                if needs_server:
                    advice = "; to send one, start a server that answers on that port, and run"
        node = split_end(self._source.end).node
        if self._source.topology.nodes[node].kind != "namespace":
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


def _is_new(request: TraceRequest) -> bool:
    return not (request.established or request.ct_state or request.connection)


def _trace_later_segments(exchange: TraceExchange, request: TraceRequest, headers: Headers) -> Iterator[_Leg]:
    established = request.model_copy(update={"established": True})
    for noun, flags in _LATER_SEGMENTS.items():
        view = exchange(established, headers | {"tcp_flags": hex(flags)})
        yield _Leg(f"after the SYN-ACK, the {noun} of {view.source}", view.forth)
        if view.back is not None:
            yield _Leg(f"after the SYN-ACK, the {noun} of {view.to}", view.back)


def _may_add_flows(way: Way) -> bool:
    actions = ",".join(",".join(hop.actions) for hop in way.hops + way.other_hops if hop.table.isdecimal())
    return way.to_controller or "learn(" in actions


def _describe_obstacle(leg: _Leg, view: TraceView) -> str:
    outcome = "may be lost" if leg.way.verdict == "unknown" else "is lost"
    sentence = f"{leg.title} {outcome}: {leg.way.sentence}"
    traced = view.back or view.forth
    if traced.verdict in (*_ARRIVED, "unknown") or traced.sentence == leg.way.sentence:
        return sentence
    return f"{sentence}; even with an answer: {view.sentence}"
