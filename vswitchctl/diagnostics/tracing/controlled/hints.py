"""Name what an app has sent beside the flows that a packet matches, as far as it concerns the packet."""

import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import islice
from typing import NamedTuple

from vswitchctl.diagnostics.flows.app_lines import normal_match
from vswitchctl.diagnostics.flows.packet_fields import compatible
from vswitchctl.diagnostics.flows.would_match import KnownFields, known_fields, oxm_fields
from vswitchctl.diagnostics.tracing.controlled.apps import PACKET_OUT
from vswitchctl.diagnostics.tracing.controlled.packet_ins import read_flow_mod
from vswitchctl.diagnostics.tracing.hosts import Hosts
from vswitchctl.diagnostics.tracing.walk import Walk
from vswitchctl.drivers.openflow.flow_mods import FlowMod
from vswitchctl.errors import UserError
from vswitchctl.model.flow import CountedFlow, priority, table_id
from vswitchctl.pipeline.field_catalog import ALL_BY_HEADER
from vswitchctl.pipeline.field_text import parse_pairs
from vswitchctl.pipeline.foreign_descriptions import foreign_match_words
from vswitchctl.pipeline.trace_text import TraceStep
from vswitchctl.runtime.app_lines import lines_suffix
from vswitchctl.runtime.app_record import Lines, Message

MAX_OF_A_KIND = 2
MAX_DIFFERENCES = 2
"""Two fields differ if an app has swapped the source and the destination."""

_REWRITES = ("set_field", "mod_", "load", "move", "push", "pop", "strip", "dec_")
_DROP_BYTES = 14 + 8
"""A flow without actions has only its cookie, timeouts and flags, and perhaps an empty instruction."""


class _Hint(NamedTuple):
    """A remark about a flow-mod, which is `sent_by` some lines."""

    text: str
    sent_by: Lines


def list_hints(hosts: Hosts, walk: Walk, shown: Sequence[int], *, arrives: bool) -> Iterator[str]:
    """Yield the hints for a path. If the packet arrives, they concern only what is certainly amiss."""
    numbers = [number for number in shown if number in walk.controlled]
    lookups = [number for number in numbers if walk.controlled[number].table != PACKET_OUT]
    if any(_has_ignored_queue(hosts, walk.controlled[number]) for number in numbers):
        yield "set_queue has no effect, because the userspace datapath ignores the queue"
    named = set[Lines]()
    for number in lookups:
        step = walk.controlled[number]
        yield from _app_faults(hosts, step.bridge)
        flow = hosts.flow_of(step)
        if flow is not None and flow.earlier_run:
            yield "to delete the flows of earlier runs, start the app with: vswitchctl app run --clear-tables"
        for text, lines in _other_flows(hosts, walk, number, arrives=arrives, is_last=number == lookups[-1]):
            if not lines or lines not in named:  # A line usually does the same on every bridge.
                yield text + lines_suffix(lines)
            named.add(lines)
    if not arrives:
        for number in walk.controlled:
            yield from list_blocked_ports(hosts, walk, number)


def _has_ignored_queue(hosts: Hosts, step: TraceStep) -> bool:
    uses_queue = any(action.startswith(("set_queue:", "enqueue:")) for action in step.actions)
    return uses_queue and hosts.names.bridge(step.bridge).datapath_type == "netdev"


def _other_flows(hosts: Hosts, walk: Walk, number: int, *, arrives: bool, is_last: bool) -> Iterator[_Hint]:
    step = walk.controlled[number]
    flow = hosts.flow_of(step)
    if flow is not None and not arrives and (replaced := hosts.apps.record.find_replaced(flow)):
        yield _Hint(f"on {step.bridge}, the flow has replaced one with the same match", replaced)
    packet = _packet_at(walk, number)
    if packet is None:
        return
    yield from _rejected(hosts, step, packet, arrives=arrives)
    if number in walk.packet_ins:
        yield from _sent_in_vain(hosts, step, packet, walk.packet_ins[number].sent)
    yield from _shadowed(hosts, step, packet, arrives=arrives)
    if is_last and not arrives:
        yield from islice(_vanished(hosts, step, packet), MAX_OF_A_KIND)
        yield from _wrong_turn(hosts, walk, number)
        yield from _unmatched(hosts, walk, step, packet)


def _app_faults(hosts: Hosts, bridge: str) -> Iterator[str]:
    state = hosts.apps.state(bridge)
    yield from map(str, state.hangs)
    for exception in state.exceptions[-MAX_OF_A_KIND:]:
        yield f"{hosts.apps.describe_age(exception.time)}, the app raised {exception}"


def _packet_at(walk: Walk, number: int) -> KnownFields | None:
    """Return the headers at a lookup, or None if the bridge may have changed them."""
    for earlier in walk.way_to(number)[:-1]:
        if earlier in walk.controlled and walk.steps[earlier] == walk.steps[number]:
            step = walk.controlled[earlier]
            if step.table == PACKET_OUT or any(action.startswith(_REWRITES) for action in step.actions):
                return None
    with suppress(UserError):
        return known_fields([walk.steps[number].match], whole=True)
    return None


def _may_match(request: FlowMod, packet: KnownFields) -> bool:
    with suppress(UserError):  # A match that contradicts itself may be meant for any packet.
        return compatible(known_fields([request.match]), packet)
    return True


def _rejected(hosts: Hosts, step: TraceStep, packet: KnownFields, *, arrives: bool) -> Iterator[_Hint]:
    for message in hosts.apps.rejected(step.bridge):
        request = read_flow_mod(message)
        if request is not None and _may_match(request, packet):
            what = "a flow for this packet"
        elif request is None and not arrives:
            what = message.kind
        else:
            continue
        yield _Hint(f"{step.bridge} has rejected {what} with {message.error}", message.lines)


def _sent_in_vain(
    hosts: Hosts, step: TraceStep, packet: KnownFields, sent: Sequence[Message]
) -> Iterator[_Hint]:
    """Explain why a packet goes to the controller again, although the handler has sent flows for it."""
    flow = f"the handler's flow for {step.bridge}"
    others = []
    for message in sent:
        request = read_flow_mod(message)
        if request is None or hosts.apps.bridge_with(message.dpid, step.bridge) != step.bridge:
            continue
        if not _may_match(request, packet):
            words = foreign_match_words(request.match, hosts.names.of_bridge(step.bridge))
            others.append(
                _Hint(f"{flow} does not match this packet, because it needs: {words}", message.lines)
            )
            continue
        if request.table != step.table:
            yield _Hint(f"{flow} is for table {request.table}", message.lines)
        elif step.priority is None or request.priority > step.priority:
            yield _Hint(f"{flow} has expired, was deleted or was never added", message.lines)
        return
    yield from others[:MAX_OF_A_KIND]


def _vanished(hosts: Hosts, step: TraceStep, packet: KnownFields) -> Iterator[_Hint]:
    """Name the flows that the app has sent and that would win, but that the bridge no longer has."""
    rejected = [read_flow_mod(message) for message in hosts.apps.rejected(step.bridge)]
    lowest = -1 if step.priority is None else step.priority
    for sent_at, request, lines in hosts.apps.record.list_added(step.bridge):
        would_win = request.table == step.table and request.priority > lowest
        if not would_win or request in rejected or not _may_match(request, packet):
            continue
        present = hosts.apps.similar_flows(step._replace(match=request.match, priority=request.priority))
        if all(normal_match(flow.match) != normal_match(request.match) for flow in present):
            words = foreign_match_words(request.match, hosts.names.of_bridge(step.bridge))
            flow = f"a flow that the app sent to {step.bridge} {hosts.apps.describe_age(sent_at)}"
            yield _Hint(f"{flow} has expired or was deleted: {words}", lines)


def _differences(flow: CountedFlow, packet: KnownFields) -> list[int]:
    """Return the fields of a flow's match that the packet is not known to fulfil."""
    differing = []
    for field, value, mask in oxm_fields(flow.key[3:]):
        if field not in packet or (packet[field][0].value ^ value) & mask:
            differing.append(field)
    return differing


def _shadowed(hosts: Hosts, step: TraceStep, packet: KnownFields, *, arrives: bool) -> Iterator[_Hint]:
    """Name the next flow that matches and acts differently, unless it is only a default."""
    winner = hosts.flow_of(step)
    if winner is None:
        return
    flows = hosts.apps.flows(step.bridge)
    if arrives and "CONTROLLER" not in winner.actions:  # Only a drop would change the result.
        flows = [flow for flow in flows if len(flow.value) <= _DROP_BYTES and not flow.packets]
    lower = [
        flow for flow in flows if table_id(flow.key) == step.table and priority(flow.key) <= winner.priority
    ]
    matching = [flow for flow in lower if not _differences(flow, packet)]
    for flow in sorted(matching, key=lambda flow: -priority(flow.key)):
        view = hosts.apps.view(step.bridge, flow)
        is_wider = normal_match(view.match) < normal_match(winner.match)
        is_default = is_wider and (arrives or not view.match or view.actions == "drop")
        if view.actions != winner.actions and not is_default:
            text = f"on {step.bridge}, priority {step.priority} shadows a flow with priority {view.priority}"
            yield _Hint(f"{text}: {view.words}", view.installed_by)
            return


def _wrong_turn(hosts: Hosts, walk: Walk, number: int) -> Iterator[_Hint]:
    """Name the previous bridge's flow if this one would send the packet back, because either may be wrong."""
    step = walk.controlled[number]
    in_port = parse_pairs(walk.steps[number].match)["in_port"]
    if f"output:{in_port}" not in step.actions:
        return
    way = [walk.controlled[earlier] for earlier in walk.way_to(number) if earlier in walk.controlled]
    before = [other for other in way if other.bridge != step.bridge]
    if before and before[-1].table != PACKET_OUT and (flow := hosts.flow_of(before[-1])):
        text = f"{step.bridge} would send the packet back, so the flow of {flow.bridge} may be the wrong one"
        yield _Hint(f"{text}: {flow.words}", flow.installed_by)


def _count_differing_bits(flow: CountedFlow, packet: KnownFields) -> int:
    matched = oxm_fields(flow.key[3:])
    return sum(((packet[field][0].value ^ value) & mask).bit_count() for field, value, mask in matched)


def _unmatched(hosts: Hosts, walk: Walk, step: TraceStep, packet: KnownFields) -> Iterator[_Hint]:
    """Name the unused flows that would have won if a field or their table were different."""
    visited = {other.table for other in walk.controlled.values() if other.bridge == step.bridge}
    lowest = -1 if step.priority is None else step.priority
    candidates = []
    for flow in hosts.apps.flows(step.bridge):
        table = table_id(flow.key)
        would_win = table == step.table and priority(flow.key) > lowest
        if flow.packets or (table in visited and not would_win):
            continue
        fields = _differences(flow, packet)
        is_near = 0 < len(fields) <= MAX_DIFFERENCES and packet.keys() >= set(fields)
        if (would_win and is_near) or (table not in visited and not fields):
            candidates.append(
                (len(fields), -len(flow.key), _count_differing_bits(flow, packet), flow, fields)
            )
    for *_, flow, fields in sorted(candidates)[:MAX_OF_A_KIND]:
        view = hosts.apps.view(step.bridge, flow)
        names = " and ".join(ALL_BY_HEADER[field].name for field in fields)
        reason = f"differs only in {names}" if fields else f"is in table {view.table}, which the packet skips"
        yield _Hint(f"an unused flow of {step.bridge} {reason}: {view.words}", view.installed_by)


def list_blocked_ports(hosts: Hosts, walk: Walk, number: int) -> Iterator[str]:
    """Name the port-mods that keep a step from receiving or sending the packet."""
    step = walk.controlled[number]
    in_port = parse_pairs(walk.steps[number].match)["in_port"]
    for port, setting in hosts.apps.settings(step.bridge, "port").items():
        if str(port) == in_port:
            relevant = {"PORT_DOWN", "NO_RECV", "NO_PACKET_IN"}
        elif "FLOOD" in step.actions or "NORMAL" in step.actions:
            relevant = {"PORT_DOWN", "NO_FWD", "NO_FLOOD"}
        elif "ALL" in step.actions or f"output:{port}" in step.actions:
            relevant = {"PORT_DOWN", "NO_FWD"}
        else:
            continue
        if flags := " and ".join(sorted(relevant.intersection(setting.limits))):
            peer = hosts.names.port_peers.get((step.bridge, port), port)
            lines = lines_suffix(setting.lines)
            yield f"the app has set {flags} on the port of {step.bridge} to {peer}{lines}"


def list_used(step: TraceStep, kind: str) -> list[int]:
    """Return the numbers of the groups or meters that a step applies."""
    uses = (re.fullmatch(rf"{kind}:(\d+)", action) for action in step.actions)
    return [int(use[1]) for use in uses if use]
