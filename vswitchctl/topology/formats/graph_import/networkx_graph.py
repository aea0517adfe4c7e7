"""Converts a networkx graph, which may come straight from a generator, to a topology."""

from collections.abc import Hashable
from typing import Final

import networkx as nx

from vswitchctl.topology.document import Finding
from vswitchctl.topology.formats.attributed_graph import AttributedGraph, Edge
from vswitchctl.topology.formats.drawn_graph import apply_defaults, has_kinds
from vswitchctl.topology.formats.foreign_attributes import (
    CONVERSION,
    UnknownAttributes,
    is_setting,
    is_topology_attribute,
)
from vswitchctl.topology.formats.graph_import.conversion import convert
from vswitchctl.topology.formats.graph_import.edge_order import edges_as_added
from vswitchctl.topology.formats.graph_import.hosts import has_host_role
from vswitchctl.topology.formats.graph_import.notes import Notes
from vswitchctl.topology.formats.graph_source import topology_data
from vswitchctl.topology.formats.naming import as_name
from vswitchctl.topology.formats.own_attributes import nest_attributes
from vswitchctl.topology.loading.marked_data import MarkedDict, Source, mark, shown
from vswitchctl.topology.similar_names import list_some

_COMMON_KEYS: Final = ("name", "description", "kind", "attributes")
"""The keys that other programs use as well, and that an import understands."""


def networkx_data(graph: nx.Graph, source: Source) -> MarkedDict | None:
    """Return the structure of a topology file, and warn of what was assumed or ignored. Raises ValueError.

    A graph with kinds was written for vswitchctl, so a misspelt key is an error in it. Any other graph is
    imported like the file of another program, unless the import would drop a setting such as `tenant`.
    """
    attributed = _attributed(graph, source)
    if not apply_defaults(attributed, source):
        return None
    nest_attributes(attributed, source)
    notes = Notes()
    if has_kinds(attributed):
        _complete(attributed, notes)
    elif attributed.vertices:
        settings = _settings(attributed)
        if settings:
            message = (
                f"no vertex has a valid 'kind', so these attributes would be lost: {list_some(settings)}"
            )
            remedy = "give each vertex a 'kind', such as 'namespace' or 'bridge', or remove these attributes"
            source.error(0, ("nodes",), message, remedy)
            return None
        convert(attributed, name="", tenant="local", notes=notes)
    data = topology_data(attributed, source, UnknownAttributes(ignore=notes.attribute))
    for line in notes.lines():
        source.findings.append(Finding("warning", source.place.file, 0, CONVERSION, line))
    return data


def _settings(graph: AttributedGraph) -> list[str]:
    """Return the attributes that are meant for vswitchctl, but that an import does not keep."""
    keys = set(graph.attributes)
    for vertex in graph.vertices.values():
        keys.update(vertex)
    for edge in graph.edges:
        keys.update(key for key in edge.attributes if not is_topology_attribute("links", key))
    return [shown(key) for key in sorted(keys) if key not in _COMMON_KEYS and is_setting(key)]


def _attributed(graph: nx.Graph, source: Source) -> AttributedGraph:
    place = source.place
    attributes = mark(graph.graph, place)
    if attributes.get("name") == "":
        attributes = attributes.without("name")
    vertices = MarkedDict(place)
    for vertex, data in graph.nodes(data=True):
        identifier = _identifier(vertex)
        if identifier in vertices:
            message = f"two vertices would get the name {shown(identifier)}"
            source.error(0, ("nodes", identifier), message, "rename one of them with networkx.relabel_nodes")
        vertices.put(identifier, mark(data, place), place)
    edges = []
    for a, b, data in edges_as_added(graph, _numbered_bridges(graph)):
        edges.append(Edge(_identifier(a), _identifier(b), mark(data, place)))
    return AttributedGraph(
        attributes, vertices, edges, directed=graph.is_directed(), multigraph=graph.is_multigraph()
    )


def _numbered_bridges(graph: nx.Graph) -> list[Hashable]:
    """Return the vertices with a controller, whose ports are numbered in the order of their links."""
    defaults = graph.graph.get("node_default")
    default = defaults.get("controller") if isinstance(defaults, dict) else None
    return [vertex for vertex, data in graph.nodes(data=True) if data.get("controller", default)]


def _identifier(vertex: Hashable) -> str:
    """Return a vertex as text, such as 'leaf-1' for the tuple ('leaf', 1)."""
    return "-".join(map(_identifier, vertex)) if isinstance(vertex, tuple) else str(vertex)


def _complete(graph: AttributedGraph, notes: Notes) -> None:
    """Complete what a generator has contributed to a graph: its name, and its vertices without a kind."""
    name = graph.attributes.get("name")
    if isinstance(name, str) and " " in name and as_name(name):
        graph.attributes["name"] = as_name(name)
        notes.add(singular=f"named the topology '{as_name(name)}'", plural="")
    for vertex in graph.vertices.values():
        has_keys = any(
            is_topology_attribute("nodes", key) for key in vertex if key not in ("name", "attributes")
        )
        if not has_keys and not has_host_role(vertex):
            vertex.put("kind", "bridge", vertex.place)
            notes.add(
                "made a bridge of 1 vertex without a kind", "made bridges of {count} vertices without a kind"
            )
