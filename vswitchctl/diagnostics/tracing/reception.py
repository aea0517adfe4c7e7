"""Decide whether a packet that the flows deliver is also taken by its receiver, or let in by its host."""

from collections.abc import Iterator
from contextlib import suppress
from ipaddress import ip_address

from vswitchctl.diagnostics.tracing.conntrack_entries import PORT_PROTOCOLS
from vswitchctl.diagnostics.tracing.destination import other_networks_of_router
from vswitchctl.diagnostics.tracing.entry import Sender
from vswitchctl.diagnostics.tracing.feature_hooks import Relay, TraceHooks, find_service
from vswitchctl.diagnostics.tracing.first_hop import declaring_ends, find_impersonated_end, holding_ends
from vswitchctl.diagnostics.tracing.hosts import Hosts
from vswitchctl.diagnostics.tracing.legs import Leg, Objection, Sending
from vswitchctl.diagnostics.tracing.packet import Packet, address_of
from vswitchctl.errors import UserError
from vswitchctl.feature import load_hooks
from vswitchctl.model.document.nodes import LinuxBridge, Uplink
from vswitchctl.model.document.topology import Topology
from vswitchctl.topology.queries.nat import outer_owner
from vswitchctl.topology.queries.routing import find_router, routed_ipv6_prefixes, uplinks_of


def find_refusal_at_entry(hosts: Hosts, sent: Sending) -> Objection | None:
    """Return the reason why a request does not get to the port at which its trace begins."""
    if sent.answers is not None:
        return None
    refusals = (hooks.admit(hosts, sent) for hooks in load_hooks(TraceHooks).values() if hooks.admit)
    return next(filter(None, refusals), None)


def find_objection(hosts: Hosts, leg: Leg) -> Objection | None:
    if leg.sent.answers is not None:
        return _check_reply(leg, leg.sent.answers)
    return next(filter(None, _list_objections(hosts, leg)), None)


def find_receiver(hosts: Hosts, request: Leg) -> Sender | None:
    """Return the one endpoint that takes a request as its own. Reaching its Linux bridge is enough."""
    source, named = request.sent.sender, request.sent.endpoint
    if named is not None and request.switching.receivers == {named.via or named.end}:
        return named
    is_unicast = len(request.switching.receivers) == 1 and not request.sent.packet.is_for_group
    if is_unicast and source.topology.interface(request.end) and not request.sent.goal.is_next_hop:
        return hosts.find_endpoint(f"{source.topology.name}/{request.end}")
    if isinstance(source.topology.nodes.get(request.end), LinuxBridge) and (
        holder := _find_holder(request, request.last_network)
    ):
        with suppress(UserError):  # The holder is not connected, which is an objection.
            receiver = hosts.find_endpoint(f"{source.topology.name}/{holder}")
            return receiver if receiver.via == request.end else None
    return None


def _find_holder(request: Leg, network: str) -> str:
    """Return the endpoint that declares or owns a packet's destination in a network, or ''."""
    _, address = request.frame.addresses
    return holding_ends(request.sent.sender.topology, address_of(address)).get(network, "")


def _list_objections(hosts: Hosts, request: Leg) -> Iterator[Objection | None]:
    source = request.sent.sender
    receiver = find_receiver(hosts, request)
    has_left = request.verdict == "delivered" and not source.topology.interface(request.end)
    # A switch does not send a frame back into the Linux bridge from which it has come.
    stays_bridged = bool(source.via) and request.switching.is_miss and not request.switching.loss
    if service := find_service(request):
        refusal = service.explain_refusal(source.topology, source.network, request.sent.packet.fields)
        yield Objection("dropped", refusal) if refusal else None
        return
    if receiver is not None and request.verdict == "delivered":
        yield _check_source_address(request, receiver)
    elif (has_left or stays_bridged) and not request.sent.goal.end and request.sent.endpoint is None:
        yield _check_own_address(request)
    for hooks in load_hooks(TraceHooks).values():
        if hooks.receive is not None:
            yield hooks.receive(hosts, request)
    if has_left and not find_relay(hosts, request):
        yield _doubt_return(request)


def find_relay(hosts: Hosts, request: Leg) -> Relay | None:
    """Return where a request enters the switches again after it has left them."""
    relays = (hooks.relay(hosts, request) for hooks in load_hooks(TraceHooks).values() if hooks.relay)
    return next(filter(None, relays), None)


def _check_source_address(request: Leg, receiver: Sender) -> Objection | None:
    """Stop a packet that has the receiver's own address as its source.

    Linux discards it in IPv4 (fib_validate_source in net/ipv4/fib_frontend.c), and replies to itself in IPv6.
    """
    address, _ = request.frame.addresses
    if find_impersonated_end(request.sent.sender, receiver, address) != receiver.end:
        return None
    outcome = "discards it" if request.frame.ip_version == 4 else "can reply only to itself"
    return Objection(
        "dropped", f"{receiver.end} gets the packet from its own address {address}, and so {outcome}"
    )


def _check_own_address(request: Leg) -> Objection | None:
    """Stop a packet that leaves the topology although its destination address belongs to it."""
    source, packet = request.sent.sender, request.frame
    _, address = packet.addresses
    router = find_router(source.topology, source.network)
    outside = source.topology.networks.get(router.outside or "") if router else None
    if packet.ip_version == 6 and outside and address in (outside.gateway or ()):
        return Objection("dropped", f"the router answers at {address} only to the outside network")
    # A router sends a packet for an absent endpoint of another network along its default route.
    for network in (request.last_network, *other_networks_of_router(source)):
        if holder := _find_holder(request, network):
            return Objection("dropped", f"{address} belongs to {holder}, which is not connected now")
    return None


def _doubt_return(request: Leg) -> Objection | None:
    """Leave the verdict open if a packet leaves through an uplink although its destination is inside."""
    topology = request.sent.sender.topology
    end = request.end
    _, address = request.frame.addresses
    is_only_exit = isinstance(topology.nodes.get(end), Uplink) and request.walk.reached.keys() == {end}
    if address and is_only_exit and _can_return(topology, address, end):
        return request.leave_open(f"it leaves through {end}, and only an outside system can send it back in")
    return None


def _can_return(topology: Topology, address: str, uplink: str) -> bool:
    """Check whether a router or an endpoint would accept a packet that has left through an uplink."""
    parsed = ip_address(address)
    networks = []
    for name, router in topology.routers.items():
        if router.outside and any(parsed in prefix for prefix in routed_ipv6_prefixes(topology, router)):
            # A routed IPv6 prefix is reachable unless the uplink belongs to a network behind the router.
            return all(uplink not in uplinks_of(topology, inside) for inside in router.networks)
        if router.outside and outer_owner(topology, address) == name:
            networks.append(router.outside)
    networks += declaring_ends(topology, str(parsed))
    # The packet can return if one of these networks has uplinks, but not the one through which it left.
    uplinks_per_network = (uplinks_of(topology, name) for name in networks)
    return any(uplinks and uplink not in uplinks for uplinks in uplinks_per_network)


def _check_reply(reply: Leg, request: Leg) -> Objection | None:
    """Stop a reply to which a controller's flows give other addresses or ports than its request had."""
    if not request.walk.controlled or reply.verdict != "delivered":
        return None
    mismatch = _find_reply_mismatch(request.sent.packet, reply.frame)
    return Objection("elsewhere", f"it reaches {reply.sent.to} {mismatch}") if mismatch else None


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
