"""Endpoints with their segment of the network, their addresses, and the routing table of their host. Pure.

A host routes as Linux does for a socket bound to an interface (SO_BINDTODEVICE): by its subnets, the routes
through them, and its gateway. Virtual machines declare no routes; they are taken to have the default route
that their network's gateway offers.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

from vswitchctl.model.topology import (
    Bridge,
    EndpointNode,
    Interface,
    LinuxBridge,
    Namespace,
    Topology,
    Vm,
    split_end,
)
from vswitchctl.topology.graph.paths import Wires, segment, wires
from vswitchctl.topology.queries.acl_verdicts import BITS, parsed
from vswitchctl.topology.queries.routing import default_gateways, routed_subnets, router_of
from vswitchctl.topology.queries.virtual_ips import floating_last

Address = tuple[int, int]
"""IP version and number."""


class Subnet(NamedTuple):
    version: int
    first: int
    length: int

    def holds(self, address: Address) -> bool:
        version, number = address
        return version == self.version and not (number ^ self.first) >> BITS[self.version] - self.length

    @classmethod
    def of(cls, text: str) -> Subnet:
        """Of '10.1.0.0/24', and of an interface's '10.1.0.11/24'."""
        address, _, length = text.partition("/")
        version, number = parsed(address)
        host = BITS[version] - int(length)
        return cls(version, number >> host << host, int(length))


class HostRoute(NamedTuple):
    """via: the next hop, None where the destination is on-link."""

    to: Subnet
    via: Address | None


class RouterRoute(NamedTuple):
    """A router's route: to a subnet of one of its networks, or by a next hop in it."""

    to: Subnet
    network: str
    via: Address | None


@dataclass(frozen=True, slots=True)
class RoutingTable:
    name: str
    ways: tuple[RouterRoute, ...]
    gateways: frozenset[Address]
    entered: frozenset[tuple[str, int]]
    """(network, IP version) in which it has a gateway."""


@dataclass(frozen=True, slots=True)
class PlacedEndpoint:
    """An endpoint. addresses: the first of each IP version, a floating one only where it has no other.

    all: every address. routes: of its host.
    switch: '' where no link joins it to one. part: of its network, -1 likewise. entries: (network, part) that
    its packets to the gateway can be routed into.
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


class Parts:
    """The parts of a network: switches that links join."""

    def __init__(self, topology: Topology, links: Wires) -> None:
        self._topology = topology
        self._links = links
        self._of: dict[str, dict[str, int]] = {}

    def of(self, network: str) -> dict[str, int]:
        """Switch -> number of its part."""
        import networkx as nx

        if network not in self._of:
            components = nx.connected_components(segment(self._topology, network, self._links))
            self._of[network] = {
                switch: number
                for number, component in enumerate(sorted(components, key=min))
                for switch in component
            }
        return self._of[network]


def placed_endpoints(topology: Topology) -> tuple[PlacedEndpoint, ...]:
    """Every endpoint that does not bypass the switch, in the document's order."""
    links = wires(topology)
    parts = Parts(topology, links)
    routers, views = router_of(topology), routing_tables(topology)
    defaults = {
        f"{name}:{interface}": list(of)
        for name, node in topology.nodes.items()
        if isinstance(node, Namespace)
        for interface, of in _defaults(topology, node).items()
    }
    near = _bridges_near(topology, links)
    endpoints = []
    for end, interface in topology.endpoints().items():
        if interface.bypass:
            continue
        name, network = split_end(end)[0], interface.network
        node = topology.nodes[name]
        assert isinstance(node, EndpointNode)  # noqa: S101  # endpoints() has no other
        switch = links.attached.get(network, {}).get(end, "")
        router = views.get(routers.get(network, ""))
        entries = _entries(parts, router, near.get(switch, ()), topology, network) if router else frozenset()
        own = [parsed(text.partition("/")[0]) for text in floating_last(topology, end)]
        first: dict[int, int] = {}
        for version, number in own:
            first.setdefault(version, number)
        endpoints.append(
            PlacedEndpoint(
                end, name, network, topology.networks[network].tenant, switch,
                parts.of(network).get(switch, -1), entries, first, frozenset(own),
                tuple(_routes(topology, node, interface, defaults.get(end, []), network in routers)),
                interface.acls, interface.port_security, interface.dhcp_server,
            )
        )  # fmt: skip
    return tuple(endpoints)


def _defaults(topology: Topology, node: Namespace) -> dict[str, list[HostRoute]]:
    routes: dict[str, list[HostRoute]] = {}
    for interface, to, gateway in default_gateways(topology, node):
        routes.setdefault(interface, []).append(HostRoute(Subnet.of(to), parsed(gateway)))
    return routes


def _routes(
    topology: Topology, node: EndpointNode, interface: Interface, defaults: list[HostRoute], routed: bool
) -> Iterator[HostRoute]:
    near = [Subnet.of(text) for text in interface.ip]
    yield from (HostRoute(subnet, None) for subnet in dict.fromkeys(near))
    yield from defaults
    if isinstance(node, Vm):
        if routed:
            yield from _offered(topology, interface, near)
        return
    for route in node.routes:
        via = parsed(route.via)
        by = (
            attached
            for attached in node.interfaces.values()
            if any(Subnet.of(text).holds(via) for text in attached.ip)
        )
        # Of several ways to the next hop the kernel takes the first that was made.
        if next(by, None) is interface:
            yield HostRoute(Subnet.of(route.to), via)


def _offered(topology: Topology, interface: Interface, near: list[Subnet]) -> Iterator[HostRoute]:
    for gateway in routed_subnets(topology.networks[interface.network]).values():
        via = parsed(str(gateway))
        if any(subnet.holds(via) for subnet in near):
            yield HostRoute(Subnet(via[0], 0, 0), via)


def routing_tables(topology: Topology) -> dict[str, RoutingTable]:
    """Every router: subnets with a gateway, then its routes."""
    tables = {}
    for name, router in topology.routers.items():
        subnets = {network: routed_subnets(topology.networks[network]) for network in router.networks}
        routes = [
            RouterRoute(Subnet.of(str(net)), network, None)
            for network, nets in subnets.items()
            for net in nets
        ]
        near = list(routes)
        for route in router.routes:
            via = parsed(route.via)
            network = next((near_route.network for near_route in near if near_route.to.holds(via)), None)
            if network is not None:
                routes.append(RouterRoute(Subnet.of(route.to), network, via))
        gateways = {
            parsed(text) for network in router.networks for text in topology.networks[network].gateway
        }
        entered = {(network, net.version) for network, nets in subnets.items() for net in nets}
        tables[name] = RoutingTable(name, tuple(routes), frozenset(gateways), frozenset(entered))
    return tables


def _bridges_near(topology: Topology, links: Wires) -> dict[str, tuple[str, ...]]:
    """Switch -> the Open vSwitch bridges that route its packets: itself, or those beside it."""
    bridges: dict[str, tuple[str, ...]] = {}
    import networkx as nx

    graph = nx.Graph()
    graph.add_nodes_from(links.switches)
    graph.add_edges_from((a, b) for a, b, _ in links.trunks)
    for switch in links.switches:
        if isinstance(topology.nodes[switch], Bridge):
            bridges[switch] = (switch,)
            continue
        visited, todo, near = {switch}, [switch], set()
        while todo:
            for neighbour in graph.neighbors(todo.pop()):
                if isinstance(topology.nodes[neighbour], LinuxBridge) and neighbour not in visited:
                    visited.add(neighbour)
                    todo.append(neighbour)
                elif isinstance(topology.nodes[neighbour], Bridge):
                    near.add(neighbour)
        bridges[switch] = tuple(sorted(near))
    return bridges


def _entries(
    parts: Parts, router: RoutingTable, bridges: tuple[str, ...], topology: Topology, network: str
) -> frozenset[tuple[str, int]]:
    """The parts of the router's networks that packets from these bridges can be routed into."""
    networks = topology.routers[router.name].networks
    return frozenset(
        (network_there, parts.of(network_there)[bridge])
        for network_there in networks
        for bridge in bridges
        if bridge in parts.of(network_there)
    )
