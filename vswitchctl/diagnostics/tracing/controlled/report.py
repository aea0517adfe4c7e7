"""Explain what the flows of a user's controller do with a traced packet."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from ipaddress import ip_address

from vswitchctl.diagnostics.tracing.conntrack_entries import PORT_PROTOCOLS
from vswitchctl.diagnostics.tracing.controlled.apps import PACKET_OUT
from vswitchctl.diagnostics.tracing.controlled.assumptions import list_conditions
from vswitchctl.diagnostics.tracing.controlled.hints import list_blocked_ports, list_hints, list_used
from vswitchctl.diagnostics.tracing.controlled.packet_ins import describe_outcome
from vswitchctl.diagnostics.tracing.controlled.walker import find_loop
from vswitchctl.diagnostics.tracing.decision import Decision
from vswitchctl.diagnostics.tracing.entry import Sender
from vswitchctl.diagnostics.tracing.hosts import Hosts
from vswitchctl.diagnostics.tracing.losses import Losses
from vswitchctl.diagnostics.tracing.packet import Packet, address_of
from vswitchctl.diagnostics.tracing.stages.packet_words import describe_packet
from vswitchctl.diagnostics.tracing.verdict import Destination
from vswitchctl.diagnostics.tracing.walk import Ending, Stop, Walk
from vswitchctl.model.views.trace import Hop, Way
from vswitchctl.pipeline.foreign_descriptions import foreign_action_words, foreign_match_words
from vswitchctl.pipeline.trace_text import TraceStep
from vswitchctl.runtime.app_lines import lines_suffix
from vswitchctl.runtime.grouping import without_duplicates
from vswitchctl.topology.queries.controllers import controlled_ends

_AT_CONTROLLER = (Ending.RAISED, Ending.HANDLED, Ending.UNOBSERVED, Ending.CONTROLLER)


def controlled_hop(hosts: Hosts, step: TraceStep) -> Hop:
    names = hosts.names.of_bridge(step.bridge)
    actions = ", ".join(_describe_action(hosts, step.bridge, action) for action in step.actions) or "drop"
    if step.table == PACKET_OUT:
        lines, age = hosts.apps.packet_outs[step]
        words = f"{age}, the app sent {describe_packet(Packet.from_text(step.match))} → {actions}"
        return Hop(
            bridge=step.bridge, table="packet-out", actions=step.actions, words=words, installed_by=lines
        )
    match = "nothing matched" if step.priority is None else foreign_match_words(step.match, names)
    flow = hosts.flow_of(step)
    return Hop(
        bridge=step.bridge,
        table=str(step.table),
        priority=step.priority,
        match=step.match,
        actions=step.actions,
        words=f"{match} → {actions}",
        cookie=f"0x{step.cookie:016x}" if step.cookie else "",
        installed_by=flow.installed_by if flow else (),
        earlier_run=flow is not None and flow.earlier_run,
    )


def _describe_action(hosts: Hosts, bridge: str, action: str) -> str:
    words = foreign_action_words(action, hosts.names.of_bridge(bridge))
    kind, _, number = action.partition(":")
    if kind in ("group", "meter") and number.isdecimal():
        return words + _locate_setting(hosts, bridge, kind, int(number))
    return words


def _locate_setting(hosts: Hosts, bridge: str, kind: str, number: int) -> str:
    if setting := hosts.apps.settings(bridge, kind).get(number):
        return lines_suffix(setting.lines)
    return "" if hosts.apps.record.started(bridge) is None else " (not from the running app)"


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
        stops = [stop for stop in stops if stop.ending in (Ending.UNKNOWN, *_AT_CONTROLLER)]
    if not stops:
        return None

    def relevance(stop: Stop) -> tuple[int, ...]:
        is_final = stop.ending in (Ending.DROPPED, Ending.IGNORED)
        is_near = walk.steps[stop.step].bridge in last_bridges
        return is_final, stop.receiver not in goal.wanted, is_final and not is_near, stop.ending, not is_near

    stop = min(stops, key=relevance)
    loss = next(losses.at_crossing(stop.crossing)) if stop.crossing else losses.before_step(stop.step)
    if loss is not None:
        return Decision("dropped", loss.sentence, loss.step, loss)
    decision = _describe_stop(hosts, walk, stop)
    causes = list_blocked_ports(hosts, walk, stop.step)
    return decision._replace(sentence="; ".join([decision.sentence, *causes]))


def _describe_controller(hosts: Hosts, walk: Walk, stop: Stop) -> str:
    """Continue a sentence that ends with the controller."""
    bridge = walk.steps[stop.step].bridge
    state = hosts.apps.state(bridge)
    hangs = "".join(f"; {hang}" for hang in state.hangs)
    if packet_in := walk.packet_ins.get(stop.step):
        outcome = describe_outcome(packet_in, is_busy=state.is_busy)
        return f"; the last such packet came {hosts.apps.describe_age(packet_in.time)}, and {outcome}{hangs}"
    if stop.ending is Ending.UNOBSERVED:
        return hangs or ", which has not had such a packet recently"
    if host := hosts.host_of(bridge):
        return f"; to see what an app did with it, trace again with --host {host}"
    advice = f"if you expected another flow to match, run: vswitchctl flows {bridge}"
    return f", which decides what happens next; {advice}"


def _describe_stop(hosts: Hosts, walk: Walk, stop: Stop) -> Decision:
    step = walk.controlled[stop.step]
    hop = controlled_hop(hosts, step)
    bridge = f"bridge {hop.bridge}"
    lines = lines_suffix(hop.origin)
    if groups := list_used(step, "group"):
        numbers = without_duplicates(groups)
        places = [
            f"group {number}{_locate_setting(hosts, step.bridge, 'group', number)}" for number in numbers
        ]
        lines = f", in {' and '.join(places)}"
    if stop.ending in _AT_CONTROLLER:
        lines = "" if stop.step in walk.packet_ins else lines
        sentence = (
            f"{bridge} sends the packet to its controller{lines}{_describe_controller(hosts, walk, stop)}"
        )
        return Decision("unknown", sentence, stop.step)
    match stop.ending:
        case Ending.UNKNOWN:
            sentence = f"the trace cannot follow the packet beyond {stop.reason} on {bridge}{lines}"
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


def check_reply(way: Way, client: str, request: Packet, reply: Packet) -> Way:
    """Correct the path of a reply that arrives with other addresses or ports than its request had."""
    if mismatch := _find_reply_mismatch(request, reply):
        return way.model_copy(update={"verdict": "elsewhere", "sentence": f"it reaches {client} {mismatch}"})
    replier, _ = reply.addresses
    if address_of(replier) == address_of(request.addresses[1]):
        return way
    hint = f"the reply comes from the address {replier}, which ping accepts, but TCP would not"
    return way.model_copy(update={"hints": (*way.hints, hint)})


def _find_reply_mismatch(request: Packet, reply: Packet) -> str:
    """Describe the header for which the sender of a request ignores the reply, or return ''."""
    sent, received = request.connection, reply.connection
    if sent is None or received is None:
        return ""
    comparisons: dict[str, tuple[object, object]] = {
        "for the address": (ip_address(received.destination), ip_address(sent.source)),
    }
    if sent.protocol in PORT_PROTOCOLS:  # `ping` accepts a reply from any address.
        comparisons["from the address"] = ip_address(received.source), ip_address(sent.destination)
        comparisons["from port"] = int(received.source_port, 0), int(sent.destination_port, 0)
        comparisons["for port"] = int(received.destination_port, 0), int(sent.source_port, 0)
    for words, (actual, expected) in comparisons.items():
        if actual != expected:
            return f"{words} {actual} instead of {expected}"
    return ""


def with_other_copies(way: Way, hosts: Hosts, walk: Walk, shown_steps: Sequence[int], packet: Packet) -> Way:
    """Add what happens on the controller's bridges beside the path that `way` describes."""
    shown = {walk.controlled.get(number) for number in shown_steps}
    others = [step for step in without_duplicates(walk.controlled.values()) if step not in shown]
    ignoring = {stop.receiver for stop in walk.stops if stop.receiver}
    loop = find_loop(walk)
    is_loop_untold = loop and (way.verdict != "dropped" or max(loop) not in shown_steps[-1:])
    remarks = [f"a copy {_describe_loop(walk, loop)}"] if is_loop_untold else []
    arrives = way.verdict in ("delivered", "answered")
    if arrives:
        remarks += _describe_meters(hosts, walk, shown_steps)
    # Any copy could have arrived if an assumption were wrong.
    conditions = list_conditions(hosts, walk, packet, shown_steps if arrives else list(walk.controlled))
    ends_unobserved = any(
        stop.ending is Ending.UNOBSERVED and stop.step in shown_steps[-1:] for stop in walk.stops
    )
    update = {
        "sentence": "; ".join([way.sentence, *remarks]),
        "reached": tuple(sorted(ignoring.union(way.reached))),
        "other_hops": tuple(controlled_hop(hosts, step) for step in others),
        "to_controller": bool(walk.packet_ins) or any(stop.ending in _AT_CONTROLLER for stop in walk.stops),
        "loop": tuple(walk.steps[step].bridge for step in loop),
        "conditions": without_duplicates(conditions),
        "hints": without_duplicates(list_hints(hosts, walk, shown_steps, arrives=arrives)),
        "unobserved": ends_unobserved and not arrives and not hosts.apps.state(way.hops[-1].bridge).hangs,
    }
    return way.model_copy(update=update)


def _describe_meters(hosts: Hosts, walk: Walk, shown_steps: Sequence[int]) -> Iterator[str]:
    for step in filter(None, map(walk.controlled.get, shown_steps)):
        for number in list_used(step, "meter"):
            meter = hosts.apps.settings(step.bridge, "meter").get(number)
            if meter is None or meter.limits:
                rate = " or ".join(meter.limits) if meter else "its rate"
                place = _locate_setting(hosts, step.bridge, "meter", number)
                yield f"meter {number} of {step.bridge}{place} drops what exceeds {rate}"
