"""Find the endpoint to which NAT sends a traced packet."""

from __future__ import annotations

from collections.abc import Sequence
from ipaddress import IPv4Address

from vswitchctl.diagnostics.flows.names import HostNames
from vswitchctl.diagnostics.flows.packet_fields import Headers
from vswitchctl.diagnostics.tracing.entry import Sender
from vswitchctl.diagnostics.tracing.hosts import Hosts
from vswitchctl.diagnostics.tracing.packet import first_packet, protocol_and_port
from vswitchctl.diagnostics.tracing.path import Walker
from vswitchctl.diagnostics.tracing.site_faults import HostDown
from vswitchctl.model.views.trace import TraceRequest
from vswitchctl.topology.queries.nat import Target, find_nat_target, outer_owner
from vswitchctl.topology.queries.routing import router_of


def find_traced_target(
    hosts: Hosts, source: Sender, address: str, request: TraceRequest, headers: Headers
) -> str | None:
    """Return the interface to which NAT forwards a packet for an outside address, or None.

    If a port forward has several targets, only the switch knows the target, because the choice depends on
    health checks and on existing connections. A preliminary trace then finds the target.
    """

    def cross(node: str) -> HostNames:
        try:
            return hosts.cross(source.stored, node)
        except HostDown:  # The final trace reports the failed host if the packet needs that host.
            return hosts.names.without_bridge(node)

    def ask_switch(targets: Sequence[Target]) -> Target:
        packet = first_packet(request, headers, source, None)
        if not packet.has_route:
            return targets[0]
        walker = Walker(hosts.appctl, hosts.names, packet, {}, cross=cross)
        walk = walker.from_port(source.bridge, source.port)
        addresses = {translation.after[0] for translation in walk.translations if translation.side == "dst"}
        for target in targets:
            if str(IPv4Address(target.address)) in addresses:
                return target
        return targets[0]

    topology = source.topology
    source_router = topology.routers.get(router_of(topology).get(source.network, ""))
    nat_router = topology.routers.get(outer_owner(topology, address) or "")
    if source_router and nat_router and source_router.outside not in (None, nat_router.outside):
        return None  # The packet first leaves the topology through the uplink of its own router.
    protocol, port = protocol_and_port(request, headers)
    nat_target = find_nat_target(source.topology, address, protocol, port, ask_switch)
    return None if nat_target is None else f"{source.topology.name}/{nat_target.end}"
