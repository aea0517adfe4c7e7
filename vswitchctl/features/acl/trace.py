"""Derive the stages of ACLs and rate limits from the steps of a trace."""

from __future__ import annotations

import re

from vswitchctl.diagnostics.tracing.packet import BROADCAST
from vswitchctl.diagnostics.tracing.stages.context import Context
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.views.trace import Stage, StageKind
from vswitchctl.pipeline.registers import ACL_SET
from vswitchctl.pipeline.tables import ACL_FROM, ACL_TO, QOS_FROM, QOS_TO, STORM, UNKNOWN_STORM
from vswitchctl.plurals import counted


def acl_stage(context: Context, steps: list[int], end: str, *, inbound: bool) -> Stage:
    """Return the stage for the steps that a packet takes through the ACL tables of one direction."""
    kind: StageKind = "inbound-acl" if inbound else "outbound-acl"
    rules = [number for number in steps if context.walk.steps[number].table in (ACL_FROM.id, ACL_TO.id)]
    number = context.dropping_step if context.dropping_step in steps else (rules or steps)[-1]
    cause = context.cause(number)
    is_dropped = number == context.dropping_step
    if cause is not None and cause[0].entity.startswith("acls/") and cause[1]:
        verdict = context.decision.verdict if is_dropped else "allowed"
        acl = cause[0].entity.removeprefix("acls/") + context.line(cause)
        return context.stage_at(kind, number, f"{verdict} by rule {cause[1]} of ACL {acl} on {end}", cause)
    interface = context.topology.interface(end)
    if not rules and not is_dropped:
        is_exempt = interface is not None and interface.acls and context.walk.steps[number].priority
        text = f"the ACLs of {end} do not apply to this kind of packet" if is_exempt else f"no ACL on {end}"
        return context.stage_at(kind, number, text)
    owner = Owner(context.topology.name, f"interfaces/{end}"), 0
    if not rules:
        text = f"blocked: the ACLs of {end} allow only IP and ARP"
    else:
        text = _without_rule(context, number, end, "inbound" if inbound else "outbound")
    return context.stage_at(kind, number, text + (context.line(owner) if is_dropped else ""), owner)


def _without_rule(context: Context, number: int, end: str, direction: str) -> str:
    """Explain a decision of the ACL tables that no rule of the file made."""
    step = context.walk.steps[number]
    names = context.names(number).sets.get(context.walk.register(ACL_SET, number), "").split(" + ")
    acls = f"ACL {' or '.join(names)} on {end}" if any(names) else f"the ACLs of {end}"
    states = set(re.findall(r"\+(\w+)", step.match))
    if number == context.dropping_step:
        if not step.priority:
            return f"blocked: no {direction} rule of {acls} allows the packet"
        if "inv" in states:
            return f"blocked on endpoint {end}: conntrack considers the packet's connection invalid"
        return (
            f"blocked on endpoint {end}: the ACLs no longer allow the connection that the packet belongs to"
        )
    if "inv" not in states and re.fullmatch(rf"{ACL_SET.field.name}=\w+", step.match) is None:
        if "rel" in states:
            return f"allowed on {end}, because the packet is related to an allowed connection"
        return f"allowed on {end}, because the packet belongs to an allowed connection"
    return f"the packet is allowed, because there is no {direction} rule in {acls}"


def limit_stage(context: Context, number: int) -> Stage | None:
    """Return the stage of a step that passes the packet through a meter.

    A trace cannot tell whether the meter would drop the packet, because that depends on the current rate.
    """
    step, cause = context.walk.steps[number], context.cause(number)
    if cause is None or not any(action.startswith("meter:") for action in step.actions):
        return None
    end = cause[0].entity.partition("/")[2]
    if step.table in (STORM.id, UNKNOWN_STORM.id):
        group = "broadcast" if f"dl_dst={BROADCAST}" in step.match else "multicast"
        kind = group if step.table == STORM.id else "unknown_unicast"
        rate = getattr(context.topology.storm(end), kind)
        limit = (
            f"storm control limits the {kind.replace('_', ' ')} traffic from endpoint {end} to a maximum of "
            f"{counted(rate, 'packet')} per second"
        )
    elif step.table in (QOS_FROM.id, QOS_TO.id):
        limit = _profile_limit(context, end, inbound=step.table == QOS_TO.id)
    else:  # The stage of the previous table already names the packet rate.
        return None
    text = "; ".join((limit + context.line(cause), "packets above the limit are dropped"))
    return context.stage_at("limit", number, text, cause)


def _profile_limit(context: Context, end: str, *, inbound: bool) -> str:
    interface = context.topology.interface(end)
    profile = context.topology.qos.get(interface.qos or "") if interface is not None else None
    if profile is None:
        return f"{end} has a rate limit"
    bits = profile.max_rate.way(inbound) if profile.max_rate else None
    packets = profile.max_pps.way(inbound) if profile.max_pps else None
    rates = filter(None, (bits and f"{bits}/s", packets and f"{counted(packets, 'packet')} per second"))
    return f"{end} may {'receive' if inbound else 'send'} {' and '.join(rates)}"
