"""Reads graphs in JSON: networkx and D3 (node-link), Cytoscape, vis.js, Graphology and JSON Graph Format."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from vswitchctl.topology.formats.attributed_graph import AttributedGraph, Edge
from vswitchctl.topology.loading.marked_data import MarkedDict, MarkedList, Place, Source, shown

_NODES: Final = ("nodes", "vertices")
_EDGES: Final = ("links", "edges")
_WRAPPERS: Final = ("data", "attributes", "metadata", "properties")
"""Keys of a node or edge below which some programs keep its attributes."""
_IDS: Final = ("id", "key")
_NAMES: Final = ("name", "label")
_FORM: Final = ("graph", "elements", "directed", "multigraph")
_SOURCES: Final = ("source", "from", "src", "u")
_TARGETS: Final = ("target", "to", "dst", "dest", "v")


def read_json_graph(data: Any, source: Source) -> AttributedGraph | None:
    """The graph in marked data with nodes and a list of edges. None where these are missing."""
    whole = _whole(data)
    if whole is None:
        return None
    graph = AttributedGraph(_about(data, whole), directed=whole.get("directed") is True)
    numbered: list[str] = []
    for key, node, place in _items(_part(whole, _NODES)):
        attributes = _unwrapped(node, place)
        identifier = key or _text(attributes, _IDS)
        if identifier in graph.vertices:
            places, path = (graph.vertices.places[identifier], place), ("nodes", len(numbered))
            source.twice(f"node {shown(identifier)}", places, path, "give one of the nodes another ID")
            continue
        if not identifier:
            name = _text(attributes, _NAMES)
            identifier = name if name and name not in graph.vertices else f"node {len(numbered)}"
        numbered.append(identifier)
        graph.vertices.put(identifier, attributes, place)
    for _, edge, place in _items(_part(whole, _EDGES)):
        attributes = _unwrapped(edge, place)
        a, b = (_end(attributes, keys, graph, numbered) for keys in (_SOURCES, _TARGETS))
        if not a or not b:
            remedy = 'write each edge in the form {"source": "web1", "target": "br-a"}'
            source.error(place.line, (), "an edge must have both a 'source' and a 'target'", remedy)
            continue
        for key in (*_SOURCES, *_TARGETS):
            attributes = attributes.without(key)
        graph.edges.append(Edge(a, b, attributes))
    return graph


def _whole(data: Any) -> MarkedDict | None:
    """The mapping with nodes and edges: the document itself, or its 'graph' or 'elements'."""
    if not isinstance(data, MarkedDict):
        return None
    for inside in (data, data.get("graph"), data.get("elements")):
        if (
            isinstance(inside, MarkedDict)
            and _part(inside, _NODES) is not None
            and _has_ends(_part(inside, _EDGES))
        ):
            return inside
    return None


def _has_ends(edges: Any) -> bool:
    """Whether it is a list of edges with known keys for their two ends; other programs use other keys."""
    if not isinstance(edges, MarkedList):
        return False
    return all(any(key in _unwrapped(edge, edges.place) for key in _SOURCES) for edge in edges[:1])


def _part(whole: MarkedDict, keys: tuple[str, ...]) -> MarkedDict | MarkedList | None:
    parts = (whole.get(key) for key in keys)
    return next((part for part in parts if isinstance(part, MarkedDict | MarkedList)), None)


def _items(part: MarkedDict | MarkedList | None) -> Iterator[tuple[str, Any, Place]]:
    """Key ('' in a list), value and place of each item."""
    if isinstance(part, MarkedDict):
        yield from ((key, value, part.places[key]) for key, value in part.items())
    elif isinstance(part, MarkedList):
        yield from (("", value, place) for value, place in zip(part, part.places, strict=True))


def _about(data: MarkedDict, whole: MarkedDict) -> MarkedDict:
    """Attributes of the graph: in 'graph', as in networkx, or beside the lists."""
    about = MarkedDict(whole.place)
    inside = data.get("graph")
    for part in (inside if isinstance(inside, MarkedDict) else about, data):
        for key, value in part.items():
            if key not in (*_NODES, *_EDGES, *_FORM, *about):
                about.put(key, value, part.places[key])
    return about


def _unwrapped(item: Any, place: Place) -> MarkedDict:
    """The attributes of a node or edge, with those one level down. A text alone is an id."""
    attributes = MarkedDict(place)
    if not isinstance(item, MarkedDict):
        attributes.put("id", item, place)
        return attributes
    wrapped = [item[key] for key in _WRAPPERS if isinstance(item.get(key), MarkedDict)]
    for part in (item, *wrapped):
        for key, value in part.items():
            if key not in attributes and not any(value is inside for inside in wrapped):
                attributes.put(key, value, part.places[key])
    return attributes


def _text(attributes: MarkedDict, keys: tuple[str, ...]) -> str:
    values = (attributes.get(key) for key in keys)
    texts = (str(value) for value in values if isinstance(value, str | int) and not isinstance(value, bool))
    return next(filter(None, texts), "")


def _end(attributes: MarkedDict, keys: tuple[str, ...], graph: AttributedGraph, numbered: list[str]) -> str:
    """The node that an edge names: by id, by its index in the list, or as a whole, as D3 writes it."""
    value = next((attributes[key] for key in keys if key in attributes), None)
    if isinstance(value, MarkedDict):
        return _text(value, (*_IDS, *_NAMES))
    if isinstance(value, bool) or not isinstance(value, str | int):
        return ""
    if isinstance(value, int) and str(value) not in graph.vertices and 0 <= value < len(numbered):
        return numbered[value]
    return str(value)
