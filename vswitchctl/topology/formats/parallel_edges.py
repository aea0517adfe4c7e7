"""Turn the repeated edges between two bridges of a graph into parallel links."""

from collections import defaultdict
from collections.abc import Iterable

from vswitchctl.model.document.links import MAX_PARALLEL_LINKS
from vswitchctl.topology.formats.attributed_graph import AttributedGraph, Edge


def number_parallel_edges(graph: AttributedGraph, edges: Iterable[Edge]) -> None:
    """Give the lowest free `number` to each edge that lacks one, in the given order.

    The two directions of a directed graph count separately, because opposite edges describe one link.
    """
    groups = defaultdict[tuple[str, ...], list[Edge]](list)
    for edge in edges:
        if _may_be_parallel(graph, edge):
            ends = edge.source, edge.target
            groups[ends if graph.directed else tuple(sorted(ends))].append(edge)
    for group in groups.values():
        taken = {str(edge.attributes.get("number")) for edge in group}
        free = (number for number in range(1, MAX_PARALLEL_LINKS + 1) if str(number) not in taken)
        unnumbered = [edge for edge in group if "number" not in edge.attributes]
        for edge, number in zip(unnumbered, free, strict=False):
            if number > 1:
                edge.attributes.put("number", number, edge.attributes.place)


def _may_be_parallel(graph: AttributedGraph, edge: Edge) -> bool:
    first = graph.vertices.get(edge.source, {})
    second = graph.vertices.get(edge.target, {})
    if any(node.get("kind") != "bridge" or node.get("controller") for node in (first, second)):
        return False
    return all(first.get(key) == second.get(key) for key in ("host", "switch"))
