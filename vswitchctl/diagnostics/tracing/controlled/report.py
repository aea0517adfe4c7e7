"""Explain what the flows of a user's controller do with a traced packet."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Any

lazy import networkx as nx

from vswitchctl.diagnostics.tracing.controlled.apps import PACKET_OUT
from vswitchctl.diagnostics.tracing.controlled.assumptions import list_conditions
from vswitchctl.diagnostics.tracing.controlled.hints import list_blocked_ports, list_hints, list_used
from vswitchctl.diagnostics.tracing.controlled.packet_ins import describe_outcome
from vswitchctl.diagnostics.tracing.controlled.walker import find_loop
from vswitchctl.diagnostics.tracing.decision import Decision, Destination
from vswitchctl.diagnostics.tracing.entry import Sender
from vswitchctl.diagnostics.tracing.hosts import Hosts
from vswitchctl.diagnostics.tracing.legs import ARRIVED, Leg
from vswitchctl.diagnostics.tracing.losses import Losses
from vswitchctl.diagnostics.tracing.packet import Packet, address_of
from vswitchctl.diagnostics.tracing.stages.packet_words import describe_packet
from vswitchctl.diagnostics.tracing.walk import Ending, Stop, Walk
from vswitchctl.model.document.controllers import NO_ADDRESS, NO_CONTROLLER
from vswitchctl.model.views.health import HealthView
from vswitchctl.model.views.trace import Hop
from vswitchctl.pipeline.foreign_descriptions import foreign_action_words, foreign_match_words
from vswitchctl.pipeline.trace_text import TraceStep
from vswitchctl.runtime.app_lines import lines_suffix
from vswitchctl.runtime.grouping import without_duplicates
from vswitchctl.topology.queries.controllers import controlled_bridges, controlled_ends

STORM_RATE = 200
"""More packet-ins per second than this come from a storm or a load test, and displace other packets."""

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
    sentence = "; ".join([decision.sentence, *causes])
    if fault := _find_disconnection(hosts, walk.steps[stop.step].bridge):
        sentence = f"{fault.reason}; {sentence}. {fault.remedy}"
    return decision._replace(sentence=sentence)


def _find_disconnection(hosts: Hosts, bridge: str) -> HealthView | None:
    for fault in hosts.faults_at(bridge).all:
        if fault.condition == NO_CONTROLLER and fault.name == bridge:
            return fault
    return None


def _describe_controller(hosts: Hosts, walk: Walk, stop: Stop) -> str:
    """Continue a sentence that ends with the controller."""
    bridge = walk.steps[stop.step].bridge
    if _find_disconnection(hosts, bridge):
        return " in vain"
    if hosts.names.bridge(bridge).controller == NO_ADDRESS:
        return ", but it has none"
    troubles = "".join(f"; {trouble}" for trouble in _list_troubles(hosts, bridge))
    if packet_in := walk.packet_ins.get(stop.step):
        outcome = describe_outcome(packet_in, is_busy=hosts.apps.state(bridge).is_busy)
        return (
            f"; the last such packet came {hosts.apps.describe_age(packet_in.time)}, and {outcome}{troubles}"
        )
    if stop.ending is Ending.UNOBSERVED:
        return troubles or ", which has not had such a packet recently"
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


def list_copy_remarks(hosts: Hosts, leg: Leg, shown_steps: Sequence[int]) -> Iterator[str]:
    """Yield what happens on the controller's bridges beside the path that is shown."""
    loop = find_loop(leg.walk)
    if loop and (leg.switching.verdict != "dropped" or max(loop) not in shown_steps[-1:]):
        yield f"a copy {_describe_loop(leg.walk, loop)}"
    if leg.switching.verdict in ARRIVED:
        yield from _describe_meters(hosts, leg.walk, shown_steps)


def describe_copies(hosts: Hosts, leg: Leg, shown_steps: Sequence[int]) -> dict[str, Any]:
    """Return the fields of a `TracedPath` that only the bridges of a controller fill."""
    walk = leg.walk
    shown = {walk.controlled.get(number) for number in shown_steps}
    others = [step for step in without_duplicates(walk.controlled.values()) if step not in shown]
    arrives = leg.switching.verdict in ARRIVED
    # Any copy could have arrived if an assumption were wrong.
    conditions = list_conditions(
        hosts, walk, leg.sent.packet, shown_steps if arrives else list(walk.controlled)
    )
    hints = [*list_hints(hosts, walk, shown_steps, arrives=arrives), *_list_other_repliers(leg)]
    unobserved = [
        stop for stop in walk.stops if stop.ending is Ending.UNOBSERVED and stop.step in shown_steps[-1:]
    ]
    return {
        "other_hops": tuple(controlled_hop(hosts, step) for step in others),
        "to_controller": bool(walk.packet_ins) or any(stop.ending in _AT_CONTROLLER for stop in walk.stops),
        "loop": tuple(walk.steps[step].bridge for step in find_loop(walk)),
        "conditions": without_duplicates((*conditions, *leg.conditions)),
        "hints": without_duplicates(hints),
        "unobserved": bool(unobserved)
        and not arrives
        and not _list_troubles(hosts, walk.steps[unobserved[0].step].bridge),
    }


def _list_other_repliers(leg: Leg) -> Iterator[str]:
    if leg.sent.answers is not None and leg.verdict == "delivered":
        replier, _ = leg.frame.addresses
        _, asked = leg.sent.answers.sent.packet.addresses
        if address_of(replier) != address_of(asked):
            yield f"the reply comes from the address {replier}, which ping accepts, but TCP would not"


def _list_troubles(hosts: Hosts, bridge: str) -> list[str]:
    """Return what keeps an app from handling packets, so that sending one more would show nothing."""
    state = hosts.apps.state(bridge)
    troubles = [str(hang) for hang in state.hangs]
    if state.packet_ins_per_second >= STORM_RATE:
        storm = f"the app gets {state.packet_ins_per_second} packet-ins per second"
        if loop := _find_wired_loop(hosts, bridge):
            storm += f", so broadcasts probably circle in the loop through the bridges {', '.join(loop)}"
        troubles.append(storm)
    return troubles


def _find_wired_loop(hosts: Hosts, bridge: str) -> list[str]:
    """Return the bridges of a loop that a flood from this one can reach."""
    topology = hosts.names.topology(hosts.names.bridge(bridge).owner.topology).topology
    bridges = controlled_bridges(topology)
    graph: nx.MultiGraph = nx.MultiGraph(
        [link.ends for link in topology.links if set(link.ends) <= bridges.keys()]
    )
    graph.add_node(bridge)
    with suppress(nx.NetworkXNoCycle):
        return [first for first, *_ in nx.find_cycle(graph, bridge)]
    return []


def _describe_meters(hosts: Hosts, walk: Walk, shown_steps: Sequence[int]) -> Iterator[str]:
    for step in filter(None, map(walk.controlled.get, shown_steps)):
        for number in list_used(step, "meter"):
            meter = hosts.apps.settings(step.bridge, "meter").get(number)
            if meter is None or meter.limits:
                rate = " or ".join(meter.limits) if meter else "its rate"
                place = _locate_setting(hosts, step.bridge, "meter", number)
                yield f"meter {number} of {step.bridge}{place} drops what exceeds {rate}"
