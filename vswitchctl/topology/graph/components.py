"""Compute the connected components of a graph from a list of edges."""

from __future__ import annotations

from collections.abc import Hashable, Iterable
from typing import TypeVar

T = TypeVar("T", bound=Hashable)


def components(edges: Iterable[tuple[T, T]], nodes: Iterable[T] = ()) -> list[set[T]]:
    """Return the connected components of a graph, in the order in which their nodes first appear.

    A graph without edges is handled without networkx. A host with a single bridge thus avoids importing
    networkx, which uses 10 MB of memory.
    """
    edges = list(edges)
    if not edges:
        return [{node} for node in dict.fromkeys(nodes)]
    import networkx as nx

    graph = nx.Graph()
    graph.add_nodes_from(nodes)
    graph.add_edges_from(edges)
    return list(nx.connected_components(graph))
