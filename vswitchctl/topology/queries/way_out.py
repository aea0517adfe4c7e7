"""Find the networks from which packets can leave the topology."""

from collections.abc import Iterable, Iterator

from vswitchctl.model.derived import GRAPH, derived
from vswitchctl.model.document.node_index import index_nodes, nodes_of_type
from vswitchctl.model.document.nodes import LinuxBridge, Tun, Uplink
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.identifiers import strip_prefix_length
from vswitchctl.topology.queries.routing import next_hop_network


@derived(*GRAPH)
def networks_with_way_out(topology: Topology) -> frozenset[str]:
    """Return the networks that border on the outside, and those that are routed to such a network.

    A VLAN may only join the hosts, so it counts as a border only if something in the file routes into it.
    """
    bridged = bridged_networks(topology)
    borders = bridged & {network for network, _ in _next_hops(topology)}
    # The file does not have the routes of a firewall, so any of its bridged networks may lead outside.
    borders |= {network for network, reached in _next_hop_steps(topology) if reached & bridged}
    return networks_leading_to(topology, borders)


def bridged_networks(topology: Topology) -> set[str]:
    """Return the networks of uplinks and external Linux bridges. A host port is a dead end."""
    networks = {bridge.network for bridge in nodes_of_type(topology, LinuxBridge).values() if bridge.external}
    for uplink in nodes_of_type(topology, Uplink).values():
        networks.update(filter(None, (uplink.network, *uplink.trunk)))
    return networks


def networks_leading_to(topology: Topology, borders: Iterable[str]) -> frozenset[str]:
    """Return the borders, the networks of TUN devices, and the networks that are routed to one of them."""
    found = set(borders)
    for tun in nodes_of_type(topology, Tun).values():
        found.update(interface.network for interface in tun.interfaces.values())
    steps = [*_router_steps(topology), *_next_hop_steps(topology)]
    while further := {network for network, reached in steps if network not in found and reached & found}:
        found |= further
    return frozenset(found)


def _router_steps(topology: Topology) -> Iterator[tuple[str, set[str]]]:
    """Yield each network of a router with the networks to which that router leads."""
    for router in topology.routers.values():
        reached = set(filter(None, (*router.networks, router.outside)))
        for network in router.networks:
            yield network, reached


def _next_hop_steps(topology: Topology) -> Iterator[tuple[str, set[str]]]:
    """Yield each network whose next hop is an endpoint, such as a firewall, with that endpoint's networks."""
    hops = set(_next_hops(topology))
    for network in {network for network, _ in hops}:
        for _, name, node in index_nodes(topology).members.get(network, ()):
            if len(node.interfaces) < 2:
                continue
            interface = node.interfaces[name]
            shared = (strip_prefix_length(pair.ip) for pair in interface.allowed if pair.ip)
            if any((network, address) in hops for address in (*interface.bare_ips, *shared)):
                yield network, {other.network for other in node.interfaces.values()}


def _next_hops(topology: Topology) -> Iterator[tuple[str, str]]:
    for name, network in topology.networks.items():
        if network.dhcp is not None and network.dhcp.gateway:
            yield name, network.dhcp.gateway
    for router in topology.routers.values():
        for route in router.routes:
            if hop_network := next_hop_network(topology, router, route):
                yield hop_network, route.via
