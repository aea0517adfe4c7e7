"""Derive the stages that a packet passes inside one bridge."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import groupby
from typing import Final

from vswitchctl.diagnostics.tracing.stages.branch import Visit, is_flood
from vswitchctl.diagnostics.tracing.stages.context import Context
from vswitchctl.diagnostics.tracing.verdict import is_foreign
from vswitchctl.features.acl.trace import acl_stage, limit_stage
from vswitchctl.features.routing.trace import nat_stage, router_stage
from vswitchctl.model.views.trace import Stage, StageKind
from vswitchctl.pipeline import tables

_TABLES: Final[dict[StageKind, tuple[tables.Table, ...]]] = {
    "port-security": (tables.PORT_SECURITY, tables.SOURCE_ADDRESS),
    "outbound-acl": (tables.CT_FROM, tables.ACL_SET_FROM, tables.ACL_FROM, tables.COMMIT_FROM),
    "router": (tables.ROUTE, tables.MTU, tables.NEIGHBOUR, tables.FLOATING, tables.FLOATING_KNOWN),
    "nat": (tables.NAT_IN, tables.NAT_FRAGMENTS, tables.NAT_IN_DONE, tables.NAT_OUT, tables.NAT_OUT_DONE),
    "inbound-acl": (tables.CT_TO, tables.ACL_SET_TO, tables.ACL_TO, tables.COMMIT_TO),
}
_KINDS: Final = {table.id: kind for kind, group in _TABLES.items() for table in group}


def bridge_stages(context: Context, visit: Visit, sender: str) -> Iterator[Stage]:
    """Yield the stages of one visit. `sender` is the endpoint behind the ingress port, or ''."""
    for kind, group in groupby(visit, lambda number: _kind_of(context, number)):
        steps = list(group)
        stages = [stage for stage in _stages_of(context, kind, steps, visit, sender) if stage is not None]
        yield from stages
        if context.dropping_step in steps and not any(stage.stops for stage in stages):
            yield _drop_stage(context, kind, context.dropping_step)


def _kind_of(context: Context, number: int) -> StageKind:
    step = context.walk.steps[number]
    return "foreign-flow" if is_foreign(step) else _KINDS.get(step.table, "switch")


def _stages_of(
    context: Context, kind: StageKind, steps: list[int], visit: Visit, sender: str
) -> Iterator[Stage | None]:
    walk = context.walk
    if kind == "outbound-acl" and sender:
        yield acl_stage(context, steps, sender, inbound=False)
    elif kind == "inbound-acl":
        receiver = context.receiver(visit[-1])
        if context.topology.interface(receiver) is not None:
            yield acl_stage(context, steps, receiver, inbound=True)
    elif kind == "router" and walk.steps[steps[0]].table == tables.ROUTE.id:
        yield router_stage(context, steps)
    elif kind == "nat":
        yield from (nat_stage(context, nat) for nat in walk.translations if nat.step in steps)
    elif kind == "foreign-flow" and context.dropping_step not in steps:
        place = context.place(walk.steps[steps[0]].bridge)
        text = f"a flow that vswitchctl did not install handles the packet on {place}"
        yield context.stage_at(kind, steps[0], text)
    elif kind == "switch":
        yield from (_flood_stage(context, number) or limit_stage(context, number) for number in steps)


def _flood_stage(context: Context, number: int) -> Stage | None:
    step = context.walk.steps[number]
    if not is_flood(step):
        return None
    text = f"{context.place(step.bridge)} floods the packet in network {context.network(number)}"
    return context.stage_at("switch", number, text)


def _drop_stage(context: Context, kind: StageKind, number: int) -> Stage:
    """Return the stage of a drop that no more specific stage has described."""
    place = context.place(context.walk.steps[number].bridge)
    cause = (context.source.owner, 0) if kind == "port-security" else None
    return context.stage_at(kind, number, f"dropped on {place}: {context.decision.reason}", cause)
