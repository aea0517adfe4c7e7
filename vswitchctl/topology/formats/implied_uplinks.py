"""Removes generated uplinks from an exported topology.

Loading a file generates an uplink node for each link between a bridge and a physical LAN. An export restores
the original link.
"""

from __future__ import annotations

from collections import Counter
from typing import Any

from vswitchctl.model.topology import Bridge, Lan, Topology, Uplink


def with_lan_links(topology: Topology, data: dict[str, Any]) -> dict[str, Any]:
    """Prepare a topology for export by replacing generated uplink nodes with bridge-to-LAN links.

    `data` is the topology as dicts and lists. Loading the returned data generates the same uplinks again.
    """
    implied = _find_implied_uplinks(topology)
    if not implied:
        return data
    nodes = {name: node for name, node in data["nodes"].items() if name not in implied}
    links = [{**link, "ends": [implied.get(end, end) for end in link["ends"]]} for link in data["links"]]
    return {**data, "nodes": nodes, "links": links}


def _find_implied_uplinks(topology: Topology) -> dict[str, str]:
    """Find the uplink nodes that an export can omit, and map each uplink's name to its LAN's name.

    An uplink can be omitted if loading a bridge-to-LAN link would generate an identical uplink.
    """
    lan_by_uplink = dict[str, str]()
    link_counts = Counter(end for link in topology.links for end in link.ends)
    for link in topology.links:
        bridge, name = link.ends
        node = topology.nodes.get(name)
        if not isinstance(node, Uplink) or node.lan is None or name != f"{node.lan}-{bridge}":
            continue
        lan = topology.nodes.get(node.lan)
        if isinstance(lan, Lan) and lan.interface and isinstance(topology.nodes.get(bridge), Bridge):
            implied = Uplink(
                kind="uplink",
                interface=lan.interface,
                bond=lan.bond,
                network=lan.network,
                trunk=lan.trunk,
                lan=node.lan,
                shared_with_host=lan.shared_with_host,
            )
            if node == implied and link_counts[name] == 1:
                lan_by_uplink[name] = node.lan
    return lan_by_uplink
