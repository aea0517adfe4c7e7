"""Report which packets are being dropped, and why, by polling the datapath's megaflow cache.

This module looks for megaflows that have no output action and have recently matched packets. It runs
`ofproto/trace` on each of them to explain the drop. The switch is never modified, so an interrupted request
needs no cleanup.

Dumping the cache blocks the main thread of ovs-vswitchd, which delays forwarding on `netdev` bridges. A dump
takes 20 microseconds per flow, or 2 microseconds if a filter excludes the flow. To limit the delay, large
caches are always filtered, and dumps use at most 10% of the thread's time.

The counters of OpenFlow flows would not show which packets were dropped. Copying them to the controller would
need a change to the pipeline, which would remain if the command were killed.

The daemon merges the streams of at most 32 other hosts, and prefers the hosts of the source and the
destination. Above 20,000 entries in the cache, a live trace must select one port, a source address and a
destination address.
"""

import re
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import NamedTuple

from vswitchctl.diagnostics.flows.names import HostNames
from vswitchctl.diagnostics.flows.packet_fields import Headers
from vswitchctl.diagnostics.flows.service import FlowService
from vswitchctl.diagnostics.tracing.decision import ANY_RECEIVER
from vswitchctl.diagnostics.tracing.entry import Sender, find_sender, sender_at
from vswitchctl.diagnostics.tracing.live_filter import LiveFilter
from vswitchctl.diagnostics.tracing.packet import Packet
from vswitchctl.diagnostics.tracing.path import Appctl
from vswitchctl.diagnostics.tracing.verdict import Judge
from vswitchctl.diagnostics.tracing.walk import Walk
from vswitchctl.errors import NotFound, UserError
from vswitchctl.model.entity_id import Section, split_entity
from vswitchctl.model.state.resources import PortKey
from vswitchctl.model.views.trace import DroppedPacket, LiveQuery
from vswitchctl.pipeline.datapath_text import (
    Megaflow,
    Ports,
    parse_flows,
    parse_ports,
    parse_sizes,
    partly_masked,
    wildcarded,
)
from vswitchctl.pipeline.registers import OUT_PORT, ZONE
from vswitchctl.pipeline.tables import FLOOD, GATEWAY, NAT_FRAGMENTS, PORT_SECURITY, SOURCE_ADDRESS
from vswitchctl.pipeline.trace_text import Traced, flow_text, headers, parse_trace, vlan_of
from vswitchctl.reconcile.first_pass import wait_for_first_pass
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.runtime.differences import without_keys

POLL_INTERVAL = 1.0
"""A live trace waits this many seconds between two dumps of the datapath's flow cache."""

MAX_TIME_SHARE = 0.1
"""Dumps of the flow cache may use at most this fraction of the time of ovs-vswitchd."""

MAX_FLOWS = 20_000
"""If the datapath has more than this many flows, a live trace must filter by ingress port and IP address.

An unfiltered dump of this size occupies ovs-vswitchd for 0.4 s and produces 10 MB of text.
"""

MAX_TRACES = 50
"""After each dump of the datapath, at most this many flows are traced to explain their drops.

The flows with the most drops are traced first. The remaining flows are only counted.
"""

_FLOOD_PORT = re.compile(rf"load:(0x[0-9a-f]+|\d+)->{OUT_PORT.field.name}\[\]")
"""This pattern extracts the output ports from the actions of a flow that floods a packet."""

_IPV6_TUPLE_PORTS = re.compile(r"(ct_tuple6\([^)]*)src_port=([^,]*),dst_port=")
"""Open vSwitch 3.1 dumps these two fields with names that its own `ofproto/trace` refuses."""

_CONNECTION_PORT = re.compile(r"ct_tuple[46]\([^)]*(?:tp_dst|dst_port)=(\d+)\)")
"""The destination port of a megaflow's connection, if it has no mask."""

_CONNECTION_PROTOCOL = re.compile(r"ct_tuple[46]\([^)]*proto=\d+[,)]")

_WITHOUT_PROTOCOL = {
    **dict.fromkeys(("tcp", "udp", "sctp", "icmp"), "ip"),
    **dict.fromkeys(("tcp6", "udp6", "sctp6", "icmp6"), "ipv6"),
}
"""The keyword of ovs-fields(7) that says the same about a packet, except for its IP protocol."""

_ARP_REPLY = "2"
_NEIGHBOUR_ADVERTISEMENT = "136"
"""The opcode of RFC 826 and the ICMPv6 type of RFC 4861, as a trace prints them."""

_HIDDEN_FIELDS = frozenset({"nw_tos", "nw_ecn", "nw_frag", "ipv6_label", "tcp_flags"})
"""The headers that are not reported. Open vSwitch prints TCP flags as names, which a filter cannot parse."""


class LiveService:
    """The service that reports dropped packets. It is thread-safe, and runs one dump at a time."""

    def __init__(self, flows: FlowService, loop: LoopHandle, appctl: Appctl) -> None:
        self._flows = flows
        self._loop = loop
        self._appctl = appctl
        self._dump_lock = threading.Lock()
        self._next_dump_time = 0.0

    def live(self, query: LiveQuery) -> Iterator[tuple[DroppedPacket, ...]]:
        """Return an iterator that polls the datapath and yields the new drops after each poll.

        A poll without drops yields an empty tuple. This call raises NotFound or UserError for an invalid
        query, and Unreachable if the switch does not reply. The iterator raises UserError if the flow cache
        grows too large.
        """
        wait_for_first_pass(self._loop)
        names = self._flows.names()
        selection = LiveFilter(names, query)
        previous_dump = PreviousDump(self._ports())
        self._read(names, selection, previous_dump)  # Record the initial counters.
        return self._poll(query, selection, previous_dump)

    def recent(self) -> tuple[list[DroppedPacket], int]:
        """Return the drops that are in the flow cache now, and the number of flows that were not traced.

        An idle flow stays in the cache for up to 10 seconds (`max-idle` in ovs-vswitchd.conf.db(5)).
        """
        names = self._flows.names()
        selection = LiveFilter(names, LiveQuery())
        # Compared with an empty dump, all packets in the cache count as new.
        empty_dump = PreviousDump(self._ports())
        for spec in names.bridges.values():
            empty_dump.counts[spec.datapath_type] = {}
        dropping_flows = self._read(names, selection, empty_dump)
        return self._explain_drops(names, selection, empty_dump, dropping_flows)

    def _poll(
        self, query: LiveQuery, selection: LiveFilter, previous_dump: PreviousDump
    ) -> Iterator[tuple[DroppedPacket, ...]]:
        end = time.monotonic() + query.timeout
        remaining = query.count
        seconds_left = end - time.monotonic()
        while seconds_left > 0 and (remaining is None or remaining > 0):
            # Polling is necessary, because the datapath does not announce counter changes.
            threading.Event().wait(min(POLL_INTERVAL, seconds_left))
            names = self._flows.names()
            dropping_flows = self._read(names, selection, previous_dump)
            drops, left_out = self._explain_drops(names, selection, previous_dump, dropping_flows)
            drops = drops[:remaining]
            if drops:
                # The first drop of a poll carries the number of flows that were not traced.
                drops[0] = drops[0].model_copy(update={"left_out": left_out})
            yield tuple(drops)
            if remaining is not None:
                remaining -= len(drops)
            seconds_left = end - time.monotonic()

    def _ports(self) -> Ports:
        return parse_ports(self._appctl("dpif/show"))

    def _read(
        self, names: HostNames, selection: LiveFilter, previous_dump: PreviousDump
    ) -> list[DroppingFlow]:
        """Return the datapath flows that have dropped packets since the previous dump, busiest first."""
        flows = []
        for kind in sorted({spec.datapath_type for spec in names.bridges.values()}):
            with self._dump_lock:
                threading.Event().wait(max(0.0, self._next_dump_time - time.monotonic()))
                began = time.monotonic()
                try:
                    flows += previous_dump.new(kind, self._dump(kind, selection, previous_dump), began)
                finally:
                    ended = time.monotonic()
                    # Pause for so long that the dump has taken only MAX_TIME_SHARE of the time.
                    self._next_dump_time = ended + (ended - began) * (1 / MAX_TIME_SHARE - 1)
        return sorted(flows, key=lambda dropping: dropping.packets, reverse=True)

    def _dump(self, kind: str, selection: LiveFilter, previous_dump: PreviousDump) -> Iterator[Megaflow]:
        size = parse_sizes(self._appctl("upcall/show")).get(kind, 0)
        large = size > MAX_FLOWS
        if large and not selection.narrow:
            raise UserError(
                (
                    f"the '{kind}' datapath has {size} cached flows, but a live trace can read at most "
                    f"{MAX_FLOWS} flows at once"
                ),
                (
                    "trace fewer packets: specify the sending endpoint as the argument FROM, and add the "
                    "filters ip_src and ip_dst to --packet"
                ),
            )
        if not size:
            return iter(())
        text = selection.text(kind, previous_dump.ports, large=large)
        options = ["-m", "--no-names", f"{kind}@ovs-{kind}"]
        if text:
            options.append(f"filter={text}")
        dump = self._appctl("dpctl/dump-flows", *options)
        return (flow for flow in parse_flows(dump.split("\n")) if flow.drops)

    def _explain_drops(
        self,
        names: HostNames,
        selection: LiveFilter,
        previous_dump: PreviousDump,
        dropping_flows: list[DroppingFlow],
    ) -> tuple[list[DroppedPacket], int]:
        """Return the explained drops, and the number of flows that MAX_TRACES has left out."""
        judge = Judge(names, self._loop.snapshot().last_pass.desired.cookies)
        shown: list[DroppedPacket] = []
        left_out = 0
        traces = 0
        for dropping in dropping_flows:
            if traces >= MAX_TRACES:
                left_out += 1
                continue
            sender = previous_dump.place(names, dropping, self._ports)
            if sender is not None:
                traces += 1
                view = self._explain_drop(names, judge, selection, dropping, sender)
                if view is not None:
                    shown.append(view)
        return shown, left_out

    def _explain_drop(
        self, names: HostNames, judge: Judge, selection: LiveFilter, dropping: DroppingFlow, sender: Sender
    ) -> DroppedPacket | None:
        """Explain why a datapath flow drops packets.

        Return None in these cases:
        - The flow cannot be traced.
        - The packets do not match the query.
        - The packets are flooded, but there is no port to receive them.
        - The packets are replies to the probes of vswitchctl.
        - The OpenFlow tables have changed and now forward the packets.
        """
        traced = self._trace_flow(dropping)
        if (
            traced is None
            or traced.outputs
            or traced.forks
            or is_flood_without_receivers(traced, sender.port)
            or is_reply_to_probe(traced)
        ):
            return None
        if traced.steps and traced.steps[-1].table == NAT_FRAGMENTS.id:
            # Ignore drops in the `nat_fragments` table, which only discards duplicate IP fragments.
            return None
        fields = headers_of_drop(dropping, traced)
        shared = shared_headers(dropping.flow, traced)
        if tag := vlan_of(traced.flow):
            fields["dl_vlan"] = shared["dl_vlan"] = tag
        if not selection.fits(shared, sender):
            return None
        walk = _build_walk(names, traced, dropping, sender)
        last = walk.ends[0]
        decision = judge.judge(walk, Packet(fields), sender, to="", goal=ANY_RECEIVER)
        deciding_step = last if decision.decided is None else decision.decided
        hop = judge.hop(walk.steps[deciding_step])
        interface = "" if decision.verdict == "dropped" else _interface_of_zone(names, hop.bridge, walk.zone)
        return DroppedPacket(
            time=datetime.now(UTC),
            packet=flow_text(fields),
            shared=flow_text(shared),
            entered=sender.end,
            topology=sender.topology.name,
            tenant=sender.tenant,
            bridge=hop.bridge,
            table=hop.table,
            verdict=decision.verdict,
            sentence=decision.sentence,
            brief=decision.brief,
            unmatched=decision.unmatched,
            entity=hop.entity,
            rule=hop.rule,
            source=hop.source,
            packets=dropping.total,
            interface=interface,
            packets_per_second=round(dropping.packets / dropping.seconds, 2),
        )

    def _trace_flow(self, dropping: DroppingFlow) -> Traced | None:
        key = _IPV6_TUPLE_PORTS.sub(r"\1tp_src=\2,tp_dst=", dropping.flow.key)
        try:
            traced = parse_trace(self._appctl("ofproto/trace", dropping.kind, key))
        except UserError, ValueError:
            # The datapath flow may have expired since the dump, in which case it cannot be traced.
            return None
        return traced if traced.steps else None


def _interface_of_zone(names: HostNames, bridge: str, zone: int) -> str:
    """Return the name of the interface that uses a conntrack zone, or '' if there is none."""
    guarded = names.guarded(bridge, zone)
    if not guarded:
        return ""
    owner, _ = guarded
    return Section.INTERFACES.name_of(owner.entity)


def is_flood_without_receivers(traced: Traced, port: int) -> bool:
    """Check whether a broadcast or multicast frame was dropped because it had no receivers."""
    floods = [step.actions for step in traced.steps if step.table == FLOOD.id and step.priority]
    if not floods:
        return False
    output_ports: set[int] = set()
    for actions in floods:
        output_ports.update(int(number, 0) for number in _FLOOD_PORT.findall(",".join(actions)))
    return Packet(headers(traced.flow)).is_for_group and output_ports <= {port}


def is_reply_to_probe(traced: Traced) -> bool:
    """Check whether a frame is an ARP or ND reply that has served its purpose when the switch discards it.

    A gateway learns from the replies of its next hops. A VM addresses the reply to a health check to itself.
    """
    fields = headers(traced.flow)
    table = traced.steps[-1].table
    is_reply = fields.get("arp_op") == _ARP_REPLY or fields.get("icmpv6_type") == _NEIGHBOUR_ADVERTISEMENT
    if not is_reply or table in (PORT_SECURITY.id, SOURCE_ADDRESS.id):
        return False
    return table == GATEWAY.id or fields.get("dl_src") == fields.get("dl_dst")


def headers_of_drop(dropping: DroppingFlow, traced: Traced) -> Headers:
    """Return the headers of a datapath flow's first packet, which only the userspace datapath keeps whole."""
    if dropping.kind == "netdev":
        return without_keys(headers(traced.flow), _HIDDEN_FIELDS)
    return shared_headers(dropping.flow, traced)


def shared_headers(flow: Megaflow, traced: Traced) -> Headers:
    """Return the headers that all packets of a datapath flow have in common.

    If only some bits of a header are known, the header has the form VALUE/MASK.
    """
    fields = without_keys(headers(traced.flow), _HIDDEN_FIELDS)
    skipped = wildcarded(flow.key)
    masks = partly_masked(flow.key)
    non_contiguous = {name for name, mask in masks.items() if mask == ""}
    known = {
        name: f"{text}/{masks[name]}" if name in masks else text
        for name, text in fields.items()
        if name not in skipped and name not in non_contiguous
    }
    # The ACLs match the protocol and the port of the connection. Its first packet has the same values,
    # unless NAT has changed the port.
    is_new = "ct_state=new|trk," in traced.flow
    if "nw_proto" in skipped and not (is_new and _CONNECTION_PROTOCOL.search(flow.key)):
        return {_WITHOUT_PROTOCOL.get(name, name): text for name, text in known.items()}
    if is_new and (port := _CONNECTION_PORT.search(flow.key)):
        known |= {name: port[1] for name in ("tcp_dst", "udp_dst", "sctp_dst") if name in fields}
    return known


def _build_walk(names: HostNames, traced: Traced, dropping: DroppingFlow, sender: Sender) -> Walk:
    """Build the path of a dropped packet from the output of `ofproto/trace`.

    The output always starts at the ingress bridge. That bridge name is wrong if the packet returned from
    conntrack on another bridge. This function uses the packet's conntrack zone to correct the name.
    """
    zone = _parse_zone(traced.final) or dropping.flow.zone
    steps = list(traced.steps)
    zone_bridge = _bridge_of_zone(names, sender, zone) if dropping.flow.resumed else None
    if zone_bridge is not None:
        ingress_bridge = traced.steps[0].bridge
        for number, step in enumerate(traced.steps):
            if step.bridge != ingress_bridge:
                break
            steps[number] = step._replace(bridge=zone_bridge)
    last = len(steps) - 1
    mirror_ports = {last: traced.mirror_port} if traced.mirror_port else {}
    # The path has no branches, so the parent of each step is the step before it.
    parents = list(range(-1, last))
    return Walk(steps, parents, ends=[last], zone=zone, mirror_ports=mirror_ports)


def _bridge_of_zone(names: HostNames, sender: Sender, zone: int) -> str | None:
    """Return the bridge of the endpoint that uses a conntrack zone, or None if no connected endpoint does."""
    guarded = names.guarded(sender.bridge, zone)
    if guarded is None:
        return None
    owner, _ = guarded
    end = split_entity(owner.entity).name
    try:
        return find_sender(names, f"{sender.topology.name}/{end}").bridge
    except NotFound, UserError:
        return None


def _parse_zone(flow: str) -> int:
    """Return the conntrack zone that is stored in a traced packet's registers, or 0 if there is none."""
    zone = re.search(rf"(?:^|,){ZONE.field.name}=(0x[0-9a-f]+)", flow)
    return (int(zone[1], 16) & ZONE.mask) >> ZONE.offset if zone else 0


@dataclass(frozen=True, slots=True)
class DroppingFlow:
    """A datapath flow that has dropped packets since the previous poll.

    `packets` counts the new drops, and `seconds` is the length of the poll interval. `total` counts the drops
    since the live trace started. `kind` is the datapath type, such as 'netdev'.
    """

    kind: str
    flow: Megaflow
    packets: int
    seconds: float
    total: int


class _FlowCounts(NamedTuple):
    """The last value of a flow's packet counter, and the flow's drops since monitoring began."""

    counter: int
    total: int


@dataclass
class PreviousDump:
    """The packet counters from the last dump of the datapath flows, saved to detect new drops.

    `counts` is keyed by datapath type and flow ID, and `at` holds the time of each datapath's last dump.
    """

    ports: Ports
    counts: dict[str, dict[str, _FlowCounts]] = field(default_factory=dict)
    at: dict[str, float] = field(default_factory=dict)

    def new(self, kind: str, flows: Iterator[Megaflow], now: float) -> list[DroppingFlow]:
        """Record a dump, and return the flows that have counted new packets since the previous dump.

        The result is empty for the first dump.
        """
        previous = self.counts.get(kind)
        seconds = now - self.at.get(kind, now)
        counts: dict[str, _FlowCounts] = {}
        grown_flows = []
        for flow in flows:
            if previous is None:
                counts[flow.ufid] = _FlowCounts(flow.packets, total=0)
                continue
            old = previous.get(flow.ufid)
            # A flow whose counter has decreased was recreated, and so is new.
            if old is None or flow.packets < old.counter:
                new_packets = flow.packets + 1  # The counter does not include a flow's first packet.
            else:
                new_packets = flow.packets - old.counter
            total = new_packets if old is None else old.total + new_packets
            counts[flow.ufid] = _FlowCounts(flow.packets, total)
            if new_packets:
                grown_flows.append(
                    DroppingFlow(
                        kind, flow, packets=new_packets, seconds=max(seconds, POLL_INTERVAL), total=total
                    )
                )
        self.counts[kind] = counts
        self.at[kind] = now
        return grown_flows

    def place(self, names: HostNames, dropping: DroppingFlow, ports: Callable[[], Ports]) -> Sender | None:
        """Return the source of a datapath flow's packets, such as a VM interface or an uplink.

        The source is identified by the flow's ingress port. Return None if vswitchctl does not manage that
        port.
        """
        key = dropping.kind, dropping.flow.port
        if key not in self.ports:
            self.ports = ports()
        if key not in self.ports:
            return None
        bridge, device, number = self.ports[key]
        is_current = names.ofports.get(PortKey(bridge, device)) == number
        return sender_at(names, bridge, number) if is_current else None
