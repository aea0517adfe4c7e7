"""Find the addresses that NAT routers have in their outer networks, and the uplinks that carry them. Pure.

Another system on the LAN may have used an outer address before. An outer address is therefore announced
whenever its `Placement` is new, even if the topology knows no former holder.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from vswitchctl.features.routing.moved_addresses import Address, outer_uses
from vswitchctl.model.topology import Topology, Uplink
from vswitchctl.topology.queries.nat import sharing_routers


class Placement(NamedTuple):
    """The purpose of an outer address, and the bridge, port and VLAN of each uplink that has a link."""

    use: str
    uplinks: frozenset[tuple[str, int, int | None]]


def placements(topology: Topology, ports: Mapping[tuple[str, str], int]) -> dict[Address, Placement]:
    """Return the placement of each outer address. `ports` maps a bridge and a link's end to a port number."""
    uplinks = {
        network: frozenset(
            (bridge, port, node.trunk.get(network))
            for (bridge, end), port in ports.items()
            if isinstance(node := topology.nodes.get(end), Uplink) and network in (node.network, *node.trunk)
        )
        for network in sharing_routers(topology)
    }
    return {address: Placement(use, uplinks[address.network]) for address, use in outer_uses(topology)}
