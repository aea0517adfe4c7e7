"""Continue a trace through the host of a `through_host` router, which forwards without our flows.

The functions mirror `rules.py`. They can read only the routes and addresses of this host, so a trace through
another exit host is handed over there unless it returns to a floating IP or a routed subnet.
"""

from ipaddress import ip_address
from typing import Final, NamedTuple

from vswitchctl.diagnostics.flows.packet_fields import Headers
from vswitchctl.diagnostics.tracing.decision import Decision, Drop
from vswitchctl.diagnostics.tracing.entry import Sender
from vswitchctl.diagnostics.tracing.exit_host import has_forward, list_exits
from vswitchctl.diagnostics.tracing.feature_hooks import Relay, TraceHooks, Translated
from vswitchctl.diagnostics.tracing.host_bridges import find_bridge_to_host
from vswitchctl.diagnostics.tracing.hosts import Hosts
from vswitchctl.diagnostics.tracing.legs import Leg, Objection, Sending
from vswitchctl.diagnostics.tracing.packet import address_of, protocol_and_port
from vswitchctl.drivers.through_host.exit_routes import find_inbound_obstacle, find_obstacle
from vswitchctl.drivers.through_host.routes import RouteLookup
from vswitchctl.errors import UserError
from vswitchctl.model.ip_protocols import PROTOCOL_NAMES
from vswitchctl.model.state.host_guard import GuardRule
from vswitchctl.model.views.health import DROPS_INBOUND
from vswitchctl.model.views.trace import TraceRequest
from vswitchctl.pipeline.tables import EXIT_GUARD
from vswitchctl.topology.queries.routing import AnyAddress
from vswitchctl.topology.queries.through_host import Exit, exits_on, find_exits, port_range
from vswitchctl.topology.resolved.nat import port_forwards

_REASONS: Final[dict[int | None, str]] = {
    GuardRule.OWN: "the destination is an address of the exit host, where only forwarded IPv4 ports are open",
    GuardRule.PEER: "the destination is the tunnel or cluster address of a host",
    GuardRule.PRIVATE: "the destination is in a private subnet of the exit host",
    GuardRule.OTHER_SOURCE: "the source address is not in a subnet of the router",
}


def _explain_drop(drop: Drop) -> Decision | None:
    reason = _REASONS.get(drop.step.priority)
    return None if reason is None else drop.with_reason(reason)


def _apply_port_forward(
    hosts: Hosts, source: Sender, request: TraceRequest, headers: Headers
) -> Translated | None:
    """Translate the host's addresses in a trace that starts at the uplink of a router behind this host."""
    address = address_of(request.to)
    if translated := _apply_host_source(hosts, source, request, headers):
        return translated
    if not address:
        return None
    protocol, port = protocol_and_port(request, headers)
    for exit_ in exits_on(source.stored, hosts.names.host):
        if exit_.uplink == source.end and has_forward(exit_, ip_address(address), protocol, port):
            if ":" in address:
                return _apply_ipv6_forward(source, exit_, request, headers)
            ipv4_transit = exit_.transits[0]
            sender = address_of(headers.get("nw_src"))
            if sender and any(ip_address(sender) in prefix for prefix in exit_.bridged):
                headers = {**headers, "nw_src": str(ipv4_transit.host)}
            return Translated(request.model_copy(update={"to": str(ipv4_transit.router)}), headers)
    return None


def _apply_host_source(
    hosts: Hosts, source: Sender, request: TraceRequest, headers: Headers
) -> Translated | None:
    """Give an IPv6 packet of the host the source by which rules know the host's port."""
    sender = address_of(headers.get("ipv6_src"))
    for exit_ in exits_on(source.stored, hosts.names.host):
        if exit_.uplink == source.end and exit_.host_source and sender == str(exit_.transits[1].host):
            return Translated(request, {**headers, "ipv6_src": str(exit_.host_source)})
    return None


def _apply_ipv6_forward(source: Sender, exit_: Exit, request: TraceRequest, headers: Headers) -> Translated:
    """Aim a request at the target of the IPv6 forward that takes it."""
    address = ip_address(address_of(request.to))
    protocol, port = protocol_and_port(request, headers)
    protocol = protocol.removesuffix("6")
    entries = port_forwards(source.topology, exit_.router, version=6)
    entry = next(one for one in entries if one.address == int(address) and one.takes(protocol, port))
    (target,) = entry.targets
    if target.inside is None:
        raise UserError(f"the port forward leads to {target.name}, which has not joined", "start that VM")
    inner_port = target.port or port
    if f"{protocol}_dst" in headers:
        headers = {**headers, f"{protocol}_dst": str(inner_port)}
    entering = request.model_copy(update={"to": str(target.inside.ip), "port": inner_port})
    remark = f"the host forwards port {port} of {address} to port {inner_port} of {target.inside.ip}"
    return Translated(entering, headers, remark)


def _admit(hosts: Hosts, sent: Sending) -> Objection | None:
    """Object to a packet from the uplink of an exit if its host would not pass the packet to it."""
    source = sent.sender
    exit_ = next((exit_ for exit_ in find_exits(source.topology) if exit_.uplink == source.end), None)
    connection = sent.packet.connection
    if exit_ is None or connection is None:
        return None
    host = hosts.names.host
    sender = ip_address(connection.source)
    protocol = PROTOCOL_NAMES.get(int(connection.protocol), "")
    destination = ip_address(connection.destination)
    port = int(connection.destination_port)
    named_ports = (ports for (other, ports), _ in exit_.port_addresses if other == protocol)
    is_named = destination == exit_.transits[0].router and any(
        port in port_range(text) for text in named_ports
    )
    if destination.version == 6:
        is_named = source.is_forwarded
    if exit_ in exits_on(source.stored, host):
        if sender == exit_.host_source:
            return None
        exit_devices = {other.device for _, other in list_exits(hosts.names.intent, host)}
        reason = find_inbound_obstacle(exit_, sender, destination, exit_devices, is_named=is_named)
        if not is_named and _is_closed_to(exit_, sender, destination):
            reason = f"{destination} is unique local. To reach it, add a forward with an IPv6 'host_address'"
        if reason:
            return Objection("dropped", f"the host drops the packet, because {reason}")
        return _check_firewall(hosts, exit_, sender)
    if not is_named and any(sender in prefix for prefix in exit_.opened):
        sentence = (
            f"the exit host drops the packet unless its default route leads to {sender}. To find out, "
            f"trace the packet on host {exit_.host or source.stored.home}"
        )
        return Objection("unknown", sentence)
    return None


def _is_closed_to(exit_: Exit, sender: AnyAddress, destination: AnyAddress) -> bool:
    """Check whether a packet is for a unique local prefix, which only the host's own programs reach."""
    if sender == exit_.transits[-1].host or not any(destination in one for one in exit_.unique_local):
        return False
    with RouteLookup() as lookup:
        return not lookup.devices_with(sender)


def _check_firewall(hosts: Hosts, exit_: Exit, sender: AnyAddress) -> Objection | None:
    """Doubt a connection that this host forwards if its firewall has dropped the last one.

    Only a real connection shows whether the firewall has changed since then.
    """
    for fault in hosts.faults.of(hosts.names.host).all:
        if fault.name == exit_.device and fault.condition == DROPS_INBOUND:
            with RouteLookup() as lookup:
                if not lookup.devices_with(sender):
                    sentence = "the host's firewall has dropped the last connection, and may drop this one"
                    return Objection("unknown", f"{sentence}. {fault.remedy}")
    return None


def _receive(hosts: Hosts, request: Leg) -> Objection | None:
    """Object to a packet that has reached an exit host if that drops it, or passes it to another topology."""
    source = request.sent.sender
    way_out = _find_way_out(request)
    if way_out is None:
        return None
    if way_in := _find_way_in(hosts, request, way_out):
        if way_in.topology == source.topology.name:
            return None
        return request.leave_open("the host passes it to another topology, which the trace does not enter")
    if request.end != way_out.uplink or way_out not in exits_on(source.stored, hosts.names.host):
        return None
    sender, destination = map(ip_address, request.frame.addresses)
    reason = find_obstacle(way_out, sender, destination)
    return Objection("dropped", f"the host drops the packet, because {reason}") if reason else None


def _relay(hosts: Hosts, request: Leg) -> Relay | None:
    way_out = _find_way_out(request)
    way_in = _find_way_in(hosts, request, way_out) if way_out else None
    if way_out is None or way_in is None:
        return None
    sender, destination = map(ip_address, request.frame.addresses)
    transit = next(
        transit for transit in way_in.exit.transits if transit.subnet.version == destination.version
    )
    # The host masquerades a private source. A port forward translates both addresses.
    is_masqueraded = way_in.is_forward or not _is_public(way_out, sender)
    return Relay(
        way_in.exit.uplink,
        way_in.exit.router,
        source=str(transit.host if is_masqueraded else sender),
        destination=str(transit.router if way_in.is_forward else destination),
    )


def _find_way_out(request: Leg) -> Exit | None:
    """Return the exit of the router whose host gets a request, through its uplink or an adopted bridge."""
    if request.switching.verdict != "delivered" or request.frame.connection is None:
        return None
    topology = request.sent.sender.topology
    bridge = find_bridge_to_host(request)
    for exit_ in find_exits(topology):
        if exit_.uplink == request.end != request.sent.sender.end:
            return exit_
        if bridge and bridge in exit_.bridges:
            return exit_
    return None


class _WayIn(NamedTuple):
    topology: str
    exit: Exit
    is_forward: bool


def _find_way_in(hosts: Hosts, request: Leg, way_out: Exit) -> _WayIn | None:
    """Return the exit that has a port forward or a public prefix for a packet that its host has got."""
    stored = request.sent.sender.stored
    is_here = way_out in exits_on(stored, hosts.names.host)
    exit_host = hosts.names.host if is_here else (way_out.host or stored.home)
    _, destination = request.frame.addresses
    address = ip_address(destination)
    protocol, port = protocol_and_port(TraceRequest(source=""), request.frame.fields)
    for topology, exit_ in list_exits(hosts.names.intent, exit_host):
        is_forward = is_here and address.version == 4 and has_forward(exit_, address, protocol, port)
        if is_forward or _is_public(exit_, address):
            return _WayIn(topology, exit_, is_forward)
    return None


def _is_public(exit_: Exit, address: AnyAddress) -> bool:
    return any(address in prefix for prefix in exit_.public)


HOOKS = TraceHooks(
    drops={EXIT_GUARD.id: _explain_drop},
    translate=_apply_port_forward,
    admit=_admit,
    receive=_receive,
    relay=_relay,
)
