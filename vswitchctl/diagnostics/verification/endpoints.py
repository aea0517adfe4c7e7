"""Determine the switch, the IP addresses and the routes of each endpoint.

Only routes through the endpoint's own interface count, as for a Linux socket with SO_BINDTODEVICE. The routes
inside a VM are unknown, so a VM is assumed to have a default route through its network's gateway.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

from vswitchctl.model.identifiers import split_end
from vswitchctl.model.topology import Bridge, EndpointNode, Interface, LinuxBridge, Namespace, Topology, Vm
from vswitchctl.topology.graph.paths import LinkIndex, build_network_graph, wires
from vswitchctl.topology.queries.acl_verdicts import ADDRESS_BITS, parse_ip_address
from vswitchctl.topology.queries.routing import default_gateways, next_hop_network, routed_subnets, router_of
from vswitchctl.topology.queries.virtual_ips import sort_virtual_ips_last

Address = tuple[int, int]
"""An `Address` holds the IP version and the IP address as an integer."""


class Subnet(NamedTuple):
    version: int
    first: int
    length: int

    def holds(self, address: Address) -> bool:
        version, number = address
        return (
            version == self.version and not (number ^ self.first) >> ADDRESS_BITS[self.version] - self.length
        )

    @classmethod
    def of(cls, text: str) -> Subnet:
        """Parse a prefix ('10.1.0.0/24') or an interface address ('10.1.0.11/24') into a subnet."""
        address, _, length = text.partition("/")
        version, number = parse_ip_address(address)
        host_bits = ADDRESS_BITS[version] - int(length)
        return cls(version, number >> host_bits << host_bits, int(length))


class HostRoute(NamedTuple):
    """A route of an endpoint. `via` is the next hop, or None if the destination is on-link."""

    to: Subnet
    via: Address | None


class RouterRoute(NamedTuple):
    """A route of a router. `via` is the next hop in `network`, or None for a connected subnet."""

    to: Subnet
    network: str
    via: Address | None


@dataclass(frozen=True, slots=True)
class RoutingTable:
    name: str
    ways: tuple[RouterRoute, ...]
    gateways: frozenset[Address]
    entered: frozenset[tuple[str, int]]
    """This set has a (network name, IP version) pair for each gateway address of the router."""


@dataclass(frozen=True, slots=True)
class PlacedEndpoint:
    """An endpoint with the switch, addresses and routes that determine what it can reach.

    A network can be split into layer 2 segments that have no link between them.

    - `part` is the index of the endpoint's own segment, or -1 if the endpoint is unplugged.
    - `entries` lists the segments that the endpoint can reach through its gateway.
    - `addresses` has the primary IPv4 and IPv6 addresses, whereas `all` has every address.
    """

    end: str
    node: str
    network: str
    tenant: str
    switch: str
    part: int
    entries: frozenset[tuple[str, int]]
    addresses: dict[int, int]
    all: frozenset[Address]
    routes: tuple[HostRoute, ...]
    acls: tuple[str, ...]
    checked: bool
    dhcp_server: bool


class NetworkComponents:
    """A cache that says which switches of a network are connected to each other at layer 2."""

    def __init__(self, topology: Topology, links: LinkIndex) -> None:
        self._topology = topology
        self._links = links
        self._components: dict[str, dict[str, int]] = {}

    def of(self, network: str) -> dict[str, int]:
        """Map each switch of a network to a segment ID. Connected switches get the same ID."""
        import networkx as nx

        if network not in self._components:
            components = nx.connected_components(build_network_graph(self._topology, network, self._links))
            self._components[network] = {
                switch: number
                for number, component in enumerate(sorted(components, key=min))
                for switch in component
            }
        return self._components[network]


def placed_endpoints(topology: Topology) -> tuple[PlacedEndpoint, ...]:
    """Return the switch, addresses and routes of each endpoint, in the order of the topology file.

    Interfaces that are configured to bypass the switch are omitted.
    """
    links = wires(topology)
    parts = NetworkComponents(topology, links)
    routers = router_of(topology)
    tables = routing_tables(topology)
    defaults = {
        f"{name}:{interface}": list(routes)
        for name, node in topology.nodes.items()
        if isinstance(node, Namespace)
        for interface, routes in _default_routes(topology, node).items()
    }
    routing_bridges = find_routing_bridges(topology, links)
    routable: dict[tuple[str, str], frozenset[tuple[str, int]]] = {}
    endpoints = []
    for end, interface in topology.endpoints().items():
        if interface.bypass:
            continue
        name = split_end(end).node
        network = interface.network
        node = topology.nodes[name]
        # The assertion is only for the type checker: every endpoint belongs to an `EndpointNode`.
        assert isinstance(node, EndpointNode)  # noqa: S101
        switch = links.attached.get(network, {}).get(end, "")
        router = tables.get(routers.get(network, ""))
        if router and (network, switch) not in routable:
            bridges = routing_bridges.get(switch, ())
            routable[network, switch] = _find_routable_components(parts, router, bridges, topology, network)
        entries = routable.get((network, switch), frozenset())
        addresses = [
            parse_ip_address(text.partition("/")[0]) for text in sort_virtual_ips_last(topology, end)
        ]
        first_by_version: dict[int, int] = {}
        for version, number in addresses:
            first_by_version.setdefault(version, number)
        endpoints.append(
            PlacedEndpoint(
                end, name, network, topology.networks[network].tenant, switch,
                parts.of(network).get(switch, -1), entries, first_by_version, frozenset(addresses),
                tuple(
                    _interface_routes(topology, node, interface, defaults.get(end, []), network in routers)
                ),
                interface.enforced_acls, interface.port_security, interface.dhcp_server,
            )
        )  # fmt: skip
    return tuple(endpoints)


def _default_routes(topology: Topology, node: Namespace) -> dict[str, list[HostRoute]]:
    routes: dict[str, list[HostRoute]] = {}
    for interface, to, gateway in default_gateways(topology, node):
        routes.setdefault(interface, []).append(HostRoute(Subnet.of(to), parse_ip_address(gateway)))
    return routes


def _interface_routes(
    topology: Topology, node: EndpointNode, interface: Interface, defaults: list[HostRoute], routed: bool
) -> Iterator[HostRoute]:
    subnets = [Subnet.of(text) for text in interface.ip]
    yield from (HostRoute(subnet, None) for subnet in dict.fromkeys(subnets))
    yield from defaults
    if isinstance(node, Vm):
        if routed:
            yield from _vm_default_routes(topology, interface, subnets)
        return
    for route in node.routes:
        via = parse_ip_address(route.via)
        candidates = (
            attached
            for attached in node.interfaces.values()
            if any(Subnet.of(text).holds(via) for text in attached.ip)
        )
        # If several interfaces lead to the next hop, the kernel uses the interface that was configured first.
        if next(candidates, None) is interface:
            yield HostRoute(Subnet.of(route.to), via)


def _vm_default_routes(topology: Topology, interface: Interface, near: list[Subnet]) -> Iterator[HostRoute]:
    for gateway in routed_subnets(topology.networks[interface.network]).values():
        via = parse_ip_address(str(gateway))
        if any(subnet.holds(via) for subnet in near):
            yield HostRoute(Subnet(via[0], 0, 0), via)


def routing_tables(topology: Topology) -> dict[str, RoutingTable]:
    """Return the routing table of each router, with connected subnets before static routes."""
    tables = {}
    for name, router in topology.routers.items():
        subnets = {network: routed_subnets(topology.networks[network]) for network in router.networks}
        routes = [
            RouterRoute(Subnet.of(str(net)), network, None)
            for network, nets in subnets.items()
            for net in nets
        ]
        for route in router.routes:
            network = next_hop_network(topology, router, route)
            # IPv4 leaves through NAT, which `Paths.check_nat` covers.
            if network is not None and (network != router.outside or ":" in route.via):
                routes.append(RouterRoute(Subnet.of(route.to), network, parse_ip_address(route.via)))
        gateways = {
            parse_ip_address(text)
            for network in router.networks
            for text in topology.networks[network].gateway
        }
        entered = {(network, net.version) for network, nets in subnets.items() for net in nets}
        tables[name] = RoutingTable(name, tuple(routes), frozenset(gateways), frozenset(entered))
    return tables


def find_routing_bridges(topology: Topology, links: LinkIndex) -> dict[str, tuple[str, ...]]:
    """Map each switch to the Open vSwitch bridges that act as its router.

    An Open vSwitch bridge maps to itself. A Linux bridge does not route, so it maps to the nearest Open
    vSwitch bridges.
    """
    bridges: dict[str, tuple[str, ...]] = {}
    import networkx as nx

    graph = nx.Graph()
    graph.add_nodes_from(links.switches)
    graph.add_edges_from((a, b) for a, b, _ in links.trunks)
    for switch in links.switches:
        if isinstance(topology.nodes[switch], Bridge):
            bridges[switch] = (switch,)
            continue
        visited = {switch}
        todo = [switch]
        ovs_bridges = set()
        while todo:
            for neighbour in graph.neighbors(todo.pop()):
                if isinstance(topology.nodes[neighbour], LinuxBridge) and neighbour not in visited:
                    visited.add(neighbour)
                    todo.append(neighbour)
                elif isinstance(topology.nodes[neighbour], Bridge):
                    ovs_bridges.add(neighbour)
        bridges[switch] = tuple(sorted(ovs_bridges))
    return bridges


def _find_routable_components(
    parts: NetworkComponents, router: RoutingTable, bridges: tuple[str, ...], topology: Topology, network: str
) -> frozenset[tuple[str, int]]:
    """Return the layer 2 segments that a router can reach from the given bridges.

    Each segment is a pair of a network name and a segment number.
    """
    networks = topology.routers[router.name].networks
    return frozenset(
        (routed_network, parts.of(routed_network)[bridge])
        for routed_network in networks
        for bridge in bridges
        if bridge in parts.of(routed_network)
    )
