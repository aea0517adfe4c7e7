"""Derive the stages of routers and NAT from the steps of a trace."""

from __future__ import annotations

from vswitchctl.diagnostics.tracing.stages.branch import leads_to
from vswitchctl.diagnostics.tracing.stages.context import Context
from vswitchctl.diagnostics.tracing.translations import Translation
from vswitchctl.model.document.nat import FLOATING_RULE, FORWARD_RULE, SOURCE_RULE
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.views.trace import Stage
from vswitchctl.pipeline.punt import Opcode
from vswitchctl.pipeline.registers import PUNT_REASON, ROUTER
from vswitchctl.pipeline.tables import ACL_SET_TO, CT_TO, FLOATING, MTU, NAT_IN, NEIGHBOUR, ROUTE


def router_stage(context: Context, steps: list[int]) -> Stage | None:
    """Return the stage for the steps of one routing decision. The first step is the lookup of the route."""
    walk, first = context.walk, steps[0]
    # If the packet is addressed to an outside address of the router, the NAT stage describes it instead.
    if leads_to(walk.steps[first], NAT_IN):
        return None
    name = context.names(first).routers.get(walk.register(ROUTER, first), "")
    is_router = name in context.topology.routers
    owner = (Owner(context.topology.name, f"routers/{name}"), 0) if is_router else None
    router = (f"router {name}" if is_router else f"the gateway of network {name}") + context.line(owner)
    if context.dropping_step in steps:
        number = context.dropping_step
        return context.stage_at("router", number, _refusal(context, number, router), owner)
    if leads_to(walk.steps[first], ACL_SET_TO, CT_TO):
        return context.stage_at("router", first, f"{router} replies to the echo request", owner)
    last = [number for number in steps if walk.steps[number].table in (ROUTE.id, MTU.id)][-1]
    origin, target = context.network(walk.before[first]), context.network(last)
    cause = context.cause(last)
    routes = context.topology.routers[name].routes if is_router else ()
    if owner is None or cause is None or cause[0] != owner[0] or not 0 < cause[1] <= len(routes):
        text = f"{router} routes the packet from network {origin} to network {target}"
        return context.stage_at("router", last, text, owner)
    route = routes[cause[1] - 1]
    text = (
        f"router {name} routes the packet from network {origin} to network {target}, by its route to "
        f"{route.to} via {route.via}"
    )
    return context.stage_at("router", last, text + context.line(cause), cause)


def _refusal(context: Context, number: int, router: str) -> str:
    """Explain why a step of a router drops the packet."""
    step, address = context.walk.steps[number], _destination_at(context, number)
    if step.table in (NEIGHBOUR.id, FLOATING.id):
        return (
            f"dropped: {router} knows no interface with address {address} in network "
            f"{context.network(number)}"
        )
    if step.table != ROUTE.id:
        return context.decision.sentence if step.table == MTU.id else f"dropped: {context.decision.reason}"
    if "nw_ttl=" in step.match:
        return f"dropped: the packet's TTL expires at {router}"
    if step.priority is None or context.walk.register(PUNT_REASON, number) & 0xFF == Opcode.NO_ROUTE:
        return f"dropped: {router} has no route to {address}"
    if f"={address}" in step.match and f"{ROUTER.field.name}=" in step.match:
        return (
            f"dropped: address {address} belongs to {router}. At its own addresses, a router accepts only "
            "ping packets"
        )
    return (
        f"dropped: {router} does not forward packets from this source address"
        if "_src=" in step.match
        else f"dropped: {router} does not forward packets to {address}"
    )


def _destination_at(context: Context, number: int) -> str:
    """Return the packet's destination address at a step, which NAT may have changed."""
    fields, steps = context.packet.fields, context.walk.way_to(number)
    changed = [nat.after[0] for nat in context.walk.translations if nat.side == "dst" and nat.step in steps]
    return changed[-1] if changed else fields.get("nw_dst") or fields.get("ipv6_dst", "")


def nat_stage(context: Context, translation: Translation) -> Stage:
    """Return the stage of an address translation."""
    cause = context.cause(translation.step)
    router = f"router {cause[0].entity.removeprefix('routers/')}" if cause else "the router"
    rule = cause[1] if cause else 0
    if not translation.is_new:
        reason = f"because {router} already has a NAT entry for the connection"
    elif not FLOATING_RULE <= rule < SOURCE_RULE:
        reason = f"because {router} applies source NAT to the packet"
    elif rule >= FORWARD_RULE:
        reason = f"because the packet matches a port forward of {router}"
    else:
        reason = f"because the packet matches a floating IP that is configured on {router}"
    text = f"{translation.text}, {reason}"
    stage = context.stage_at("nat", translation.step, text + context.line(cause), cause)
    before, after = translation.addresses
    return stage.model_copy(update={"before": before, "after": after})
