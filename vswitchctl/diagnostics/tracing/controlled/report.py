"""Explain what the flows of a user's controller do with a traced packet."""

from __future__ import annotations

from collections.abc import Sequence
from ipaddress import ip_address

from vswitchctl.diagnostics.tracing.conntrack_entries import PORT_PROTOCOLS
from vswitchctl.diagnostics.tracing.controlled.walker import find_loop
from vswitchctl.diagnostics.tracing.decision import Decision
from vswitchctl.diagnostics.tracing.entry import Sender
from vswitchctl.diagnostics.tracing.hosts import Hosts
from vswitchctl.diagnostics.tracing.losses import Losses
from vswitchctl.diagnostics.tracing.packet import Packet
from vswitchctl.diagnostics.tracing.verdict import Destination
from vswitchctl.diagnostics.tracing.walk import Ending, Stop, Walk
from vswitchctl.model.views.trace import Hop, Way
from vswitchctl.pipeline.foreign_descriptions import foreign_action_words, foreign_match_words
from vswitchctl.pipeline.trace_text import TraceStep
from vswitchctl.runtime.app_lines import lines_suffix
from vswitchctl.runtime.grouping import without_duplicates
from vswitchctl.topology.queries.controllers import controlled_ends

_ARP_NOTE = "{} is a separate packet, which must be answered first; trace it with --packet {}"
_NOTES = {
    4: _ARP_NOTE.format("ARP", "arp"),
    6: _ARP_NOTE.format("neighbour discovery", "icmp6,icmpv6_type=135 with its addresses"),
}


def controlled_hop(hosts: Hosts, step: TraceStep) -> Hop:
    names = hosts.names.of_bridge(step.bridge)
    match = "nothing matched" if step.priority is None else foreign_match_words(step.match, names)
    return Hop(
        bridge=step.bridge,
        table=str(step.table),
        priority=step.priority,
        match=step.match,
        actions=step.actions,
        words=f"{match} → {foreign_action_words(','.join(step.actions), names) or 'drop'}",
        cookie=f"0x{step.cookie:016x}" if step.cookie else "",
        installed_by=hosts.installed_by(step),
    )


def judge_stops(
    hosts: Hosts, walk: Walk, source: Sender, goal: Destination, losses: Losses
) -> Decision | None:
    """Explain a packet that has missed its destination, or return None if a managed bridge has decided."""
    ends = controlled_ends(source.topology)
    last_bridges = {ends[end] for end in goal.wanted if end in ends}
    stops = list(walk.stops)
    if loop := find_loop(walk):
        stops.append(Stop(Ending.LOOP, max(loop), _describe_loop(walk, loop)))
    if not last_bridges and (walk.ends or walk.reached or walk.obstacle):
        stops = [stop for stop in stops if stop.ending in (Ending.UNKNOWN, Ending.CONTROLLER)]
    if not stops:
        return None

    def relevance(stop: Stop) -> tuple[int, ...]:
        is_final = stop.ending in (Ending.DROPPED, Ending.IGNORED)
        is_near = walk.steps[stop.step].bridge in last_bridges
        return is_final, stop.receiver not in goal.wanted, is_final and not is_near, stop.ending

    stop = min(stops, key=relevance)
    loss = next(losses.at_crossing(stop.crossing)) if stop.crossing else losses.before_step(stop.step)
    if loss is not None:
        return Decision("dropped", loss.sentence, loss.step, loss)
    return _describe_stop(stop, controlled_hop(hosts, walk.controlled[stop.step]))


def _describe_stop(stop: Stop, hop: Hop) -> Decision:
    bridge = f"bridge {hop.bridge}"
    lines = lines_suffix(hop.installed_by)
    match stop.ending:
        case Ending.UNKNOWN:
            sentence = f"the trace cannot follow the packet beyond {stop.reason} on {bridge}{lines}"
            return Decision("unknown", sentence, stop.step)
        case Ending.CONTROLLER:
            sentence = (
                f"{bridge} sends the packet to its controller{lines}, which decides what happens next; if "
                f"you expected another flow to match, run: vswitchctl flows {hop.bridge}"
            )
            return Decision("unknown", sentence, stop.step)
        case Ending.LOOP:
            return Decision("dropped", f"the packet {stop.reason}", stop.step)
        case Ending.IGNORED:
            sentence = (
                f"{bridge} sends the packet to {stop.receiver}{lines}, which ignores it because it has "
                f"{stop.reason}"
            )
            return Decision("elsewhere", sentence, stop.step)
    reason = (
        "the flow drops the packet" if hop.priority is not None and hop.actions == ("drop",) else stop.reason
    )
    return Decision("dropped", f"dropped on {bridge}: {reason}{lines}", stop.step)


def _describe_loop(walk: Walk, loop: Sequence[int]) -> str:
    return f"circles in a loop through the bridges {', '.join(walk.steps[step].bridge for step in loop)}"


def find_reply_mismatch(request: Packet, reply: Packet) -> str:
    """Describe the header for which the sender of a request ignores the reply, or return ''."""
    sent, received = request.connection, reply.connection
    if sent is None or received is None:
        return ""
    comparisons: dict[str, tuple[object, object]] = {
        "from the address": (ip_address(received.source), ip_address(sent.destination)),
        "for the address": (ip_address(received.destination), ip_address(sent.source)),
    }
    if sent.protocol in PORT_PROTOCOLS:
        comparisons["from port"] = int(received.source_port, 0), int(sent.destination_port, 0)
        comparisons["for port"] = int(received.destination_port, 0), int(sent.source_port, 0)
    for words, (actual, expected) in comparisons.items():
        if actual != expected:
            return f"{words} {actual} instead of {expected}"
    return ""


def with_other_copies(way: Way, hosts: Hosts, walk: Walk, shown_steps: Sequence[int], ip_version: int) -> Way:
    """Add what happens on the controller's bridges beside the path that `way` describes."""
    shown = {walk.controlled.get(number) for number in shown_steps}
    others = [step for step in without_duplicates(walk.controlled.values()) if step not in shown]
    ignoring = {stop.receiver for stop in walk.stops if stop.receiver}
    loop = find_loop(walk)
    is_loop_untold = loop and (way.verdict != "dropped" or max(loop) not in shown_steps[-1:])
    update = {
        "sentence": f"{way.sentence}; a copy {_describe_loop(walk, loop)}"
        if is_loop_untold
        else way.sentence,
        "reached": tuple(sorted(ignoring.union(way.reached))),
        "other_hops": tuple(controlled_hop(hosts, step) for step in others),
        "to_controller": any(stop.ending is Ending.CONTROLLER for stop in walk.stops),
        "loop": tuple(walk.steps[step].bridge for step in loop),
        "note": _NOTES.get(ip_version, ""),
    }
    return way.model_copy(update=update)
