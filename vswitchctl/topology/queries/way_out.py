"""Find the networks from which packets can leave the topology."""

from collections.abc import Iterator

from vswitchctl.model.derived import GRAPH, derived
from vswitchctl.model.document.nodes import EndpointNode, LinuxBridge, Tun, Uplink
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.identifiers import strip_prefix_length


@derived(*GRAPH)
def networks_with_way_out(topology: Topology) -> frozenset[str]:
    """Return the networks that border on the outside, and those that are routed to such a network."""
    found = set(_border_networks(topology))
    steps = [*_router_steps(topology), *_next_hop_steps(topology)]
    while further := {network for network, reached in steps if network not in found and reached & found}:
        found |= further
    return frozenset(found)


def _border_networks(topology: Topology) -> Iterator[str]:
    """Yield the networks of uplinks, external Linux bridges and TUN devices. A host port is a dead end."""
    for node in topology.nodes.values():
        if type(node) is Uplink:
            yield from filter(None, (node.network, *node.trunk))
        elif type(node) is LinuxBridge and node.external:
            yield node.network
        elif type(node) is Tun:
            yield from (interface.network for interface in node.interfaces.values())


def _router_steps(topology: Topology) -> Iterator[tuple[str, set[str]]]:
    """Yield each network of a router with the networks to which that router leads."""
    for router in topology.routers.values():
        reached = set(filter(None, (*router.networks, router.outside)))
        for network in router.networks:
            yield network, reached


def _next_hop_steps(topology: Topology) -> Iterator[tuple[str, set[str]]]:
    """Yield each network whose next hop is an endpoint, such as a firewall, with that endpoint's networks."""
    hops = set(_next_hops(topology))
    for node in topology.nodes.values():
        if not isinstance(node, EndpointNode) or len(node.interfaces) < 2:
            continue
        reached = {interface.network for interface in node.interfaces.values()}
        for interface in node.interfaces.values():
            shared = (strip_prefix_length(pair.ip) for pair in interface.allowed if pair.ip)
            if any((interface.network, address) in hops for address in (*interface.bare_ips, *shared)):
                yield interface.network, reached


def _next_hops(topology: Topology) -> Iterator[tuple[str, str]]:
    for name, network in topology.networks.items():
        if network.dhcp is not None and network.dhcp.gateway:
            yield name, network.dhcp.gateway
    for router in topology.routers.values():
        for name in filter(None, (*router.networks, router.outside)):
            yield from ((name, route.via) for route in router.routes)
