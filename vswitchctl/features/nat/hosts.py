"""Which hosts of a physical LAN may translate addresses for a router (source NAT, port forwards). Pure."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import NamedTuple

from vswitchctl.features.lan.gateway_hosts import lan_gateways, mark
from vswitchctl.model.document.placement import placement
from vswitchctl.model.topology import Topology
from vswitchctl.topology.graph.paths import wires
from vswitchctl.topology.queries.nat import leaves_by_an_endpoint, lone_addresses


class Candidate(NamedTuple):
    """A host that may translate. mark: of its heartbeats."""

    mark: int
    host: str


class SharedRouter(NamedTuple):
    """A router for which one of several hosts translates: the first one of `order` that is there.

    floating: addresses that are translated elsewhere, at the host of their interface.
    """

    name: str
    network: str
    floating: frozenset[str]
    order: tuple[Candidate, ...]


def shared_routers(topology: Topology) -> tuple[SharedRouter, ...]:
    """The routers with an outer network on a LAN of several hosts."""
    outside = {name: router.outside for name, router in topology.routers.items() if router.outside}
    if not outside:
        return ()
    places, orders = placement(topology), lan_gateways(topology, wires(topology)).orders
    return tuple(
        SharedRouter(
            name,
            network,
            frozenset(lone_addresses(topology, topology.routers[name])),
            tuple(
                Candidate(mark(topology.name, uplink), places.get(uplink, "")) for uplink in orders[network]
            ),
        )
        for name, network in outside.items()
        if network in orders and not leaves_by_an_endpoint(topology, topology.routers[name])
    )


def host_to_copy(order: Sequence[Candidate], host: str, heard: Collection[int], *, taken: bool) -> str:
    """The host that has the connections which this one needs, '' for none.

    The next one in line copies them from the host that translates. taken: this host has just taken over, from
    the one behind it.
    """
    position = next((number for number, one in enumerate(order) if one.host == host), None)
    if position is None:
        return ""
    if taken:
        return next((one.host for one in order[position + 1 :] if one.mark in heard), "")
    before = [one.host for one in order[:position] if one.mark in heard]
    return before[0] if len(before) == 1 else ""
