"""Find the pieces into which a graph falls without some of its vertices."""

from collections.abc import Collection, Hashable, Mapping

import networkx as nx

from vswitchctl.diagnostics.verification.failures.masks import Mask, union


class Splits:
    """Describes each piece of a graph by the union of the masks that `contents` has for its vertices.

    The masks must be disjoint, and no vertex may be an integer. `whole` has the pieces of the intact graph.
    """

    def __init__(self, graph: nx.Graph, contents: Mapping[Hashable, Mask]) -> None:
        self._graph = graph
        self._contents = contents
        self._without_one: dict[Hashable, list[Mask]] = {}
        self.whole: list[Mask] = []
        # The block-cut tree links each vertex to the numbers of its biconnected components. Its branches at
        # a vertex are the pieces that remain without it, so one walk answers for all vertices.
        tree = nx.Graph()
        tree.add_nodes_from(graph)
        for number, block in enumerate(nx.biconnected_components(graph)):
            tree.add_edges_from((number, vertex) for vertex in block)
        for root in graph:
            if root not in self._without_one:
                self._add_component(tree, root)

    def _add_component(self, tree: nx.Graph, root: Hashable) -> None:
        edges = list(nx.bfs_edges(tree, root))
        vertices = [root, *(child for _, child in edges)]
        below = {vertex: self._contents.get(vertex, 0) for vertex in vertices}
        branches: dict[Hashable, list[Mask]] = {vertex: [] for vertex in vertices}
        for parent, child in reversed(edges):
            below[parent] |= below[child]
            branches[parent].append(below[child])
        for vertex in vertices:
            above = below[root] & ~below[vertex]
            self._without_one[vertex] = [piece for piece in (*branches[vertex], above) if piece]
        if below[root]:
            self.whole.append(below[root])

    def without(self, vertices: Collection[Hashable]) -> list[Mask]:
        """Return what remains of the components that had the vertices, beginning with the smallest piece.

        The list is empty if these components keep all their contents together.
        """
        removed = [vertex for vertex in vertices if vertex in self._graph]
        if not removed:
            return []
        pieces = self._without_one[removed[0]] if len(removed) == 1 else self._without_several(removed)
        if len(pieces) == 1 and not any(map(self._contents.get, removed)):
            return []
        return sorted(pieces, key=lambda piece: (piece.bit_count(), piece))

    def _without_several(self, removed: Collection[Hashable]) -> list[Mask]:
        # Changing the graph for a moment is several times faster than a copy or a view.
        edges = list(self._graph.edges(removed))
        neighbours = nx.node_boundary(self._graph, removed)
        self._graph.remove_nodes_from(removed)
        pieces = []
        while neighbours:
            component = nx.node_connected_component(self._graph, neighbours.pop())
            neighbours -= component
            pieces.append(union(map(self._contents.__getitem__, self._contents.keys() & component)))
        self._graph.add_nodes_from(removed)
        self._graph.add_edges_from(edges)
        return [piece for piece in pieces if piece]
