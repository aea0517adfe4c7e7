"""Find the NAT routers that an uplink cannot serve, because it lacks the VLAN of an inside network."""

from __future__ import annotations

from vswitchctl.features.lan.peer_reach import Reach
from vswitchctl.features.lan.seats import Seat
from vswitchctl.model.document.node_index import index_nodes
from vswitchctl.model.document.placement import placement
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.topology import Topology
from vswitchctl.topology.graph.paths import wires
from vswitchctl.topology.queries.infrastructure import infrastructure


def lacking_inside_networks(stored: Stored, seat: Seat, reach: Reach) -> frozenset[str]:
    """Return the outside networks whose replies the uplink could not deliver to other hosts.

    An inside network counts only if another host has an endpoint in it, so an empty network moves nothing.
    Nor does it count while it takes a detour.
    """
    if not reach.lost:
        return frozenset()
    topology = stored.topology
    links = wires(infrastructure(topology), stored.failed)
    uplink = seat.uplink
    lost = {network for network in reach.lost if not links.is_down(uplink.port.bridge, uplink.name, network)}
    outside = set()
    for router in topology.routers.values():
        for network in lost.intersection(router.networks):
            if router.outside in seat.outside and is_used_elsewhere(topology, network, seat.uplink.host):
                outside.add(router.outside)
    return frozenset(outside)


def is_used_elsewhere(topology: Topology, network: str, host: str) -> bool:
    """Check whether another host has an endpoint in a network. A host's view keeps one on each switch."""
    places = placement(topology)
    members = index_nodes(topology).members.get(network, ())
    return any(places.get(node, host) != host for node, _, _ in members)
