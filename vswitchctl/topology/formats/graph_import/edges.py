"""Converts the edges of an imported graph to valid topology links.

A valid link joins exactly two nodes, has no duplicate, and does not join two end hosts directly.
"""

from vswitchctl.topology.formats.attributed_graph import AttributedGraph, Edge, Hyperedge
from vswitchctl.topology.formats.graph_import.costs import scale_to_integer_costs
from vswitchctl.topology.formats.graph_import.hosts import is_endpoint
from vswitchctl.topology.formats.graph_import.notes import Notes
from vswitchctl.topology.formats.parallel_edges import number_parallel_edges
from vswitchctl.topology.loading.marked_data import MarkedDict, mark


def simplify_edges(graph: AttributedGraph, notes: Notes) -> None:
    """Simplify the graph so that every edge joins two different nodes.

    Self-loops are removed. An edge with more than two endpoints is replaced with a bridge.

    A drawing may contain frames around groups of nodes. A frame becomes a node if an edge is attached to it,
    and is ignored otherwise.
    """
    ends = {end for edge in graph.edges for end in (edge.source, edge.target)}
    ends.update(end for edge in graph.hyperedges for end, _ in edge.ends)
    for identifier, attributes in graph.boxes.items():
        if identifier in ends:
            graph.vertices.put(identifier, attributes, attributes.place)
        else:
            notes.add(
                "ignored 1 box that only groups nodes in the drawing",
                "ignored {count} boxes that only group nodes in the drawing",
            )
    for number, segment in enumerate(graph.hyperedges, 1):
        _convert_hyperedge(graph, segment, f"lan-{number}", notes)
    graph.hyperedges = []
    loops = [edge for edge in graph.edges if edge.source == edge.target]
    notes.add(
        "ignored 1 link from a node to itself", "ignored {count} links from a node to itself", len(loops)
    )
    graph.edges = [edge for edge in graph.edges if edge.source != edge.target]
    for edge in graph.edges:
        for end in (edge.source, edge.target):
            if end not in graph.vertices:
                notes.add(
                    "created 1 missing node that a link refers to",
                    "created {count} missing nodes that links refer to",
                )
                graph.vertices.put(end, MarkedDict(edge.attributes.place), edge.attributes.place)
    if graph.directed:
        notes.add(
            "ignored the direction of 1 link, because every link carries traffic in both directions",
            "ignored the direction of {count} links, because every link carries traffic in both directions",
            len(graph.edges),
        )


def _convert_hyperedge(graph: AttributedGraph, segment: Hyperedge, name: str, notes: Notes) -> None:
    ends = segment.ends
    if not ends:
        return
    if len(ends) == 1:
        notes.add("ignored 1 link with only one endpoint", "ignored {count} links with only one endpoint")
    elif len(ends) == 2:
        (a, port), (b, peer_port) = ends
        graph.edges.append(Edge(a, b, segment.attributes, (port, peer_port)))
    else:
        notes.add(
            "replaced 1 link with a bridge, because a link cannot join more than two nodes",
            (
                "replaced each of {count} links with its own bridge, because a link cannot join more than "
                "two nodes"
            ),
        )
        place = segment.attributes.place
        bridge = MarkedDict(place)
        bridge.put("label", segment.attributes.get("label") or name, place)
        graph.vertices.put(f"segment {name}", bridge, place)
        attributes = segment.attributes.without("label")
        for end, port in ends:
            graph.edges.append(Edge(end, f"segment {name}", attributes, (port, "")))


def insert_bridges_between_hosts(graph: AttributedGraph, labels: dict[str, str], notes: Notes) -> None:
    """Insert a bridge into each link between two end hosts, because interfaces must attach to bridges."""
    edges = []
    for edge in graph.edges:
        a = edge.source
        b = edge.target
        if not (is_endpoint(graph.vertices[a]) and is_endpoint(graph.vertices[b])):
            edges.append(edge)
            continue
        notes.add(
            "added a bridge between two hosts that were linked directly",
            "inserted one bridge into each of the {count} direct links between hosts",
        )
        place = edge.attributes.place
        bridge_id = f"link {len(edges)}"  # The number only makes the ID unique.
        graph.vertices.put(bridge_id, mark({"kind": "bridge"}, place), place)
        labels[bridge_id] = f"{labels.get(a) or a}-{labels.get(b) or b}"
        edges.append(edge._replace(target=bridge_id, ports=(edge.ports[0], "")))
        edges.append(Edge(b, bridge_id, mark({}, place), (edge.ports[1], "")))
    graph.edges = edges


def merge_parallel_links(graph: AttributedGraph, notes: Notes) -> None:
    """Number the parallel links between bridges, keep the cheapest of any others, and round the costs.

    Two links are not parallel if they attach to different interfaces of a VM or namespace.
    """
    number_parallel_edges(graph, sorted(graph.edges, key=lambda edge: edge.attributes["cost"]))
    cheapest_edges: dict[object, Edge] = {}
    for edge in graph.edges:
        ends = zip((edge.source, edge.target), edge.ports, strict=True)
        attachment_points = frozenset(
            (end, port if is_endpoint(graph.vertices[end]) else "") for end, port in ends
        )
        key = attachment_points, str(edge.attributes.get("interface")), str(edge.attributes.get("number", 1))
        cheapest = cheapest_edges.setdefault(key, edge)
        if edge.attributes["cost"] < cheapest.attributes["cost"]:
            cheapest_edges[key] = edge
    notes.add(
        "ignored 1 repeated link that cannot be a parallel link, and kept the one with the lowest cost",
        "ignored {count} repeated links that cannot be parallel links, and kept those with the lowest cost",
        len(graph.edges) - len(cheapest_edges),
    )
    graph.edges = list(cheapest_edges.values())
    costs = scale_to_integer_costs([edge.attributes["cost"] for edge in graph.edges], notes)
    for edge, cost in zip(graph.edges, costs, strict=True):
        edge.attributes["cost"] = cost
