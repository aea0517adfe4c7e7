"""Explain how a router forwards or drops a traced packet, and doubt what it only remembers."""

import re
from collections.abc import Iterator

from openflow_apps.routing.next_hop import REACHABLE, REACHABLE_TIMEOUT, STALE
from openflow_apps.routing.undeclared import UNJUDGED
from vswitchctl.diagnostics.tracing.decision import Decision, Drop
from vswitchctl.diagnostics.tracing.feature_hooks import (
    StageDefinition,
    StageSteps,
    TraceHooks,
)
from vswitchctl.diagnostics.tracing.hosts import Hosts
from vswitchctl.diagnostics.tracing.legs import Leg, Objection
from vswitchctl.diagnostics.tracing.stages.branch import leads_to
from vswitchctl.diagnostics.tracing.stages.context import Context
from vswitchctl.diagnostics.tracing.unresolved import unresolved_address
from vswitchctl.diagnostics.tracing.verdict import answers_echo
from vswitchctl.model.entity_id import Section
from vswitchctl.model.open_networks import Origin
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.views.trace import Stage
from vswitchctl.pipeline.ip import ETHERNET
from vswitchctl.pipeline.punt import Opcode
from vswitchctl.pipeline.registers import ORIGIN, PUNT_REASON, ROUTER
from vswitchctl.pipeline.tables import (
    ACL_SET_TO,
    CT_TO,
    FLOATING,
    FLOATING_KNOWN,
    FLOATING_LEARNED,
    L2_LOOKUP,
    MTU,
    NAT_IN,
    NEIGHBOUR,
    OUTER_LEARNED,
    ROUTE,
)
from vswitchctl.topology.queries.routing import router_of

ROUTE_TABLE_IDS = frozenset({ROUTE.id, MTU.id})
_RELAYS = "passes the packet to the host that translates its destination"
_LENGTH_CHECK_PATTERN = re.compile(r"check_pkt_larger\((\d+)\)")


def _router_stages(context: Context, steps: StageSteps) -> Iterator[Stage]:
    begins_with_lookup = context.walk.steps[steps.numbers[0]].table == ROUTE.id
    if not begins_with_lookup:
        return
    stage = _router_stage(context, steps.numbers)
    if stage is not None:
        yield stage


def _router_stage(context: Context, steps: list[int]) -> Stage | None:
    """Summarize the trace steps of one routing decision. The first step is the route lookup."""
    walk = context.walk
    first = steps[0]
    # Skip inbound NAT packets, because the NAT section of the trace explains them.
    if leads_to(walk.steps[first], NAT_IN):
        return None
    name = context.names(first).routers.get(walk.register(ROUTER, first), "")
    is_router = name in context.topology.routers
    router_owner = Owner(context.topology.name, Section.ROUTERS.id(name))
    # An owner is (entity, rule). The rule is the 1-based number of a route, or 0 for the router as a whole.
    owner = (router_owner, 0) if is_router else None
    gateway = f"the gateway of network {context.network(walk.before[first])}"
    router = (f"router {name}" if is_router else gateway) + context.line(owner)
    if context.dropping_step in steps:
        number = context.dropping_step
        return context.stage_at("router", number, _explain_router_drop(context, number, router), owner)
    if leads_to(walk.steps[first], ACL_SET_TO, CT_TO):
        action = "replies to the echo request" if answers_echo(walk.steps[first]) else _RELAYS
        return context.stage_at("router", first, f"{router} {action}", owner)
    last = [number for number in steps if walk.steps[number].table in ROUTE_TABLE_IDS][-1]
    origin = context.network(walk.before[first])
    target = context.network(last)
    cause = context.cause(last)
    routes = context.topology.routers[name].routes if is_router else ()
    flow_owner, route_number = cause or (None, 0)
    is_router_flow = flow_owner == router_owner
    is_static_route = is_router_flow and 0 < route_number <= len(routes)
    if not is_static_route:
        text = f"{router} routes the packet from network {origin} to network {target}"
        return context.stage_at("router", last, text, owner)
    route = routes[route_number - 1]
    text = (
        f"router {name} routes the packet from network {origin} to network {target}, by its route to "
        f"{route.to} via {route.via}"
    )
    return context.stage_at("router", last, text + context.line(cause), cause)


def _explain_router_drop(context: Context, number: int, router: str) -> str:
    """Explain why a router drops the packet at the trace step `number`."""
    step = context.walk.steps[number]
    address = _destination_at(context, number)
    if step.table in (NEIGHBOUR.id, FLOATING.id):
        return (
            f"dropped: {router} knows no interface with address {address} in network "
            f"{context.network(number)}"
        )
    if step.table == MTU.id:
        return context.decision.sentence
    if step.table != ROUTE.id:
        return f"dropped: {context.decision.reason}"
    return _explain_lookup_drop(context, number, router, address)


def _explain_lookup_drop(context: Context, number: int, router: str, address: str) -> str:
    """Explain a drop in the routing table from the match of the flow that dropped the packet."""
    step = context.walk.steps[number]
    if "nw_ttl=" in step.match:
        return f"dropped: the packet's TTL expires at {router}"
    is_table_miss = step.priority is None
    # The lowest byte of the register holds the reason for sending the packet to the daemon.
    if is_table_miss or (context.walk.register(PUNT_REASON, number) & 0xFF) == Opcode.NO_ROUTE:
        return f"dropped: {router} has no route to {address}"
    if f"={address}" in step.match and f"{ROUTER.field.name}=" in step.match:
        return (
            f"dropped: address {address} belongs to {router}. At its own addresses, a router accepts only "
            "ping packets"
        )
    packets = "from this source address" if "_src=" in step.match else f"to {address}"
    return f"dropped: {router} does not forward packets {packets}"


def _destination_at(context: Context, number: int) -> str:
    """Return the packet's destination address at a trace step, after any earlier NAT."""
    steps = context.walk.way_to(number)
    for nat in reversed(context.walk.translations):
        if nat.side == "dst" and nat.step in steps:
            translated_address, _ = nat.after
            return translated_address
    _, address = context.packet.addresses
    return address


def _explain_unrouted(drop: Drop) -> Decision:
    source = drop.source
    name = router_of(source.topology).get(source.network, "")
    router = drop.origins.rule_words(Owner(source.topology.name, Section.ROUTERS.id(name)), 0)
    _, address = drop.packet.addresses
    return drop.with_reason(f"{router} does not forward packets to address {address}")


def _explain_unknown_neighbour(drop: Drop) -> Decision:
    return drop.with_reason("no interface in the destination network has the destination address")


def _explain_unresolved(drop: Drop) -> Decision:
    """Explain the drop of a packet whose destination or next hop the router has not resolved."""
    origins = drop.origins
    walk = drop.walk
    last = drop.last
    owners = [
        origins.owner(walk.steps[number])
        for number in walk.way_to(last)
        if walk.steps[number].table in ROUTE_TABLE_IDS
    ]
    # Only the flow of a static route has a rule number.
    routes = [(owner, rule) for owner, rule in filter(None, owners) if rule]
    _, address = drop.packet.addresses
    target = f"the next hop of {origins.rule_words(*routes[0])}" if routes else address
    return drop.with_reason(
        f"no interface has announced {target} by ARP or neighbour discovery; the gateway will try to "
        "resolve the address when real traffic is sent to that address"
    )


def _explain_unjudged(drop: Drop) -> Decision | None:
    """Explain the drop of a packet that passes no port on which an ACL could judge it."""
    if drop.step.priority != UNJUDGED:
        return None
    causes = {
        Origin.LAN: "the receiver's network has ACLs",
        Origin.LAN_WITH_ACLS: "the sender's network has ACLs",
        Origin.NAT: "the receiver's network has outbound rules",
    }
    cause = causes[Origin(drop.walk.register(ORIGIN, drop.last))]
    return drop.with_reason(
        f"{cause}, which cannot be applied between an undeclared machine and another system outside the "
        "switch, so the router does not forward the packet"
    )


def _explain_too_large(drop: Drop) -> Decision:
    """Explain which network or route has an MTU that is too small for the packet.

    The MTU is read from the `check_pkt_larger` action of the preceding trace step.
    """
    origins = drop.origins
    walk = drop.walk
    last = drop.last
    source = drop.source
    route = walk.steps[walk.before[last]]
    length_check = _LENGTH_CHECK_PATTERN.search(" ".join(route.actions))
    cause = origins.owner(route)
    entity = origins.rule_words(*cause) if cause else "the next network"
    if length_check:
        mtu = int(length_check[1]) - ETHERNET  # The action counts the Ethernet header too.
        problem = f"the packet is too large: {entity} accepts packets of at most {mtu} bytes"
    else:
        problem = f"the packet is too large for {entity}"
    sender = source.end if source.is_endpoint else f"the sender behind {source.end}"
    return Decision("rejected", f"{problem}, so the gateway sends an ICMP error to {sender}", last)


def _doubt_memory(hosts: Hosts, request: Leg) -> Objection | None:
    """Leave the verdict open unless the router has recently heard from an address that the file lacks.

    A stale entry stays for hours after its machine has lost the address. Next hops have their own probes.
    """
    if request.verdict != "delivered":
        return None
    walk = request.walk
    receiver = request.sent.sender.topology.interface(request.end)
    for number in walk.way_to(walk.reached[request.end]):
        step = walk.steps[number]
        if step.table not in (FLOATING_LEARNED.id, OUTER_LEARNED.id) or step.priority == REACHABLE:
            continue
        address = unresolved_address(walk, number, request.frame.fields)
        if receiver is not None and address in receiver.bare_ips:
            continue
        if step.priority == STALE:
            return request.leave_open(
                f"the gateway sends it to {request.end}, but has not heard from {address} for over "
                f"{REACHABLE_TIMEOUT} s, and will ask again when real traffic is sent to that address"
            )
        if step.table == OUTER_LEARNED.id:
            return request.leave_open(
                f"it leaves through {request.end}, but the gateway has not yet learned the MAC address of "
                f"neighbour {address}, and will ask when real traffic is sent to that address"
            )
    return None


HOOKS = TraceHooks(
    receive=_doubt_memory,
    stages=(StageDefinition("router", (ROUTE, MTU, NEIGHBOUR, FLOATING, FLOATING_KNOWN), _router_stages),),
    drops={
        ROUTE.id: _explain_unrouted,
        MTU.id: _explain_too_large,
        NEIGHBOUR.id: _explain_unknown_neighbour,
        FLOATING.id: _explain_unknown_neighbour,
        FLOATING_KNOWN.id: _explain_unresolved,
        L2_LOOKUP.id: _explain_unjudged,
    },
)
