"""Reads a topology from the node-link JSON format of networkx."""

from typing import Any, Final

from vswitchctl.topology.formats.attributed_graph import AttributedGraph, Edge
from vswitchctl.topology.formats.foreign_attributes import SECTIONS, add_import_hint
from vswitchctl.topology.formats.graph_source import topology_data
from vswitchctl.topology.formats.naming import tuple_text
from vswitchctl.topology.loading.marked_data import MarkedDict, MarkedList, Path, Place, Source, shown
from vswitchctl.topology.similar_names import suggest_name

_EDGE_KEYS: Final = ("links", "edges")
_NODE_LINK_KEYS: Final = ("directed", "multigraph", "graph", "nodes", *_EDGE_KEYS)


def is_node_link(data: Any) -> bool:
    """Check whether the data is in node-link format, which has a list of nodes and a list of edges.

    A normal topology file stores its nodes in a mapping instead.
    """
    if not isinstance(data, MarkedDict) or not isinstance(data.get("nodes"), MarkedList):
        return False
    return any(isinstance(data.get(key), MarkedList) for key in _EDGE_KEYS)


def node_link_data(source: Source) -> None:
    """Convert parsed node-link JSON to the structure of a topology file, in place."""
    data: MarkedDict = source.data
    attributes = data.get("graph", MarkedDict(data.place))
    if not isinstance(attributes, MarkedDict):
        message = "the value of the key 'graph' must be a mapping of attributes"
        source.error(data.places["graph"].line, ("graph",), message, 'write "graph": {"name": "my-network"}')
        attributes = MarkedDict(data.place)
    _report_unknown_keys(data, source)
    nodes = data["nodes"]
    if nodes and all(isinstance(node, MarkedDict) and "id" not in node for node in nodes):
        message = "the graph is not a vswitchctl topology, because no node has an 'id'"
        remedy = add_import_hint('give each node an ID, as in {"id": "br-a", "kind": "bridge"}', source.place)
        source.error(nodes.places[0].line, ("nodes",), message, remedy)
        source.data = None
        return
    graph = AttributedGraph(attributes, directed=data.get("directed") is True)
    # A file for several releases of networkx may list each edge under both keys.
    graph.multigraph = data.get("multigraph") is True and data.get("links") != data.get("edges")
    for number, vertex in enumerate(data["nodes"]):
        _add_vertex(graph, vertex, source, ("nodes", number), data["nodes"].places[number])
    for key in _EDGE_KEYS:
        edges = data.get(key)
        if isinstance(edges, MarkedList):
            for number, edge in enumerate(edges):
                _add_edge(graph, edge, source, (key, number), edges.places[number])
    source.data = topology_data(graph, source)


def _report_unknown_keys(data: MarkedDict, source: Source) -> None:
    for key in data:
        if key in _NODE_LINK_KEYS:
            continue
        if key in SECTIONS:
            remedy = f'move the key into the "graph" object, as in {{"graph": {{"{key}": ...}}}}'
        else:
            remedy = suggest_name(key, _NODE_LINK_KEYS, "the valid keys are")
        source.error(data.places[key].line, (key,), f"unknown key {shown(key)} in a node-link graph", remedy)


def _identifier(item: Any, key: str) -> str | None:
    """Return the vertex that a node or an edge names under a key, or None if it names none."""
    value = item.get(key) if isinstance(item, MarkedDict) else None
    if isinstance(value, MarkedList):
        return tuple_text(value)
    return str(value) if isinstance(value, str | int | float) and not isinstance(value, bool) else None


def _add_vertex(graph: AttributedGraph, vertex: Any, source: Source, path: Path, place: Place) -> None:
    name = _identifier(vertex, "id")
    if name is None:
        source.error(
            place.line,
            path,
            "this node has no 'id'",
            'write each node in the form {"id": "br-a", "kind": "bridge"}',
        )
    elif name in graph.vertices:
        first_line = graph.vertices.places[name].line
        source.error(
            place.line,
            path,
            f"node {shown(name)} appears twice, first on line {first_line}",
            "remove one of the two nodes",
        )
    else:
        graph.vertices.put(name, vertex.without("id"), place)


def _add_edge(graph: AttributedGraph, edge: Any, source: Source, path: Path, place: Place) -> None:
    from_id = _identifier(edge, "source")
    to_id = _identifier(edge, "target")
    if from_id is None or to_id is None:
        remedy = 'write each edge in the form {"source": "web1", "target": "br-a"}'
        source.error(place.line, path, "an edge must have both a 'source' and a 'target'", remedy)
        return
    # networkx adds 'key' to tell parallel edges apart.
    attributes = edge.without("source").without("target").without("key")
    graph.edges.append(Edge(from_id, to_id, attributes))
