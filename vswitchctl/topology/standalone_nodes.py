"""Preserve standalone nodes when a topology file is applied that does not declare them.

A standalone node is a node that was added individually, not through the topology file.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from vswitchctl.model.topology import EndpointNode, Topology, split_end


def standalone_nodes(topology: Topology, former: Topology | None) -> tuple[str, ...]:
    """Return the names of the individually added nodes that are in `former` but not in `topology`."""
    nodes = former.nodes.items() if former is not None and former.nodes is not topology.nodes else ()
    return tuple(
        name
        for name, node in nodes
        if isinstance(node, EndpointNode) and node.standalone and name not in topology.nodes
    )


def with_standalone_nodes(topology: Topology, former: Topology | None) -> Topology:
    """Return `topology` with its missing standalone nodes and their links copied from `former`.

    A standalone node is a node that was added individually, not through the topology file.
    """
    names = frozenset(standalone_nodes(topology, former))
    if former is None or not names:
        return topology
    nodes = topology.nodes | {name: node for name, node in former.nodes.items() if name in names}
    links = tuple(link for link in former.links if any(split_end(end)[0] in names for end in link.ends))
    return topology.model_copy(update={"nodes": nodes, "links": (*topology.links, *links)})


def select_node_sources(names: Collection[str], sources: Mapping[str, str]) -> dict[str, str]:
    """Return the source locations ('file:line') of the named nodes and of their interfaces and links."""
    node_sources = {}
    for entity, source in sources.items():
        section, _, rest = entity.partition("/")
        ends = (
            rest.split("--") if section == "links" else [rest] if section in ("nodes", "interfaces") else []
        )
        if any(split_end(end)[0] in names for end in ends):
            node_sources[entity] = source
    return node_sources
