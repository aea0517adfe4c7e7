"""Find the addresses that NAT routers have in their outside networks, and the uplinks that carry them.

Another device on the LAN may have used an outside address before. The daemon therefore announces an address
whenever its purpose or its uplinks change, even if the topology has no previous user of the address.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from vswitchctl.features.routing.moved_addresses import Address, outer_uses
from vswitchctl.model.topology import Topology, Uplink
from vswitchctl.topology.queries.nat import group_routers_by_outside_network


class Placement(NamedTuple):
    """The purpose of an outside address, and the bridge, port and VLAN of each uplink whose link is up."""

    use: str
    uplinks: frozenset[tuple[str, int, int | None]]


def placements(topology: Topology, ports: Mapping[tuple[str, str], int]) -> dict[Address, Placement]:
    """Return the purpose and the uplinks of each outside address of the NAT routers.

    `ports` maps a bridge and the name of a connected node to the OpenFlow port number.
    """
    uplinks = {
        network: frozenset(
            (bridge, port, node.trunk.get(network))
            for (bridge, end), port in ports.items()
            if isinstance(node := topology.nodes.get(end), Uplink) and network in (node.network, *node.trunk)
        )
        for network in group_routers_by_outside_network(topology)
    }
    return {address: Placement(use, uplinks[address.network]) for address, use in outer_uses(topology)}
