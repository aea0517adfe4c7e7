"""Describe the rate limits and the storm control that a traced packet passes."""

from collections.abc import Iterator

from vswitchctl.diagnostics.tracing.feature_hooks import (
    StageDefinition,
    StageSteps,
    TraceHooks,
)
from vswitchctl.diagnostics.tracing.first_hop import BROADCAST
from vswitchctl.diagnostics.tracing.stages.context import Context
from vswitchctl.model.entity_id import split_entity
from vswitchctl.model.views.trace import Stage
from vswitchctl.pipeline.tables import (
    QOS_FROM,
    QOS_TO,
    STORM,
    UNKNOWN_STORM,
)
from vswitchctl.runtime.plurals import counted


def _limit_stages(context: Context, steps: StageSteps) -> Iterator[Stage]:
    return filter(None, (_limit_stage(context, number) for number in steps.numbers))


def _limit_stage(context: Context, number: int) -> Stage | None:
    """Describe the rate limit of a trace step, or return None if the step uses no meter.

    A trace cannot predict whether the meter would drop the packet, because that depends on the current rate.
    """
    step = context.walk.steps[number]
    cause = context.cause(number)
    if cause is None or not any(action.startswith("meter:") for action in step.actions):
        return None
    end = split_entity(cause[0].entity).name
    if step.table in (STORM.id, UNKNOWN_STORM.id):
        group = "broadcast" if f"dl_dst={BROADCAST}" in step.match else "multicast"
        kind = group if step.table == STORM.id else "unknown_unicast"
        rate = getattr(context.topology.storm(end), kind)
        limit = (
            f"storm control limits the {kind.replace('_', ' ')} traffic from endpoint {end} to a maximum of "
            f"{counted(rate, 'packet')} per second"
        )
    else:
        limit = _profile_limit(context, end, inbound=step.table == QOS_TO.id)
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


# Omit the packet-rate tables, because the trace shows packet rates together with bit rates.
HOOKS = TraceHooks(
    stages=(StageDefinition("switch", (STORM, UNKNOWN_STORM, QOS_FROM, QOS_TO), _limit_stages),)
)
