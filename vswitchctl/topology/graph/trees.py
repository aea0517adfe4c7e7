"""Compute spanning trees and shortest paths in the graph of a network. `paths.py` states the rules."""

from collections.abc import Iterable, Iterator
from functools import cache

lazy import networkx as nx

from vswitchctl.topology.graph.equal_paths import Routes
from vswitchctl.topology.graph.physical_lans import is_lan, split_forest_at_lans


@cache
def graph_type() -> type[nx.Graph]:
    """Return a networkx graph class that has no reference cycles.

    Cycles would leak memory, because the daemon excludes the objects of a compiled topology from garbage
    collection. The class is created on first use to delay importing networkx.
    """
    views = nx.classes.reportviews
    return type(
        "Graph", (nx.Graph,), {"edges": property(views.EdgeView), "degree": property(views.DegreeView)}
    )


def find_linux_bridges(graph: nx.Graph, among: nx.Graph) -> set[str]:
    """Return the nodes of `among` that `graph` marks as Linux bridges."""
    return {name for name in among if graph.nodes[name]["linux"]}


def find_linux_bridge_neighbors(forest: nx.Graph) -> set[str]:
    """Return the neighbors of all Linux bridges in the spanning forest.

    Traffic to the endpoints on a Linux bridge passes through these neighbors.
    """
    return {neighbor for name in find_linux_bridges(forest, forest) for neighbor in forest.neighbors(name)}


def spanning_forest(graph: nx.Graph) -> nx.Graph:
    """Return a minimum spanning forest of the graph.

    Links to physical LANs are slightly preferred. Links to Linux bridges are used only as a last resort.
    """
    # The penalty exceeds every cost, so the links to Linux bridges are considered last.
    penalty = 1 + sum(cost for _, _, cost in graph.edges(data="cost"))
    weighted = graph_type()()
    weighted.add_nodes_from(graph.nodes(data=True))
    for a, b, cost in graph.edges(data="cost"):
        weight = cost
        if graph.nodes[a]["linux"] or graph.nodes[b]["linux"]:
            weight += penalty
        if is_lan(a) or is_lan(b):
            weight -= 1
        weighted.add_edge(a, b, cost=cost, weight=weight)
    return nx.minimum_spanning_tree(weighted, algorithm="kruskal")


def prune(forest: nx.Graph, attached: set[str]) -> nx.Graph:
    """Return a copy of the spanning forest without the branches that do not need broadcasts."""
    tree = graph_type()(forest)
    leaves = [name for name in tree if tree.degree(name) <= 1]
    while leaves:
        name = leaves.pop()
        if name not in tree or name in attached or tree.nodes[name]["linux"] or tree.degree(name) > 1:
            continue
        leaves.extend(tree.neighbors(name))
        tree.remove_node(name)
    return tree


def has_transit_linux_bridges(tree: nx.Graph, graph: nx.Graph) -> bool:
    """Return whether the spanning tree uses Linux bridges for transit between Open vSwitch bridges."""
    linux = find_linux_bridges(graph, tree)
    groups = nx.connected_components(tree.subgraph(linux))

    def count_links_leaving(group: Iterable[str]) -> int:
        return sum(neighbor not in linux for name in group for neighbor in tree.neighbors(name))

    return any(count_links_leaving(group) > 1 for group in groups)


def unicast_graph(graph: nx.Graph, tree: nx.Graph, forest: nx.Graph) -> nx.Graph:
    """Return the graph of the links that unicast frames may use.

    The graph is the broadcast tree plus shortcuts between Open vSwitch bridges. A shortcut may not bypass a
    physical LAN in the spanning tree.
    """
    linux = find_linux_bridges(graph, graph)
    part_of = split_forest_at_lans(forest)
    paths = graph_type()()
    paths.add_nodes_from(graph)
    for a, b, cost in graph.edges(data="cost"):
        is_in_one_part = a in part_of and part_of[a] == part_of.get(b)
        is_shortcut = is_in_one_part and a not in linux and b not in linux
        if is_shortcut or tree.has_edge(a, b):
            paths.add_edge(a, b, cost=cost)
    return paths


def shortest_routes(paths: nx.Graph, destinations: Iterable[str]) -> Iterator[Routes]:
    """Yield the shortest paths to each destination."""
    for destination in destinations:
        yield Routes(destination, *nx.dijkstra_predecessor_and_distance(paths, destination, weight="cost"))


def first_hops(routes: Routes, sources: Iterable[str]) -> dict[tuple[str, str], str]:
    """Return the next hops along one shortest path from every source to the destination.

    If several paths have the same cost, the next hop whose name sorts first is chosen.
    """
    destination = routes.destination
    hops: dict[tuple[str, str], str] = {}
    pending = [name for name in sorted(sources) if name in routes.nearer]
    while pending:
        switch = pending.pop()
        if switch == destination or (switch, destination) in hops:
            continue
        hops[switch, destination] = min(routes.nearer[switch])
        pending.append(hops[switch, destination])
    return hops
