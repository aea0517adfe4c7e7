"""Define `outside`: all systems that the topology does not declare, and the stations that lead to them.

These stations are the uplinks and external Linux bridges of a network, host ports, TUN nodes, and the
endpoints that are the next hop of a router. The VMs of other topologies are outside too.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Final

from vswitchctl.diagnostics.verification.assertions.addresses import (
    EVERY_ADDRESS,
    ROUTABLE,
    VERSIONS,
    single_addresses,
    subnets,
)
from vswitchctl.diagnostics.verification.assertions.ranges import NOTHING, Ranges
from vswitchctl.diagnostics.verification.assertions.services import services
from vswitchctl.diagnostics.verification.assertions.stations import (
    Label,
    Port,
    Station,
    declared_addresses,
    declared_stations,
    network_labels,
)
from vswitchctl.model.derived import GRAPH, derived
from vswitchctl.model.document.placement import tunnel_addresses
from vswitchctl.model.entity_id import Section
from vswitchctl.model.topology import HostPort, LinuxBridge, Topology, Tun, Uplink
from vswitchctl.topology.queries.nat import split_port
from vswitchctl.topology.queries.routing import next_hop_network, router_of
from vswitchctl.topology.queries.through_host import find_exits

OUTSIDE: Final[Label] = ("outside", "")

_PRIVATE: Final = subnets(["10.0.0.0/8", "100.64.0.0/10", "172.16.0.0/12", "192.168.0.0/16", "198.18.0.0/15"])
_PUBLIC: Final = (ROUTABLE & VERSIONS[4]) - _PRIVATE | subnets(["2000::/3"])
"""The addresses that systems on the internet can have (RFC 6890)."""

EXAMPLES: Final = (single_addresses(["203.0.113.5", "2001:db8:ffff::5"]), _PUBLIC, ROUTABLE)
"""The example addresses for an outside system. The documentation ranges (RFC 5737, 3849) come first."""


def internet(topology: Topology) -> Ranges:
    """Return the addresses that `outside` stands for in `always`."""
    own = subnets(subnet for network in topology.networks.values() for subnet in network.subnets)
    return (_PUBLIC - own - guarded_addresses(topology)) & undeclared_addresses(topology)


def guarded_addresses(topology: Topology) -> Ranges:
    """Return the addresses of hosts that the file names. The guard of an exit drops packets to them."""
    exits = find_exits(topology)
    addresses = list(tunnel_addresses(topology).values()) if exits else []
    for found in exits:
        addresses += [str(address) for _, address in found.port_addresses]
    return single_addresses(addresses)


def may_be_behind_exit_host(topology: Topology, network: str, addresses: Ranges) -> bool:
    """Check whether outside addresses may be in a network that the exit host of `network` keeps closed."""
    own = subnets(subnet for declared in topology.networks.values() for subnet in declared.subnets)
    exits = [found for found in find_exits(topology) if found.router == router_of(topology).get(network)]
    return any(addresses - _PUBLIC - own - subnets(found.opened) for found in exits)


def privately_forwarded(topology: Topology, network: str) -> Ranges:
    """Return the services that a network's router forwards from a private address of its exit host."""
    found = NOTHING
    for forward in topology.routers[router_of(topology)[network]].forwards:
        if forward.host_address and single_addresses([forward.host_address]) - _PUBLIC:
            inside = [split_port(topology, text)[1] or forward.port for text in forward.to]
            found |= services(forward.protocol, [forward.port, *inside], 4)
    return found


@derived(*GRAPH)
def undeclared_addresses(topology: Topology) -> Ranges:
    """Return the addresses that an outside system can have without forging them."""
    closed = (network for name, network in topology.networks.items() if name not in uplinks(topology))
    own = subnets(subnet for network in closed for subnet in network.subnets)
    return ROUTABLE - own - Ranges.union(declared_addresses(topology).values())


@derived(*GRAPH)
def uplinks(topology: Topology) -> Mapping[str, list[str]]:
    """Return the uplinks and external Linux bridges of each network that has some."""
    found: dict[str, list[str]] = {}
    for name, node in topology.nodes.items():
        if type(node) is Uplink or (type(node) is LinuxBridge and node.external):
            for network in filter(None, (node.network, *getattr(node, "trunk", ()))):
                found.setdefault(network, []).append(name)
    return found


@derived(*GRAPH)
def exit_only_addresses(topology: Topology) -> Ranges:
    """Return the transit and unique local subnets, to which no exit host forwards a packet."""
    return subnets(prefix for found in find_exits(topology) for prefix in found.private)


@derived(*GRAPH)
def list_stations(topology: Topology, stand_ins: tuple[Station, ...]) -> tuple[Station, ...]:
    """Return all stations. Those that lead outside are labelled, and the uplinks of each network are one."""
    hops = _next_hops(topology)
    stations = (*declared_stations(topology), *stand_ins)
    marked = [_marked(topology, station, hops.get(station.port.network, NOTHING)) for station in stations]
    return (*marked, *_uplink_stations(topology, hops))


def _next_hops(topology: Topology) -> dict[str, Ranges]:
    hops: dict[str, Ranges] = {}
    for router in topology.routers.values():
        for route in router.routes:
            network = next_hop_network(topology, router, route) or ""
            hops[network] = hops.get(network, NOTHING) | single_addresses([route.via])
    return hops


def _marked(topology: Topology, station: Station, hops: Ranges) -> Station:
    port = station.port
    kind = None if station.is_stand_in else type(topology.nodes[station.node])
    own_hops = hops
    if hops:
        own_hops &= port.resolved if station.is_stand_in else port.resolved | station.addresses
    if own_hops or kind is Tun:
        port = port._replace(hops=own_hops, accepted=port.accepted | _beyond(topology, port.network))
    elif kind is not HostPort:
        return station
    return replace(station, port=port, labels=station.labels | {OUTSIDE})


def _beyond(topology: Topology, network: str) -> Ranges:
    """Return the destinations that may lie behind an uplink or a forwarding endpoint of a network."""
    router = topology.routers.get(router_of(topology).get(network, ""))
    neighbours = (topology.networks[name] for name in (router.networks if router else ()) if name != network)
    inside = subnets(subnet for neighbour in neighbours for subnet in neighbour.subnets)
    return ROUTABLE - inside - declared_addresses(topology)[network]


def _uplink_stations(topology: Topology, hops: Mapping[str, Ranges]) -> Iterator[Station]:
    exits = {found.uplink for found in find_exits(topology)}
    for network, names in uplinks(topology).items():
        is_exit = names[0] in exits
        own_hops = hops.get(network, NOTHING)
        if own_hops:
            inside = (one.addresses for one in declared_stations(topology) if one.port.network == network)
            own_hops -= Ranges.union(inside)
        port = Port(
            network,
            forged=EVERY_ADDRESS,
            accepted=_beyond(topology, network) - (exit_only_addresses(topology) if is_exit else NOTHING),
            resolved=own_hops,
            hops=own_hops,
            has_any_mac=True,
            serves_dhcp=True,
            is_uplink=True,
        )
        # A system on a physical LAN is a member of the network, whereas a transit network has no members.
        labels = frozenset({OUTSIDE}) | (frozenset() if is_exit else network_labels(topology, network))
        name = "the outside" if is_exit else f"a system behind {names[0]}"
        yield Station(name, Section.NETWORKS.id(network), Section.NODES.id(names[0]), port, NOTHING, labels)
