"""Reads the JSON graph formats of networkx, D3, Cytoscape, vis.js and Graphology, and JSON Graph Format."""

from collections.abc import Iterator
from typing import Any, Final

from vswitchctl.topology.formats.attributed_graph import AttributedGraph, Edge
from vswitchctl.topology.formats.naming import tuple_text
from vswitchctl.topology.loading.marked_data import MarkedDict, MarkedList, Place, Source, shown

_NODES: Final = ("nodes", "vertices")
_EDGES: Final = ("links", "edges")
_WRAPPERS: Final = ("data", "attributes", "metadata", "properties")
"""Some programs nest the attributes of a node or an edge under one of these keys."""
_IDS: Final = ("id", "key")
_NAMES: Final = ("name", "label")
_STRUCTURE_KEYS: Final = ("graph", "elements", "directed", "multigraph")
_SOURCES: Final = ("source", "from", "src", "u")
_TARGETS: Final = ("target", "to", "dst", "dest", "v")


def read_json_graph(data: Any, source: Source) -> AttributedGraph | None:
    """Convert parsed JSON to a graph. Return None if the data lacks the nodes or the list of edges."""
    container = _find_graph_container(data)
    if container is None:
        return None
    is_directed = container.get("directed", data.get("directed")) is True
    graph = AttributedGraph(_graph_attributes(data, container), directed=is_directed)
    node_ids = _add_nodes(graph, container, source)
    _add_edges(graph, container, node_ids, source)
    return graph


def _add_nodes(graph: AttributedGraph, container: MarkedDict, source: Source) -> list[str]:
    """Add the nodes to the graph, and return their IDs in the order of the file."""
    node_ids: list[str] = []
    for key, node, place in _items(_find_collection(container, _NODES)):
        attributes = _flatten_attributes(node, place)
        identifier = key or _first_text_value(attributes, _IDS)
        if identifier in graph.vertices:
            places = (graph.vertices.places[identifier], place)
            path = ("nodes", len(node_ids))
            source.twice(f"node {shown(identifier)}", places, path, "give one of the nodes another ID")
            continue
        if not identifier:
            name = _first_text_value(attributes, _NAMES)
            identifier = name if name and name not in graph.vertices else f"node {len(node_ids)}"
        node_ids.append(identifier)
        graph.vertices.put(identifier, attributes, place)
    return node_ids


def _add_edges(graph: AttributedGraph, container: MarkedDict, node_ids: list[str], source: Source) -> None:
    for _, edge, place in _items(_find_collection(container, _EDGES)):
        attributes = _flatten_attributes(edge, place)
        from_id = _resolve_node_id(attributes, _SOURCES, graph, node_ids)
        to_id = _resolve_node_id(attributes, _TARGETS, graph, node_ids)
        if not from_id or not to_id:
            remedy = 'write each edge in the form {"source": "web1", "target": "br-a"}'
            source.error(place.line, (), "an edge must have both a 'source' and a 'target'", remedy)
            continue
        for key in (*_SOURCES, *_TARGETS):
            attributes = attributes.without(key)
        graph.edges.append(Edge(from_id, to_id, attributes))


def _find_graph_container(data: Any) -> MarkedDict | None:
    """Return the mapping that holds the nodes and edges, or None if there is no such mapping.

    The mapping is either the document itself or the value of its key 'graph' or 'elements'.
    """
    if not isinstance(data, MarkedDict):
        return None
    for candidate in (data, data.get("graph"), data.get("elements")):
        if (
            isinstance(candidate, MarkedDict)
            and _find_collection(candidate, _NODES) is not None
            and _is_edge_list(_find_collection(candidate, _EDGES))
        ):
            return candidate
    return None


def _is_edge_list(edges: Any) -> bool:
    """Check whether `edges` is a list of edges in a supported format.

    The first edge must name its source node with a known key, such as 'source' or 'from'.
    """
    if not isinstance(edges, MarkedList):
        return False
    if not edges:
        return True
    first_edge = _flatten_attributes(edges[0], edges.place)
    return any(key in first_edge for key in _SOURCES)


def _find_collection(container: MarkedDict, keys: tuple[str, ...]) -> MarkedDict | MarkedList | None:
    for key in keys:
        part = container.get(key)
        if isinstance(part, MarkedDict | MarkedList):
            return part
    return None


def _items(part: MarkedDict | MarkedList | None) -> Iterator[tuple[str, Any, Place]]:
    """Yield (key, value, file position) for each item of a JSON object or array.

    Array items have the key ''.
    """
    if isinstance(part, MarkedDict):
        yield from ((key, value, part.places[key]) for key, value in part.items())
    elif isinstance(part, MarkedList):
        yield from (("", value, place) for value, place in zip(part, part.places, strict=True))


def _graph_attributes(data: MarkedDict, container: MarkedDict) -> MarkedDict:
    """Return the attributes of the graph itself.

    networkx stores the attributes under the key 'graph'. Other programs store them at the top level.
    """
    attributes = MarkedDict(container.place)
    nested_attributes = data.get("graph")
    parts = [nested_attributes, data] if isinstance(nested_attributes, MarkedDict) else [data]
    for part in parts:
        for key, value in part.items():
            if key not in (*_NODES, *_EDGES, *_STRUCTURE_KEYS, *attributes):
                attributes.put(key, value, part.places[key])
    return attributes


def _flatten_attributes(item: Any, place: Place) -> MarkedDict:
    """Return all attributes of a node or edge, including attributes nested under 'data' or similar.

    A bare value such as "r1" is treated as {"id": "r1"}.
    """
    attributes = MarkedDict(place)
    if not isinstance(item, MarkedDict):
        attributes.put("id", item, place)
        return attributes
    wrapped = [item[key] for key in _WRAPPERS if isinstance(item.get(key), MarkedDict)]
    for part in (item, *wrapped):
        for key, value in part.items():
            is_wrapper = any(value is wrapper for wrapper in wrapped)
            if key not in attributes and not is_wrapper:
                attributes.put(key, value, part.places[key])
    return attributes


def _first_text_value(attributes: MarkedDict, keys: tuple[str, ...]) -> str:
    for key in keys:
        value = attributes.get(key)
        if isinstance(value, MarkedList):
            return tuple_text(value)
        if isinstance(value, str | int | float) and not isinstance(value, bool) and str(value):
            return str(value)
    return ""


def _resolve_node_id(
    attributes: MarkedDict, keys: tuple[str, ...], graph: AttributedGraph, node_ids: list[str]
) -> str:
    """Return the ID of an edge's source or target node.

    An edge can refer to a node by ID, by index in the node list, or by embedding the whole node, as D3 does.
    """
    value = next((attributes[key] for key in keys if key in attributes), None)
    if isinstance(value, MarkedDict):
        return _first_text_value(value, (*_IDS, *_NAMES))
    if isinstance(value, MarkedList):
        return tuple_text(value)
    if isinstance(value, bool) or not isinstance(value, str | int | float):
        return ""
    if isinstance(value, int) and str(value) not in graph.vertices and 0 <= value < len(node_ids):
        return node_ids[value]
    return str(value)
