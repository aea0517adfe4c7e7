"""Compute the connected components of a graph from a list of edges."""

from collections.abc import Hashable, Iterable

lazy import networkx as nx


def components[T: Hashable](edges: Iterable[tuple[T, T]], nodes: Iterable[T] = ()) -> list[set[T]]:
    """Return the connected components of a graph, in the order in which their nodes first appear.

    A graph without edges is handled without networkx. A host with a single bridge thus avoids importing
    networkx, which uses 10 MB of memory.
    """
    edges = list(edges)
    if not edges:
        return [{node} for node in dict.fromkeys(nodes)]
    graph = nx.Graph()
    graph.add_nodes_from(nodes)
    graph.add_edges_from(edges)
    return list(nx.connected_components(graph))
