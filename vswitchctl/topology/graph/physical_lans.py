"""Physical LANs behind uplinks, as vertices of each network's graph. Pure.

A LAN joins all switches with an uplink to it, and a frame that is sent to it once reaches them all. Physical
switches learn on which port a MAC address is, so all frames of one source have to enter a LAN at one switch.
So the links of a network's spanning tree decide more here than elsewhere: without the LANs, the tree falls
into parts, each with one uplink to a LAN. Unicast stays in a part, on any of its links, or leaves it by that
uplink.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Mapping
from itertools import chain
from typing import TYPE_CHECKING

from vswitchctl.model.document.placement import placement
from vswitchctl.model.topology import SEPARATE, Topology, Uplink

if TYPE_CHECKING:
    import networkx as nx

Lans = Mapping[str, Mapping[str, str]]
"""Network -> uplink -> the LAN that it leads to, by its vertex: see `is_lan`."""


def is_lan(vertex: str) -> bool:
    """Whether a vertex of a network's graph is a LAN. No node has a name with a colon."""
    return ":" in vertex


def lans_of(topology: Topology, attached: Mapping[str, Mapping[str, str]]) -> Lans:
    """The LAN of every linked uplink that other uplinks may share it with.

    attached: network -> uplink -> its switch. Uplinks that name no LAN share one where several hosts have the
    same VLAN tag for a network.
    """
    found = defaultdict[str, dict[str, str]](dict)
    tagged = defaultdict[tuple[str, int], list[str]](list)
    for name, node in topology.nodes.items():
        if not isinstance(node, Uplink) or node.lan == SEPARATE:
            continue
        for network in networks_of(node):
            if name not in attached.get(network, {}):
                continue
            if node.lan is not None:
                found[network][name] = f"lan:{node.lan}"
            elif network in node.trunk:
                tagged[network, node.trunk[network]].append(name)
    shared = {key: names for key, names in tagged.items() if len(names) > 1}
    places = placement(topology) if shared else {}
    for (network, vlan), names in shared.items():
        if len({places.get(attached[network][name]) for name in names}) > 1:
            found[network] |= dict.fromkeys(names, f"vlan:{vlan}")
    return found


def networks_of(uplink: Uplink) -> Collection[str]:
    """The networks that an uplink carries."""
    return dict.fromkeys(chain([uplink.network] if uplink.network else [], uplink.trunk))


def parts(forest: nx.Graph) -> Mapping[str, int]:
    """Switch -> number of its part of the spanning forest without the LANs."""
    without = forest.subgraph([name for name in forest if not is_lan(name)])
    import networkx as nx

    return {name: number for number, part in enumerate(nx.connected_components(without)) for name in part}
