"""Find the endpoint to which NAT sends a traced packet, and the other targets of a port forward."""

from collections.abc import Callable, Iterator, Sequence
from ipaddress import IPv4Address

from vswitchctl.diagnostics.flows.names import HostNames
from vswitchctl.diagnostics.flows.packet_fields import Headers
from vswitchctl.diagnostics.tracing.entry import Sender
from vswitchctl.diagnostics.tracing.hosts import Hosts
from vswitchctl.diagnostics.tracing.legs import Transcript
from vswitchctl.diagnostics.tracing.packet import address_of, first_packet, protocol_and_port
from vswitchctl.diagnostics.tracing.path import Walker
from vswitchctl.diagnostics.tracing.site_faults import HostDown
from vswitchctl.errors import UserError
from vswitchctl.model.views.trace import TraceRequest
from vswitchctl.pipeline.client_shares import FIRST_PORT_BIT, count_shares
from vswitchctl.topology.queries.nat import outer_owner
from vswitchctl.topology.queries.routing import find_router
from vswitchctl.topology.resolved.nat import Inside, find_nat_entry
from vswitchctl.topology.similar_names import list_some


def find_traced_target(
    hosts: Hosts, source: Sender, address: str, request: TraceRequest, headers: Headers
) -> Inside | None:
    """Return the target to which NAT forwards a packet for an outside address, or None.

    If a port forward has several targets, only the switch knows the target, because the choice depends on
    health checks and on existing connections. A preliminary trace then finds the target.
    """

    def ask_switch(targets: Sequence[Inside]) -> Inside:
        addresses = {address for address, _ in _find_translated_destinations(hosts, source, request, headers)}
        for target in targets:
            if str(IPv4Address(target.address)) in addresses:
                return target
        return targets[0]

    topology = source.topology
    source_router = find_router(topology, source.network)
    nat_router = topology.routers.get(outer_owner(topology, address) or "")
    if source_router and nat_router and source_router.outside not in (None, nat_router.outside):
        return None  # The packet first leaves the topology through the uplink of its own router.
    protocol, port = protocol_and_port(request, headers)
    entry = find_nat_entry(topology, address, protocol, port)
    targets = entry.insides if entry else []
    return ask_switch(targets) if len(targets) > 1 else next(iter(targets), None)


def compare_other_targets(
    traced: Transcript,
    hosts: Hosts,
    request: TraceRequest,
    headers: Headers,
    trace: Callable[[Headers], Transcript],
) -> Iterator[str]:
    """Name the targets of a port forward with which a new connection has another result.

    `trace` repeats the trace with other headers.
    """
    if request.has_state:
        return
    protocol, _ = protocol_and_port(request, headers)
    works = traced.loss is None
    differing = []
    for port, address in _list_other_targets(hosts, traced.source, request, headers):
        try:
            other = trace(headers | {f"{protocol}_src": str(port)})
            name = other.to
            other_works = other.loss is None
        except UserError, HostDown:  # The target is not connected, or its host is down.
            name = address
            other_works = False
        if other_works != works:
            differing.append(f"{name} (source port {port})")
    if differing:
        result = "fails" if works else "works"
        yield f"the port forward has other targets, and the connection {result} with {list_some(differing)}"


def _list_other_targets(
    hosts: Hosts, source: Sender, request: TraceRequest, headers: Headers
) -> Iterator[tuple[int, str]]:
    """Yield a source port and the address of each further target that the switch can choose."""
    address = address_of(request.to or headers.get("nw_dst"))
    protocol, port = protocol_and_port(request, headers)
    entry = find_nat_entry(source.topology, address, protocol, port) if address else None
    targets = entry.insides if entry else []
    if len(targets) < 2:
        return
    seen = _find_translated_destinations(hosts, source, request, headers)
    source_port = int(headers.get(f"{protocol}_src") or request.source_port)
    # These source ports lead to all other shares, whatever the hash of the client's address is.
    for share in range(1, count_shares(len(targets))):
        if not seen or len(seen) == len(targets):
            return
        other_port = source_port ^ (share << FIRST_PORT_BIT)
        other_headers = headers | {f"{protocol}_src": str(other_port)}
        found = _find_translated_destinations(hosts, source, request, other_headers) - seen
        seen |= found
        yield from ((other_port, target_address) for target_address, _ in found)


def _find_translated_destinations(
    hosts: Hosts, source: Sender, request: TraceRequest, headers: Headers
) -> set[tuple[str, str]]:
    """Follow a packet without judging it, and return the address and the port that NAT sends it to."""

    def cross(node: str) -> HostNames:
        try:
            return hosts.cross(source.stored, node)
        except HostDown:  # The final trace reports the failed host if the packet needs that host.
            return hosts.names.without_bridge(node)

    packet = first_packet(request, headers, source, None)
    if not packet.has_route:
        return set()
    walk = Walker(hosts.appctl, hosts.names, packet, {}, cross=cross).from_port(source.bridge, source.port)
    return {translation.after for translation in walk.translations if translation.side == "dst"}
