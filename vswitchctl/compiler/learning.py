"""MAC learning (FDB): ports where undeclared MACs are learned, and the limit of each. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping

from vswitchctl.compiler.endpoints import Endpoint, has_undeclared_macs
from vswitchctl.model.topology import LinuxBridge, Topology, Uplink


def learn_limit(topology: Topology, towards: str) -> int:
    """Maximum number of MACs of one network learned from a port; 0 where none is.

    towards: the interface, uplink or Linux bridge that the port leads to.
    """
    node = topology.nodes.get(towards)
    if isinstance(node, Uplink | LinuxBridge):
        return node.learn_limit
    interface = topology.interface(towards)
    return interface.learn_limit if interface is not None and has_undeclared_macs(topology, towards) else 0


def network_limits(topology: Topology, ends: Mapping[str, Endpoint]) -> Mapping[str, int]:
    """Network -> maximum number of MACs that all its ports learn: as many as may come over a link.

    ends: the interfaces of the topology.
    """
    limits: dict[str, int] = defaultdict(int)
    for end in ends.values():
        limits[end.interface.network] += end.learned
    for node in topology.nodes.values():
        if type(node) is LinuxBridge:  # `isinstance` is slow for others
            limits[node.network] += node.learn_limit
        elif type(node) is Uplink:
            for network in {*node.trunk, *([node.network] if node.network else [])}:
                limits[network] += node.learn_limit
    return limits


def learning_networks(topology: Topology) -> frozenset[str]:
    """Networks that reach undeclared devices: behind a Linux bridge or an uplink."""
    found = set[str]()
    for node in topology.nodes.values():
        if type(node) is LinuxBridge:  # `isinstance` is slow for others
            found.add(node.network)
        elif type(node) is Uplink:
            found.update(node.trunk, [node.network] if node.network else [])
    return frozenset(found)
