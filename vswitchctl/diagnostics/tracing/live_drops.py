"""Live packet drops, and their reasons: from the datapath's flow cache (megaflows), which is only read.

The datapath caches a flow for every kind of packet, with the headers of the first one and a counter. Those
without an output that are new, or have a growing counter, are drops; Open vSwitch traces the very flow to say
which of ours decided. So nothing is added to the pipeline, no packet is copied, and nothing is left behind
by an interrupted request.

ovs-vswitchd walks through the whole cache in its main thread, where a `netdev` bridge forwards, too: 2 us for
a flow, and 20 us for one that it prints. So a large cache is read only where a filter leaves little to print,
and all requests together get a tenth of its time.
"""

from __future__ import annotations

import itertools
import re
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime

from vswitchctl.diagnostics.flows.names import HostNames
from vswitchctl.diagnostics.flows.packet_fields import Headers
from vswitchctl.diagnostics.flows.service import FlowService
from vswitchctl.diagnostics.tracing.entry import Sender, find_sender, sender_at
from vswitchctl.diagnostics.tracing.live_filter import LiveFilter
from vswitchctl.diagnostics.tracing.packet import Packet
from vswitchctl.diagnostics.tracing.path import Appctl
from vswitchctl.diagnostics.tracing.verdict import Destination, Judge
from vswitchctl.diagnostics.tracing.walk import Walk
from vswitchctl.errors import NotFound, UserError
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
from vswitchctl.pipeline.tables import FLOOD, NAT_FRAGMENTS
from vswitchctl.pipeline.trace_text import Traced, flow_text, headers, parse_trace, vlan_of
from vswitchctl.reconcile.handle import LoopHandle

INTERVAL = 1.0
"""Minimum seconds between two dumps of the cache."""

MAX_TIME_SHARE = 0.1
"""Maximum share of ovs-vswitchd's time for dumps."""

MAX_FLOWS = 20_000
"""Maximum size of a cache that is dumped whole: 0.4 s of ovs-vswitchd, and 10 MB of text."""

MAX_TRACES = 50
"""Maximum number at a time: the busiest kinds of packets are shown, the rest is counted."""

_COPY = re.compile(rf"load:(0x[0-9a-f]+|\d+)->{OUT_PORT.field.name}\[\]")
"""In a flow of table flood: the port that a copy is for."""

_NOISE = frozenset({"nw_tos", "nw_ecn", "nw_frag", "ipv6_label"})


class LiveService:
    """Thread-safe; concurrent callers take turns."""

    def __init__(self, flows: FlowService, loop: LoopHandle, appctl: Appctl) -> None:
        self._flows = flows
        self._loop = loop
        self._appctl = appctl
        self._turn = threading.Lock()
        self._rested = 0.0

    def live(self, query: LiveQuery) -> Iterator[tuple[DroppedPacket, ...]]:
        """What was dropped since the last look, at each look; empty where nothing was.

        Raises NotFound, UserError and Unreachable at once; later UserError where the cache grows too large.
        """
        names = self._flows.names()
        selection = LiveFilter(names, query)
        look = PreviousDump(self._ports())
        self._read(names, selection, look)
        return self._looks(query, selection, look)

    def _looks(
        self, query: LiveQuery, selection: LiveFilter, look: PreviousDump
    ) -> Iterator[tuple[DroppedPacket, ...]]:
        end = time.monotonic() + query.timeout
        remaining = query.count
        while (remaining is None or remaining > 0) and (seconds_left := end - time.monotonic()) > 0:
            # Polled: the datapath does not notify of changed counters.
            threading.Event().wait(min(INTERVAL, seconds_left))
            names = self._flows.names()
            drops = self._dropped(names, selection, look, self._read(names, selection, look))[:remaining]
            yield tuple(drops)
            remaining = None if remaining is None else remaining - len(drops)

    def _ports(self) -> Ports:
        return parse_ports(self._appctl("dpif/show"))

    def _read(self, names: HostNames, selection: LiveFilter, look: PreviousDump) -> list[Growth]:
        """What was dropped since the last time."""
        flows = []
        for kind in sorted({spec.datapath_type for spec in names.bridges.values()}):
            with self._turn:
                threading.Event().wait(max(0.0, self._rested - time.monotonic()))
                began = time.monotonic()
                try:
                    flows += look.new(kind, self._dump(kind, selection, look), began)
                finally:
                    ended = time.monotonic()
                    self._rested = ended + (ended - began) * (1 / MAX_TIME_SHARE - 1)
        return sorted(flows, key=lambda one: -one.packets)

    def _dump(self, kind: str, selection: LiveFilter, look: PreviousDump) -> Iterator[Megaflow]:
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
        text = selection.text(kind, look.ports, large=large)
        options = ("-m", "--no-names", f"{kind}@ovs-{kind}", *([f"filter={text}"] if text else ()))
        dump = self._appctl("dpctl/dump-flows", *options)
        return (flow for flow in parse_flows(dump.split("\n")) if flow.drops)

    def _dropped(
        self, names: HostNames, selection: LiveFilter, look: PreviousDump, grown: list[Growth]
    ) -> list[DroppedPacket]:
        judge = Judge(names, self._loop.snapshot().last_pass.desired.cookies)
        shown: list[DroppedPacket] = []
        left_out = traces = 0
        for growth in grown:
            if traces >= MAX_TRACES:
                left_out += 1
                continue
            sender = look.place(names, growth, self._ports)
            if sender is not None:
                traces += 1
                view = self._judged(names, judge, selection, growth, sender)
                shown += [view] if view is not None else []
        return [view.model_copy(update={"left_out": left_out}) for view in shown[:1]] + shown[1:]

    def _judged(
        self, names: HostNames, judge: Judge, selection: LiveFilter, growth: Growth, sender: Sender
    ) -> DroppedPacket | None:
        """None where it is foreign, filtered out, for no other port, or forwarded: flows may have changed."""
        traced = self._traced(growth)
        if traced is None or traced.outputs or traced.forks or is_for_no_other(traced, sender.port):
            return None
        if traced.steps and traced.steps[-1].table == NAT_FRAGMENTS.id:
            return None  # This table drops only the spare copy of a fragment.
        fields = headers_of_drop(growth, traced)
        if tag := vlan_of(traced.flow):
            fields["dl_vlan"] = tag
        if not selection.fits(fields, sender):
            return None
        walk = _walk(names, traced, growth, sender)
        last = walk.ends[0]
        decision = judge.judge(walk, Packet(fields), sender, "", Destination(frozenset(), anything=True))
        hop = judge.hop(walk.steps[last if decision.decided is None else decision.decided])
        return DroppedPacket(
            time=datetime.now(UTC), packet=flow_text(fields), entered=sender.end,
            topology=sender.topology.name, tenant=sender.tenant, bridge=hop.bridge, table=hop.table,
            verdict=decision.verdict, sentence=decision.sentence, entity=hop.entity, rule=hop.rule,
            source=hop.source, packets=growth.total,
            packets_per_second=round(growth.packets / growth.seconds, 2),
        )  # fmt: skip

    def _traced(self, growth: Growth) -> Traced | None:
        try:
            traced = parse_trace(self._appctl("ofproto/trace", growth.kind, growth.flow.key))
        except (UserError, ValueError):
            return None  # its flow went meanwhile, and what it resumed from with it
        return traced if traced.steps else None


def is_for_no_other(traced: Traced, port: int) -> bool:
    """Whether a broadcast or multicast frame has come by the only port that its network has on the bridge."""
    target = headers(traced.flow).get("dl_dst", "")
    floods = [step.actions for step in traced.steps if step.table == FLOOD.id and step.priority]
    copies = {int(copy, 0) for actions in floods for copy in _COPY.findall(",".join(actions))}
    return bool(floods) and bool(int(target[:2] or "0", 16) & 1) and copies <= {port}


def headers_of_drop(growth: Growth, traced: Traced) -> Headers:
    """Headers of dropped packets, with a mask where the datapath knows only a part."""
    fields = {name: text for name, text in headers(traced.flow).items() if name not in _NOISE}
    if growth.kind == "netdev":  # it keeps the first packet's
        return fields
    skipped, masks = wildcarded(growth.flow.key), partly_masked(growth.flow.key)
    return {
        name: f"{text}/{masks[name]}" if name in masks else text
        for name, text in fields.items()
        if name not in skipped and masks.get(name) != ""
    }


def _walk(names: HostNames, traced: Traced, growth: Growth, sender: Sender) -> Walk:
    """The path. Steps resumed after conntrack bear the ingress bridge's name: they are where the zone is."""
    zone = _zone(traced.final) or growth.flow.zone
    steps, entered = list(traced.steps), traced.steps[0].bridge
    guarded = names.guarded(sender.bridge, zone) if growth.flow.resumed else None
    if guarded is not None:
        end = guarded[0].entity.partition("/")[2]
        with suppress(NotFound, UserError):  # one that was unplugged meanwhile
            bridge = find_sender(names, f"{sender.topology.name}/{end}").bridge
            resumed = len(list(itertools.takewhile(lambda step: step.bridge == entered, steps)))
            steps[:resumed] = [step._replace(bridge=bridge) for step in steps[:resumed]]
    last = len(steps) - 1
    mirror_ports = {last: traced.mirror_port} if traced.mirror_port else {}
    return Walk(steps, list(range(-1, last)), ends=[last], zone=zone, mirror_ports=mirror_ports)


def _zone(flow: str) -> int:
    """The last conntrack zone of a packet, by its register; 0 for none."""
    zone = re.search(rf"(?:^|,){ZONE.field.name}=(0x[0-9a-f]+)", flow)
    return (int(zone[1], 16) & ZONE.mask) >> ZONE.offset if zone else 0


@dataclass(frozen=True, slots=True)
class Growth:
    """A cached flow that dropped packets. packets: in `seconds`. total: since the first look."""

    kind: str
    flow: Megaflow
    packets: int
    seconds: float
    total: int


@dataclass
class PreviousDump:
    """The previous dump. counts: (counter, total) by datapath and flow. ports: see `parse_ports`."""

    ports: Ports
    counts: dict[str, dict[str, tuple[int, int]]] = field(default_factory=dict)
    at: dict[str, float] = field(default_factory=dict)

    def new(self, kind: str, flows: Iterator[Megaflow], now: float) -> list[Growth]:
        """Flows with new packets since the previous dump; none at the first one."""
        previous, seconds = self.counts.get(kind), now - self.at.get(kind, now)
        counts: dict[str, tuple[int, int]] = {}
        grown_flows = []
        for flow in flows:
            counter, total = (previous or {}).get(flow.ufid, (-1, 0))
            # The packet that made the flow is in no counter; one that counts less than before is made anew.
            grown = flow.packets - counter if flow.packets >= counter else flow.packets + 1
            if previous is None:
                grown = 0
            counts[flow.ufid] = flow.packets, total + grown
            if grown:
                grown_flows.append(Growth(kind, flow, grown, max(seconds, INTERVAL), total + grown))
        self.counts[kind], self.at[kind] = counts, now
        return grown_flows

    def place(self, names: HostNames, growth: Growth, ports: Callable[[], Ports]) -> Sender | None:
        """Where its packets come in; None where that is no port of ours. ports: reads them again."""
        key = growth.kind, growth.flow.port
        if key not in self.ports:
            self.ports = ports()
        bridge, device, number = self.ports.get(key, ("", "", 0))
        is_current = names.ofports.get(PortKey(bridge, device)) == number
        return sender_at(names, bridge, number) if is_current else None
