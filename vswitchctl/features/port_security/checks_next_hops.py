"""Warn if port security drops what an endpoint routes for the endpoints that use it as their next hop."""

from collections.abc import Iterator
from ipaddress import ip_network

from vswitchctl.model.concerns import concerning
from vswitchctl.model.document.nodes import Namespace, only_network
from vswitchctl.model.document.topology import Topology
from vswitchctl.runtime.grouping import group_by, without_duplicates
from vswitchctl.topology.checks.subject import Issue, PlacedInterface, Subject, placed_interfaces


def check_routing_endpoints(subject: Subject) -> Iterator[Issue]:
    topology = subject.topology
    routes = group_by(without_duplicates(_list_routes(topology)), lambda route: route[:2])
    if not routes:
        return
    for placed in placed_interfaces(topology.nodes, lambda node, _: len(node.interfaces) > 1):
        interface = placed.interface
        hops = ((interface.network, address) for address in interface.bare_ips)
        destinations = [to for hop in hops for _, _, to in routes.get(hop, ())]
        dropped = [subnet for to in destinations for subnet in _list_dropped(topology, placed, to)]
        if not dropped or not _is_enforced(subject, placed):
            continue
        subnets = without_duplicates(dropped)
        entries = ", ".join(f'{{ip: "{subnet}"}}' for subnet in subnets)
        yield Issue(
            placed.path,
            f"endpoint '{placed.end}' is the next hop of other endpoints, but port security drops the "
            f"packets that it routes to them from {', '.join(subnets)}",
            f"add 'allowed: [{entries}]' to this interface, with any further subnets behind it",
            "warning",
            concerning("routed-packets-dropped", placed.end),
        )


def _list_routes(topology: Topology) -> Iterator[tuple[str, str, str]]:
    """Yield the network, the next hop and the destination of each route that the file gives to endpoints."""
    for name, network in topology.networks.items():
        if network.dhcp is None:
            continue
        if network.dhcp.gateway:
            yield name, network.dhcp.gateway, "0.0.0.0/0"
        yield from ((name, route.via, route.to) for route in network.dhcp.routes)
    for node in topology.nodes.values():
        if isinstance(node, Namespace) and node.routes:
            for interface in node.interfaces.values():
                yield from ((interface.network, route.via, route.to) for route in node.routes)


def _list_dropped(topology: Topology, placed: PlacedInterface, to: str) -> Iterator[str]:
    """Yield a destination unless a part of it is allowed. A default route stands for the node's subnets."""
    destination = ip_network(to)
    usable = (*placed.interface.subnets, *(pair.ip for pair in placed.interface.allowed if pair.ip))
    if any(ip_network(text).overlaps(destination) for text in usable):
        return
    if destination.prefixlen:
        yield to
        return
    for interface in placed.node.interfaces.values():
        network = topology.networks.get(interface.network)
        if network is not None and interface.network != placed.interface.network:
            yield from (subnet for subnet in network.subnets if ip_network(subnet).overlaps(destination))


def _is_enforced(subject: Subject, placed: PlacedInterface) -> bool:
    if not placed.interface.port_security or placed.end in dict(subject.behind_linux_bridges):
        return False
    bridge = subject.wires.attached.get(placed.interface.network, {}).get(placed.end, "")
    return not only_network(subject.topology.nodes.get(bridge))  # Port security needs flows.
