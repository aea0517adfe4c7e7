"""Recover the order in which the edges of some vertices were added to a networkx graph."""

from collections.abc import Collection, Hashable
from itertools import pairwise
from typing import Any

import networkx as nx


def edges_as_added(graph: nx.Graph, vertices: Collection[Hashable]) -> list[tuple[Hashable, Hashable, Any]]:
    """Return all edges with their attributes, keeping their original order at each of `vertices`.

    `graph.edges` groups the edges by vertex, but the neighbours of a vertex stay in the order of insertion.
    A directed graph has that order only among the edges that leave a vertex, and among those that enter it.
    """
    edges = list(graph.edges(data=True))
    if not vertices:
        return edges
    positions: dict[tuple[Hashable, Hashable], list[int]] = {}
    for position, (a, b, _) in enumerate(edges):
        positions.setdefault((a, b), []).append(position)
    precedence = nx.DiGraph()
    precedence.add_nodes_from(range(len(edges)))
    for vertex in vertices:
        sequences = [[(vertex, neighbour) for neighbour in graph.adj[vertex]]]
        if isinstance(graph, nx.DiGraph):
            sequences.append([(neighbour, vertex) for neighbour in graph.pred[vertex]])
        for pairs in sequences:
            sequence = []
            for a, b in pairs:
                sequence += positions.get((a, b)) or positions[b, a]
            precedence.add_edges_from(pairwise(sequence))
    if not nx.is_directed_acyclic_graph(precedence):  # A view, such as a subgraph, may have lost the order.
        return edges
    return [edges[position] for position in nx.lexicographical_topological_sort(precedence)]
