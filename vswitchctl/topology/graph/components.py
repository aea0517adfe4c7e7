"""Connected components of a graph that is given by its edges. Pure."""

from __future__ import annotations

from collections.abc import Hashable, Iterable
from typing import TypeVar

T = TypeVar("T", bound=Hashable)


def components(edges: Iterable[tuple[T, T]], nodes: Iterable[T] = ()) -> list[set[T]]:
    """In the order of their first nodes.

    Without edges networkx is not used: a host with one bridge need not import it, which takes 10 MB.
    """
    edges = list(edges)
    if not edges:
        return [{node} for node in dict.fromkeys(nodes)]
    import networkx as nx

    graph = nx.Graph()
    graph.add_nodes_from(nodes)
    graph.add_edges_from(edges)
    return list(nx.connected_components(graph))
