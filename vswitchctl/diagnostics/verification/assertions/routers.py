"""Describe where each router sends packets, and by which addresses the outside enters it."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import chain
from typing import NamedTuple

from vswitchctl.diagnostics.verification.assertions.addresses import (
    ROUTABLE,
    VERSIONS,
    longest_matches,
    parse_address,
    single_addresses,
    subnets,
)
from vswitchctl.diagnostics.verification.assertions.ranges import NOTHING, Ranges
from vswitchctl.diagnostics.verification.assertions.services import OF_VERSION, services
from vswitchctl.diagnostics.verification.assertions.stations import Label, interface_label
from vswitchctl.model.derived import GRAPH, derived
from vswitchctl.model.document.nat import pool_range
from vswitchctl.model.entity_id import Section
from vswitchctl.model.topology import Router, Topology
from vswitchctl.topology.queries.nat import forward_address, outer_ranges, split_port, target
from vswitchctl.topology.queries.routing import (
    next_hop_network,
    outer_routes,
    routed_ipv6_prefixes,
    routed_subnets,
)
from vswitchctl.topology.queries.through_host import Exit, find_exits
from vswitchctl.topology.queries.vm_references import parse_reference


class Hop(NamedTuple):
    """The network into which a router sends a packet. `via` is the next hop, or None for its own subnets."""

    network: str
    via: int | None


class Entrance(NamedTuple):
    """A floating IP, a port forward to one target, or the routed IPv6 prefixes of a router.

    - `sources` and `addresses` are the sources and destinations that it accepts.
    - `target` is the translated destination. It is None for IPv6, and empty for a VM that has not joined.
    - `vm` is the label of the target, if the file names it as NETWORK/DOMAIN.
    - `port` is the translated port, or 0.
    - `is_on_host` is true if the exit host also forwards the port from its own address.
    """

    entity: str
    sources: Ranges
    addresses: Ranges
    services: Ranges
    target: Ranges | None = None
    vm: Label | None = None
    port: int = 0
    is_floating: bool = False
    is_on_host: bool = False


class RouterModel(NamedTuple):
    """A router. `pool` has its addresses for source NAT, and `nat_addresses` has all its outside ones."""

    name: str
    networks: tuple[str, ...]
    outside: str
    table: Mapping[Hop, Ranges]
    by_network: Mapping[str, Ranges]
    pool: Ranges
    nat_addresses: Ranges
    entrances: tuple[Entrance, ...]
    exit: Exit | None

    def routed_into(self, network: str) -> Ranges:
        return self.by_network.get(network, NOTHING)


@derived(*GRAPH)
def router_models(topology: Topology) -> tuple[RouterModel, ...]:
    exits = {found.router: found for found in find_exits(topology)}
    models = []
    for name, router in topology.routers.items():
        table = _routing_table(topology, router)
        pool = pool_range(router.nat) if router.nat else None
        addresses = Ranges((pool.first, pool.last + 1)) if pool else NOTHING
        outer = Ranges.of((first, last + 1) for (first, last), _ in outer_ranges(router))
        by_network: dict[str, Ranges] = {}
        for hop, some in table.items():
            by_network[hop.network] = by_network.get(hop.network, NOTHING) | some
        model = RouterModel(
            name=name,
            networks=router.networks,
            outside=router.outside or "",
            table=table,
            by_network=by_network,
            pool=addresses,
            nat_addresses=outer,
            entrances=(),
            exit=exits.get(name),
        )
        entrances = (*_nat_entrances(topology, router, model), *_ipv6_entrances(topology, router, model))
        models.append(model._replace(entrances=entrances))
    return tuple(models)


def nat_targets(topology: Topology) -> frozenset[Label]:
    """Return the labels of the VMs that floating IPs and port forwards name as NETWORK/DOMAIN."""
    entrances = chain.from_iterable(router.entrances for router in router_models(topology))
    return frozenset(entrance.vm for entrance in entrances if entrance.vm)


def _routing_table(topology: Topology, router: Router) -> dict[Hop, Ranges]:
    networks = {name: topology.networks[name] for name in router.networks}
    routes = []
    for name, declared in networks.items():
        for subnet in routed_subnets(declared):
            routes.append((subnets([subnet]), Hop(name, None)))
    for prefix in outer_routes(topology, router):
        routes.append((subnets([prefix]), Hop(router.outside or "", None)))
    for route in router.routes:
        network = next_hop_network(topology, router, route)
        if network:
            routes.append((subnets([route.to]), Hop(network, parse_address(route.via))))
    usable = ROUTABLE - single_addresses(text for network in networks.values() for text in network.gateway)
    return {hop: some & usable for hop, some in longest_matches(routes).items()}


def _nat_entrances(topology: Topology, router: Router, model: RouterModel) -> Iterator[Entrance]:
    gateways = single_addresses(text for name in router.networks for text in topology.networks[name].gateway)
    inside = Ranges.union((gateways, *map(model.routed_into, router.networks)))
    sources = (ROUTABLE & VERSIONS[4]) - inside

    def enter(entity: str, address: int, some: Ranges, text: str) -> Entrance:
        name, port = split_port(topology, text)
        found = target(topology, router, text)
        vm = interface_label(name) if parse_reference(name) else None
        inner = Ranges.one(found.address) if found else NOTHING
        return Entrance(entity, sources, Ranges.one(address), some, inner, vm, port)

    for number, (address, text) in enumerate(router.floating.items(), 1):
        entity = Section.ROUTERS.part(model.name, "floating", number)
        yield enter(entity, parse_address(address), OF_VERSION[4], text)._replace(is_floating=True)
    for number, forward in enumerate(router.forwards, 1):
        entity = Section.ROUTERS.part(model.name, "forwards", number)
        outer = forward_address(router, forward) or 0
        is_on_host = model.exit is not None and outer in model.pool
        for text in forward.to:
            entrance = enter(entity, outer, services(forward.protocol, [forward.port], 4), text)
            yield entrance._replace(is_on_host=is_on_host)


def _ipv6_entrances(topology: Topology, router: Router, model: RouterModel) -> Iterator[Entrance]:
    entity = Section.ROUTERS.id(model.name)
    prefixes = subnets(routed_ipv6_prefixes(topology, router))
    if model.exit is not None and model.exit.unique_local:
        # The exit host forwards nothing to these prefixes, but its own programs reach them.
        hidden = subnets(model.exit.unique_local)
        yield Entrance(entity, exit_host_addresses(model.exit) & VERSIONS[6], hidden, OF_VERSION[6])
        prefixes -= hidden
    if prefixes:
        yield Entrance(entity, ROUTABLE & VERSIONS[6], prefixes, OF_VERSION[6])


def exit_host_addresses(found: Exit) -> Ranges:
    """Return the addresses that the exit host has in the transit network."""
    return single_addresses(found.host_addresses)
