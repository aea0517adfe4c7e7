"""Describe the path of one traced packet, with its flows, stages and equal paths."""

from collections.abc import Iterator, Sequence
from functools import cached_property
from itertools import groupby
from typing import Any

from vswitchctl.diagnostics.tracing.controlled.report import (
    controlled_hop,
    describe_copies,
    list_copy_remarks,
)
from vswitchctl.diagnostics.tracing.controlled.walker import find_loop
from vswitchctl.diagnostics.tracing.emulation import predict_on_linux_bridges, predict_way
from vswitchctl.diagnostics.tracing.equal_paths import chosen_port, count_equal_paths
from vswitchctl.diagnostics.tracing.first_hop import UNDECLARED_HOST_MAC, describe_absent_holder
from vswitchctl.diagnostics.tracing.hosts import Hosts
from vswitchctl.diagnostics.tracing.legs import Leg
from vswitchctl.diagnostics.tracing.losses import Losses, fault_view
from vswitchctl.diagnostics.tracing.missing_helper import describe_missing_helper
from vswitchctl.diagnostics.tracing.packet import address_of
from vswitchctl.diagnostics.tracing.stages.context import Context
from vswitchctl.diagnostics.tracing.stages.hops import with_hops
from vswitchctl.diagnostics.tracing.stages.packet_words import describe_packet
from vswitchctl.diagnostics.tracing.stages.summary import build_stages
from vswitchctl.diagnostics.tracing.verdict import Judge
from vswitchctl.diagnostics.tracing.walk import Egress, Walk
from vswitchctl.model.document.links import link_name
from vswitchctl.model.views.trace import EqualPath, Hop, Stage, TracedPath
from vswitchctl.pipeline.trace_text import flow_text
from vswitchctl.runtime.differences import without_keys
from vswitchctl.runtime.grouping import without_duplicates


class Report:
    """The description of a leg. Its sentence consists of the `claim` and the `remarks`."""

    def __init__(self, hosts: Hosts, leg: Leg) -> None:
        self._hosts = hosts
        self._judge = Judge(hosts.names, hosts.owners)
        self.leg = leg

    @property
    def claim(self) -> str:
        leg = self.leg
        sentence = (leg.objection or leg.switching).sentence
        if leg.named_sender is None:
            return sentence
        _, address = leg.sent.packet.addresses
        ends = f"{leg.sent.sender.end} instead of {leg.named_sender.end}"
        return f"the route to {address} leads through {ends}; {sentence}"

    @cached_property
    def remarks(self) -> list[str]:
        leg = self.leg
        remarks = [] if leg.objection else list(leg.switching.remarks)
        if leg.walk.controlled:
            remarks += list_copy_remarks(self._hosts, leg, self._shown_steps)
        failed = [path for path in leg.paths if path.verdict != "delivered"]
        if 0 < len(failed) < len(leg.paths):
            more = f", and possibly on {self._untraced} more that were not traced" if self._untraced else ""
            remarks.append(
                f"this affects the connections on {len(failed)} of {len(leg.paths)} equal paths{more}"
            )
        if absent := describe_absent_holder(leg.sent.sender, address_of(leg.sent.to)):
            remarks += [] if leg.sent.title else [absent]
        elif self._is_for_undeclared:
            remarks.append(f"the topology does not declare address {leg.sent.to}")
        return remarks

    @cached_property
    def way(self) -> TracedPath:
        leg = self.leg
        packet = leg.sent.packet
        fields = self._describe_switching() if leg.walk.steps else self._describe_without_flows()
        fields.setdefault("conditions", leg.conditions)
        return TracedPath(
            packet=flow_text(packet.fields if packet.has_route else without_keys(packet.fields, ["dl_dst"])),
            sender=leg.sent.sender.end if leg.named_sender else None,
            verdict=leg.verdict,
            sentence="; ".join([self.claim, *self.remarks]),
            **fields,
        )

    def _describe_without_flows(self) -> dict[str, Any]:
        """Describe a packet that stays in a Linux bridge, or that never enters a switch."""
        leg = self.leg
        source = leg.sent.sender
        if not leg.arrives:
            text = leg.switching.reason or leg.switching.sentence
            stage = Stage(kind="source", text=text, stops=leg.verdict == "dropped", bridge=source.bridge)
            return {"bridge": source.bridge, "hops": (), "stages": (stage,)}
        delivery = f"Linux bridge {source.via} delivers the packet to {leg.sent.to} without Open vSwitch"
        stages = (
            Stage(
                kind="source",
                text=f"{source.end} sends {describe_packet(leg.sent.packet)}",
                bridge=source.via,
            ),
            Stage(kind="destination", text=delivery, bridge=source.via),
        )
        prediction = predict_on_linux_bridges(source, leg.sent.to)
        return {"bridge": source.via, "hops": (), "stages": stages, "prediction": prediction}

    def _describe_switching(self) -> dict[str, Any]:
        hosts, leg = self._hosts, self.leg
        sent, walk, decision = leg.sent, leg.walk, leg.switching
        shown = self._shown_steps
        remote_bridges = set(hosts.names.tunnels.values())
        ends = [end for end in self._arrived if end not in remote_bridges]
        context = Context(hosts, self._judge, sent.sender, sent.packet, walk, decision)
        stages = list(build_stages(context, sent.to, sent.goal, ends))
        if leg.objection is not None:
            update = {"text": leg.objection.sentence, "stops": leg.verdict != "unknown"}
            stages[-1] = stages[-1].model_copy(update=update)
        is_decided_by_flow = decision.decided in shown and leg.objection is None
        ignoring = {stop.receiver for stop in walk.stops if stop.receiver}
        fields = {
            "bridge": sent.sender.bridge,
            "hops": tuple(map(self._describe_hop, shown)),
            "decided": shown.index(decision.decided or 0) if is_decided_by_flow else None,
            "reached": tuple(sorted(ignoring.union(ends))),
            "states": tuple(
                f"zone {lookup.zone}: {lookup.state}" + (" (existing connection)" if lookup.known else "")
                for lookup in walk.asked
            ),
            "fault": None if decision.loss is None else fault_view(decision.loss.fault),
            "unresolved": (sent.to,) if self._is_for_undeclared else without_duplicates(walk.unresolved),
            "stages": with_hops(stages, walk, shown),
            "paths": tuple(map(self._describe_equal_path, leg.paths)),
            "untraced_paths": self._untraced,
            "prediction": predict_way(hosts.names, sent.sender, sent.to, self._list_deliveries()),
        }
        if leg.verdict == "delivered" and sent.answers is None:
            fields |= describe_missing_helper(hosts, sent.packet, walk)
        return fields | describe_copies(hosts, leg, shown) if walk.controlled else fields

    def _describe_hop(self, number: int) -> Hop:
        walk = self.leg.walk
        if number in walk.controlled:
            return controlled_hop(self._hosts, walk.controlled[number])
        return self._judge.hop(walk.steps[number])

    def _describe_equal_path(self, path: Leg) -> EqualPath:
        walk = path.walk
        links = self._hosts.names.parallel_links
        ports = (chosen_port(walk, number) for number in walk.choices if number not in walk.controlled)
        bridges = (walk.steps[number].bridge for number in Report(self._hosts, path)._shown_steps)
        return EqualPath(
            bridges=tuple(bridge for bridge, _ in groupby(bridges)),
            verdict=path.verdict,
            links=tuple(link_name(links[port]) for port in ports if port in links),
        )

    def _list_deliveries(self) -> Iterator[tuple[Walk, Egress]]:
        """Yield each path with its port towards the receiver, unless one of them loses the packet."""
        paths = self.leg.paths or (self.leg,)
        if all(path.switching.verdict == "delivered" and not find_loop(path.walk) for path in paths):
            for path in paths:
                yield from ((path.walk, path.walk.exits[end][0]) for end in path.switching.receivers)

    @property
    def _is_for_undeclared(self) -> bool:
        sent = self.leg.sent
        is_request = sent.answers is None and self.leg.verdict == "delivered"
        return is_request and sent.packet.fields.get("dl_dst") == UNDECLARED_HOST_MAC

    @property
    def _untraced(self) -> int:
        walks = [path.walk for path in self.leg.paths]
        return count_equal_paths(walks) - len(walks) if walks else 0

    @cached_property
    def _arrived(self) -> list[str]:
        """Return the receivers of the copies that no fault stops."""
        walk, packet = self.leg.walk, self.leg.sent.packet
        sender = self.leg.sent.sender
        losses = Losses(self._hosts, sender, walk, packet.size, packet.ip_version, packet.dhcp_client)
        return sorted(end for end in walk.reached if losses.before_end(end) is None)

    @cached_property
    def _shown_steps(self) -> list[int]:
        """Return the steps to the first wanted receiver, or else the branch on which the packet is lost."""
        walk, decision = self.leg.walk, self.leg.switching
        if decision.loss is not None:
            return walk.way_to(decision.loss.step)
        for end in self._arrived:
            if end in self.leg.sent.goal.wanted:
                return walk.way_to(walk.reached[end])
        if walk.controlled:
            first_arrival = min(walk.reached.values(), default=0)
            return walk.way_to(first_arrival if decision.decided is None else decision.decided)
        branches = (walk.way_to(end) for end in walk.ends)
        return next((steps for steps in branches if decision.decided in steps), list(range(len(walk.steps))))


def join_ways(ways: Sequence[TracedPath]) -> TracedPath:
    """Return one path for a packet that a host passes from one router to the next."""
    first, *later = ways
    if not later:
        return first
    rest = join_ways(later)
    # Stages and decisions refer to hops by index, so the later indexes must be shifted.
    offset = len(first.hops)
    stages = [
        stage.model_copy(update={"hops": tuple(offset + hop for hop in stage.hops)}) for stage in rest.stages
    ]
    update = {
        "packet": first.packet,
        "bridge": first.bridge,
        "hops": first.hops + rest.hops,
        "decided": None if rest.decided is None else offset + rest.decided,
        "states": first.states + rest.states,
        "stages": (*first.stages[:-1], *stages),
    }
    return rest.model_copy(update=update)
