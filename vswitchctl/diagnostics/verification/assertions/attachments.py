"""Describe the primary addresses, routes and links on which a well-behaved station depends."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from functools import cache
from typing import Final, NamedTuple

from vswitchctl.diagnostics.verification.assertions.addresses import (
    EVERY_ADDRESS,
    VERSIONS,
    longest_matches,
    parse_address,
    single_addresses,
    subnets,
)
from vswitchctl.diagnostics.verification.assertions.outside import uplinks
from vswitchctl.diagnostics.verification.assertions.ranges import NOTHING, Ranges
from vswitchctl.diagnostics.verification.assertions.stations import (
    Station,
    declared_stations,
    joining_addresses,
)
from vswitchctl.model.derived import GRAPH, derived
from vswitchctl.model.document.nodes import only_network
from vswitchctl.model.document.placement import HOME
from vswitchctl.model.entity_id import Section
from vswitchctl.model.identifiers import split_end
from vswitchctl.model.topology import Bridge, Namespace, Topology, Vm
from vswitchctl.topology.graph.paths import build_network_graph, wires
from vswitchctl.topology.queries.joining_vms import JoiningBridges
from vswitchctl.topology.queries.routing import default_gateways, networks_of, routed_subnets, router_of
from vswitchctl.topology.queries.virtual_ips import sort_virtual_ips_last

Segments = frozenset[tuple[str, int]]
"""The connected parts of networks that a station can send into, each as a network and the part's number."""

_HostRoute = tuple[Ranges, int | None]
"""A prefix and its next hop, which is None on the link."""


class Routes(NamedTuple):
    """The destinations that a station sends to directly, to its gateway, and to other next hops."""

    on_link: Ranges
    by_gateway: Ranges
    segments: Segments
    by_others: Ranges = NOTHING


class Attachment(NamedTuple):
    primary: Ranges
    routes: Routes


DETACHED: Final = Attachment(NOTHING, Routes(NOTHING, NOTHING, frozenset()))


def find_attachment(station: Station, known: Mapping[str, Attachment]) -> Attachment | None:
    """Look a station up in the result of `list_attachments`. A NIC that may bypass the switch has none."""
    if station.port.is_uplink:
        return known[station.node]
    return known.get(station.port.network if station.is_stand_in else station.name)


def attachment_of(station: Station, known: Mapping[str, Attachment]) -> Attachment:
    return find_attachment(station, known) or DETACHED


@derived(*GRAPH)
def list_attachments(topology: Topology) -> Mapping[str, Attachment]:
    """Return the attachments of interfaces, of the VMs that join each network, and of its uplinks."""
    import networkx as nx

    links = wires(topology)
    switches = nx.Graph((a, b) for a, b, _ in links.trunks)
    switches.add_nodes_from(links.switches)
    linux_bridges = switches.subgraph(name for name in switches if only_network(topology.nodes[name]))

    @cache
    def parts(network: str) -> dict[str, int]:
        components = sorted(nx.connected_components(build_network_graph(topology, network, links)), key=min)
        return {switch: number for number, component in enumerate(components) for switch in component}

    @cache
    def segments(network: str, switch: str) -> Segments:
        router = topology.routers.get(router_of(topology).get(network, ""))
        bridges = [switch]
        if switch in linux_bridges:  # A Linux bridge does not route, but the nearest other bridges do.
            nearest = nx.node_boundary(switches, nx.node_connected_component(linux_bridges, switch))
            bridges = [name for name in nearest if isinstance(topology.nodes[name], Bridge)]
        places = [(network, switch)]
        for name in networks_of(router) if router else ():
            places += [(name, bridge) for bridge in bridges if name != network]
        return frozenset((name, parts(name)[at]) for name, at in places if at in parts(name))

    @cache
    def routes(network: str, switch: str, table: tuple[_HostRoute, ...]) -> Routes:
        return _split_by_next_hop(topology, network, table, segments(network, switch))

    found = {}
    for station in declared_stations(topology):
        if not station.bypasses:
            network = station.port.network
            first_of_version = {
                ":" in text: text for text in reversed(sort_virtual_ips_last(topology, station.name))
            }
            switch = links.attached.get(network, {}).get(station.name, "")
            own = routes(network, switch, tuple(_host_routes(topology, station)))
            found[station.name] = Attachment(single_addresses(first_of_version.values()), own)
    joining = JoiningBridges(topology)
    for name in joining_addresses(topology):
        bridges = filter(None, (joining.choose(name, host) for host in topology.hosts or [HOME]))
        found[name] = _joining(topology, name, [segments(name, bridge) for bridge in bridges])
    for name, nodes in uplinks(topology).items():
        reached = (segments(name, links.attached.get(name, {}).get(node, node)) for node in nodes)
        own = Routes(EVERY_ADDRESS, EVERY_ADDRESS, frozenset().union(*reached))
        found[Section.NETWORKS.id(name)] = Attachment(NOTHING, own)
    return found


def _host_routes(topology: Topology, station: Station) -> Iterator[_HostRoute]:
    """Yield the routes through a station's own interface. A VM is assumed to use the network's gateway."""
    node = topology.nodes[station.node]
    assert isinstance(node, (Namespace, Vm))  # noqa: S101  # Only these nodes have stations.
    nic = split_end(station.name).interface
    near = [subnets([text]) for text in node.interfaces[nic].ip]
    yield from ((subnet, None) for subnet in near)
    if isinstance(node, Vm):
        network = station.port.network
        routed = routed_subnets(topology.networks[network]) if network in router_of(topology) else {}
        for gateway in routed.values():
            via = parse_address(str(gateway))
            if any(via in subnet for subnet in near):
                yield VERSIONS[gateway.version], via
        return
    for name, to, hop in default_gateways(topology, node):
        if name == nic:
            yield subnets([to]), parse_address(hop)
    for route in node.routes:
        via = parse_address(route.via)
        # If several interfaces lead to the next hop, the kernel uses the first interface.
        if next((name for name, other in node.interfaces.items() if via in subnets(other.ip)), "") == nic:
            yield subnets([route.to]), via


def _split_by_next_hop(
    topology: Topology, network: str, table: Iterable[_HostRoute], segments: Segments
) -> Routes:
    gateways = single_addresses(topology.networks[network].gateway)
    by_hop = longest_matches(table)
    on_link = by_hop.pop(None, NOTHING)
    by_gateway = NOTHING
    for via, some in by_hop.items():
        if via is not None and via not in gateways:  # A next hop itself answers for its own addresses.
            owners = (one for one in declared_stations(topology) if one.port.network == network)
            on_link |= some & Ranges.union(one.addresses for one in owners if via in one.addresses)
        else:
            by_gateway |= some
    return Routes(on_link, by_gateway, segments, Ranges.union(by_hop.values()) - by_gateway - on_link)


def _joining(topology: Topology, name: str, by_host: list[Segments]) -> Attachment:
    """Return the attachment of a joined VM, which has only the segments that it has on every host."""
    network = topology.networks[name]
    on_link = subnets(network.subnets)
    first_of_version = {":" in text: text for text in reversed(network.subnets)}
    routed = routed_subnets(network) if name in router_of(topology) else {}
    by_gateway = Ranges.union(VERSIONS[subnet.version] for subnet in routed) - on_link
    primary = joining_addresses(topology)[name] & subnets(first_of_version.values())
    everywhere = frozenset.intersection(*by_host) if by_host else frozenset()
    return Attachment(primary, Routes(on_link, by_gateway, everywhere))
