"""Compiles routers: gateways, routes and neighbours by number, for the bridges. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from ipaddress import ip_address, ip_interface, ip_network
from typing import NamedTuple

from vswitchctl.compiler.endpoints import mac_number
from vswitchctl.compiler.forwarding_plan import ForwardingPlan
from vswitchctl.features.routing.compile_virtual_ips import FloatingAddresses
from vswitchctl.model.document.placement import HOME
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.switch import CONNECTED_ROUTE, Neighbour, RoutedNetwork, SwitchRoute, SwitchRouter
from vswitchctl.model.topology import Router, RouterRoute, Topology
from vswitchctl.topology.graph.mtu import narrow_networks
from vswitchctl.topology.graph.paths import Wires
from vswitchctl.topology.queries.hashed_numbers import router_numbers
from vswitchctl.topology.queries.routing import (
    AnyAddress,
    AnyNetwork,
    all_routers,
    is_routed,
    networks_of,
    outer_routes,
    routed_subnets,
    uplinks_of,
)
from vswitchctl.topology.queries.virtual_ips import allowed_addresses, floating_ranges

Entries = frozenset[str]
"""Bridges where packets enter the networks of a router."""


class RouterPlan:
    """The routers of a topology, the MACs of their gateways, and their next hops behind uplinks."""

    def __init__(self, plan: ForwardingPlan) -> None:
        self.routers = switch_routers(plan.topology, plan.tags, plan.links)
        self.gateways = {
            network.tag: network.mac for _, router in self.routers for network in router.networks
        }
        self.outside_hops = {
            network: [hop for hop in outside_hops(plan.topology, network) if hop.uplink in paths.attached]
            for network, paths in plan.paths.items()
        }
        self.by_bridge: dict[str, tuple[SwitchRouter, ...]] = {}
        mtus_on_host = narrow_networks(plan.topology)
        for bridge in plan.bridges:
            mtus = {
                plan.tags[network]: mtu
                for network, mtu in mtus_on_host(plan.places.get(bridge, HOME)).items()
            }
            self.by_bridge[bridge] = tuple(
                narrowed(router, mtus) for entries, router in self.routers if bridge in entries
            )


def switch_routers(
    topology: Topology, tags: Mapping[str, int], links: Wires
) -> tuple[tuple[Entries, SwitchRouter], ...]:
    """Every router, with the bridges that need it."""
    routers = all_routers(topology)
    floating = floating_ranges(topology) if routers else {}
    return tuple(
        (
            links.entry_bridges(networks_of(routers[name])),
            _router(topology, tags, name, number, floating, routers[name]),
        )
        for name, number in router_numbers(topology).items()
    )


def narrowed(router: SwitchRouter, mtus: Mapping[int, int]) -> SwitchRouter:
    """The router with MTUs for networks that larger packets may enter. mtus: by the tags of these."""
    if mtus.keys().isdisjoint({one.tag for one in router.networks} | {one.tag for one in router.routes}):
        return router
    networks = tuple(replace(network, mtu=mtus.get(network.tag, 0)) for network in router.networks)
    routes = tuple(replace(route, mtu=mtus.get(route.tag, 0)) for route in router.routes)
    return replace(router, networks=networks, routes=routes)


class OutsideHop(NamedTuple):
    """A next hop behind an uplink, or behind each one to its LAN. mac: the declared one, else a placeholder.

    asked: (version, address of the hop, of the gateway that resolves it) where no MAC is declared.
    """

    mac: int
    uplink: str
    owner: Owner
    asked: tuple[int, int, int] | None


def outside_hops(topology: Topology, network: str) -> Iterator[OutsideHop]:
    """Next hops that are no endpoints of the network, once each."""
    seen: set[int] = set()
    joined = {name: one for name, one in topology.routers.items() if network in networks_of(one)}
    routes = [
        (name, route)
        for name, router in joined.items()
        for route in router.routes
        if connected(topology, router, route) == network
    ]
    if not routes:
        return
    macs = {via: mac for router in joined.values() for via, mac in declared_macs(router).items()}
    inside = _declared(topology, network) | (_allowed(topology, network) - {ip_address(via) for via in macs})
    for name, route in routes:
        via = ip_address(route.via)
        if via in inside:
            continue
        mac = mac_number(macs.get(route.via) or topology.next_hop_mac(network, route.via))
        if mac not in seen:
            seen.add(mac)
            asks = via.version, int(via), int(gateway_of(topology, network, via))
            asked = None if route.via in macs else asks
            for uplink in uplinks_of(topology, network):
                yield OutsideHop(mac, uplink, Owner(topology.name, f"routers/{name}"), asked)


def declared_macs(router: Router) -> dict[str, str]:
    """Next hop -> its MAC, where one of the routes has it."""
    return {route.via: route.mac for route in router.routes if route.mac is not None}


def _declared(topology: Topology, network: str) -> frozenset[AnyAddress]:
    return frozenset(
        ip_interface(text).ip
        for interface in topology.endpoints().values()
        if interface.network == network
        for text in interface.ip
    )


def _allowed(topology: Topology, network: str) -> frozenset[AnyAddress]:
    """Return the single addresses that the network's interfaces and port groups list under `allowed`."""
    return frozenset(
        allowed.network_address
        for name, allowed in allowed_addresses(topology)
        if name == network and allowed.prefixlen == allowed.max_prefixlen
    )


def gateway_of(topology: Topology, network: str, via: AnyAddress) -> AnyAddress:
    """Return the gateway of the subnet that contains a next hop."""
    subnets = routed_subnets(topology.networks[network])
    return next(gateway for subnet, gateway in subnets.items() if via in subnet)


def connected(topology: Topology, router: Router, route: RouterRoute) -> str | None:
    """The network that the route's next hop is in."""
    found = (name for name in networks_of(router) if is_routed(topology.networks[name], route.via))
    return next(found, None)


def _router(
    topology: Topology,
    tags: Mapping[str, int],
    name: str,
    number: int,
    ranges: Mapping[str, tuple[AnyNetwork, ...]],
    router: Router,
) -> SwitchRouter:
    outer = router.networks[0] if name not in topology.routers else None
    owner = Owner(topology.name, f"routers/{name}" if outer is None else f"networks/{outer}")
    networks = tuple(
        sorted((_network(topology, network, tags[network]) for network in router.networks), key=_tag)
    )
    floating = FloatingAddresses(topology, router, tags, ranges)
    neighbours = _neighbours(topology, router, tags, owner)
    macs = {(one.tag, one.version, one.address): one.mac for one in neighbours}
    named = {(via.version, int(via)) for via in map(ip_address, declared_macs(router))}
    single = {one for one in floating.single if one[1:] not in named}
    macs |= dict.fromkeys(single, 0)
    for via in {route.via for route in router.routes if router.outside is not None}:
        if is_routed(topology.networks[router.outside or ""], via):
            hop = tags[router.outside or ""], 4, int(ip_address(via))
            macs[hop] = mac_number(topology.nat_hop_mac(name, via))
    return SwitchRouter(
        number,
        owner,
        networks,
        (*_routes(topology, router, tags, macs), *_connected_routes(topology, name, router, tags)),
        tuple(
            one
            for one in sorted(neighbours, key=lambda one: (one.tag, one.version, one.address))
            if (one.tag, one.version, one.address) not in single
        ),
        floating.ranges,
        floating.sources,
    )


def _tag(network: RoutedNetwork) -> int:
    return network.tag


def _network(topology: Topology, name: str, tag: int) -> RoutedNetwork:
    subnets = routed_subnets(topology.networks[name])
    return RoutedNetwork(
        tag,
        Owner(topology.name, f"networks/{name}"),
        mac_number(topology.gateway_mac(name)),
        tuple(sorted((gateway.version, int(gateway)) for gateway in subnets.values())),
        tuple(sorted((net.version, (int(net.network_address), net.prefixlen)) for net in subnets)),
    )


def _neighbours(topology: Topology, router: Router, tags: Mapping[str, int], owner: Owner) -> list[Neighbour]:
    """Declared addresses of the router's networks, and next hops that the router declares."""
    found = []
    for end, interface in topology.endpoints().items():
        if interface.network in router.networks:
            mac, mark = mac_number(topology.endpoint_mac(end)), Owner(topology.name, f"interfaces/{end}")
            found += [
                _neighbour(tags[interface.network], ip_interface(text).ip, mac, mark)
                for text in interface.ip
                if is_routed(topology.networks[interface.network], text)
            ]
    known, macs = {(one.tag, one.address) for one in found}, declared_macs(router)
    for route in router.routes:
        network, via = connected(topology, router, route), ip_address(route.via)
        if network in router.networks and (tags[network], int(via)) not in known:
            known.add((tags[network], int(via)))
            mac = mac_number(macs.get(route.via) or topology.next_hop_mac(network, route.via))
            found.append(_neighbour(tags[network], via, mac, owner))
    return found


def _neighbour(tag: int, address: AnyAddress, mac: int, owner: Owner) -> Neighbour:
    return Neighbour(tag, address.version, int(address), mac, owner)


def _connected_routes(
    topology: Topology, name: str, router: Router, tags: Mapping[str, int]
) -> Iterator[SwitchRoute]:
    """Return the routes of a NAT router into the subnets of its outer network."""
    if router.outside is None:
        return
    tag, gateway = tags[router.outside], mac_number(topology.gateway_mac(router.outside))
    for subnet, via in outer_routes(topology, router).items():
        prefix = int(subnet.network_address), subnet.prefixlen
        mac = mac_number(topology.nat_hop_mac(name, via))
        yield SwitchRoute(CONNECTED_ROUTE, 4, prefix, tag, gateway, mac)


def _routes(
    topology: Topology, router: Router, tags: Mapping[str, int], macs: Mapping[tuple[int, int, int], int]
) -> Iterator[SwitchRoute]:
    """The router's routes. macs: of next hops; 0 for floating addresses."""
    for number, route in enumerate(router.routes, 1):
        network = connected(topology, router, route)
        via, to = ip_address(route.via), ip_network(route.to)
        mac = None if network is None else macs.get((tags[network], via.version, int(via)))
        if network is not None and mac is not None:
            gateway = mac_number(topology.gateway_mac(network))
            prefix = int(to.network_address), to.prefixlen
            floating = 0 if mac else int(via)
            yield SwitchRoute(number, to.version, prefix, tags[network], gateway, mac, floating)
