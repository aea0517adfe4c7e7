"""Describe the primary addresses, routes and links on which a well-behaved station depends."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import cache
from typing import Final, NamedTuple

from vswitchctl.diagnostics.verification.assertions.addresses import (
    EVERY_ADDRESS,
    VERSIONS,
    longest_matches,
    number_of,
    single_addresses,
    subnets,
)
from vswitchctl.diagnostics.verification.assertions.outside import uplinks
from vswitchctl.diagnostics.verification.assertions.ranges import NOTHING, Ranges
from vswitchctl.diagnostics.verification.assertions.stations import Station, joining_addresses
from vswitchctl.diagnostics.verification.endpoints import (
    HostRoute,
    NetworkComponents,
    find_routing_bridges,
    placed_endpoints,
)
from vswitchctl.model.derived import GRAPH, derived
from vswitchctl.model.document.placement import HOME
from vswitchctl.model.entity_id import Section
from vswitchctl.model.topology import Topology
from vswitchctl.topology.graph.paths import wires
from vswitchctl.topology.queries.acl_verdicts import ADDRESS_BITS
from vswitchctl.topology.queries.joining_vms import JoiningBridges
from vswitchctl.topology.queries.routing import networks_of, routed_subnets, router_of

Segments = frozenset[tuple[str, int]]
"""The connected parts of networks that a station can send into, each as a network and the part's number."""


class Routes(NamedTuple):
    """The destinations that a station sends to directly, and those that it sends to its gateway."""

    on_link: Ranges
    by_gateway: Ranges
    segments: Segments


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
    links = wires(topology)
    components = NetworkComponents(topology, links)
    routing_bridges = find_routing_bridges(topology, links)

    @cache
    def segments(network: str, switch: str) -> Segments:
        router = topology.routers.get(router_of(topology).get(network, ""))
        others = [name for name in (networks_of(router) if router else ()) if name != network]
        places = [(network, switch)]
        for name in others:
            places += [(name, bridge) for bridge in routing_bridges.get(switch, ())]
        return frozenset((name, components.of(name)[at]) for name, at in places if at in components.of(name))

    @cache
    def routes(network: str, table: tuple[HostRoute, ...]) -> tuple[Ranges, Ranges]:
        return _split_by_next_hop(table, single_addresses(topology.networks[network].gateway))

    found = {}
    for placed in placed_endpoints(topology):
        primary = Ranges.union(Ranges.one(number_of(*address)) for address in placed.addresses.items())
        own = Routes(*routes(placed.network, placed.routes), segments(placed.network, placed.switch))
        found[placed.end] = Attachment(primary, own)
    joining = JoiningBridges(topology)
    for name in joining_addresses(topology):
        bridges = filter(None, (joining.choose(name, host) for host in topology.hosts or [HOME]))
        found[name] = _joining(topology, name, [segments(name, bridge) for bridge in bridges])
    for name, nodes in uplinks(topology).items():
        reached = (segments(name, links.attached.get(name, {}).get(node, node)) for node in nodes)
        own = Routes(EVERY_ADDRESS, EVERY_ADDRESS, frozenset().union(*reached))
        found[Section.NETWORKS.id(name)] = Attachment(NOTHING, own)
    return found


def _split_by_next_hop(table: Iterable[HostRoute], gateways: Ranges) -> tuple[Ranges, Ranges]:
    prefixes = []
    for (version, first, length), via in sorted(table, key=lambda route: route.via is not None):
        start = number_of(version, first)
        size = 1 << (ADDRESS_BITS[version] - length)
        if via is None:
            hop = "link"
        elif number_of(*via) in gateways:
            hop = "gateway"
        else:
            hop = "other"
        prefixes.append((Ranges((start, start + size)), hop))
    by_hop = longest_matches(prefixes)
    return by_hop.get("link", NOTHING), by_hop.get("gateway", NOTHING)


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
