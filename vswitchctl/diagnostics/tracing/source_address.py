"""Start a trace at the endpoint through which the packets of a source address enter."""

from ipaddress import ip_address, ip_network

from vswitchctl.diagnostics.flows.packet_fields import parse_headers
from vswitchctl.diagnostics.tracing.entry import Sender
from vswitchctl.errors import UserError
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.views.trace import TraceRequest
from vswitchctl.topology.queries.routing import find_router, next_hop_network
from vswitchctl.topology.resolved.endpoints import endpoints_in
from vswitchctl.topology.resolved.lookup import Match, parse_address, require_one


def without_prefix_lengths(request: TraceRequest) -> TraceRequest:
    """Turn an end such as '10.1.0.11/24', which the lists show, into its address."""
    ends = {"source": request.source, "to": request.to}
    return request.model_copy(update={key: parse_address(text or "") or text for key, text in ends.items()})


def start_at(request: TraceRequest, entry: Match, address: str) -> TraceRequest:
    """Return the request for a packet that an endpoint sends with a source address."""
    version = ip_address(address).version
    if parse_headers(request.packet).keys() & {"nw_src", "ipv6_src"}:
        raise UserError(
            f"both the source {address} and --packet give the source address",
            "name the endpoint as the source, or remove the address from --packet",
        )
    if request.version not in (None, version):
        raise UserError(f"the source {address} is not an IPv{request.version} address", "omit --ip")
    packet = request.packet
    if Sender(*entry, bridge="", port=0).addresses(version) != [address]:
        packet = ",".join(filter(None, (packet, f"ip_src={address}")))
    return request.model_copy(update={"source": entry.full_name, "packet": packet, "version": version})


def find_next_hop_before(intent: Intent, address: str, target: Sender | None) -> Match | None:
    """Return the endpoint to which a router sends an address, such as the TUN device of a VPN client.

    A default route does not count, because a packet from the internet enters through an uplink.
    """
    parsed = ip_address(address)
    hops: dict[str, Match] = {}
    for stored in [target.stored] if target else intent.values():
        topology = stored.topology
        subnets = [ip_network(text) for network in topology.networks.values() for text in network.subnets]
        own_length = max((subnet.prefixlen for subnet in subnets if parsed in subnet), default=0)
        own_router = find_router(topology, target.network) if target else None
        for router in [own_router] if own_router else topology.routers.values():
            routes = [route for route in router.routes if parsed in ip_network(route.to)]
            best = max(routes, key=lambda route: ip_network(route.to).prefixlen, default=None)
            if best is None or ip_network(best.to).prefixlen <= own_length:
                continue
            for endpoint in endpoints_in(topology, next_hop_network(topology, router, best) or ""):
                if best.via in endpoint.interface.bare_ips:
                    match = Match(stored, endpoint.name)
                    hops[match.full_name] = match
    return require_one(address, list(hops.values())) if hops else None
