"""Converts a graph from another program to a topology."""

from dataclasses import dataclass
from pathlib import Path

from vswitchctl.topology.document import Document
from vswitchctl.topology.formats.attributed_graph import AttributedGraph
from vswitchctl.topology.formats.drawn_graph import apply_defaults
from vswitchctl.topology.formats.foreign_attributes import SECTIONS
from vswitchctl.topology.formats.graph_import.attributes import (
    is_native_node,
    is_not_worth_keeping,
    is_of_the_format,
    label_of,
    link_attributes,
    node_attributes,
)
from vswitchctl.topology.formats.graph_import.edges import (
    insert_bridges_between_hosts,
    merge_parallel_links,
    simplify_edges,
)
from vswitchctl.topology.formats.graph_import.hosts import add_addresses, add_hosts, add_missing_interfaces
from vswitchctl.topology.formats.graph_import.names import rename_nodes
from vswitchctl.topology.formats.graph_import.notes import Notes
from vswitchctl.topology.formats.graph_import.reading import read_graph
from vswitchctl.topology.formats.graph_source import topology_data
from vswitchctl.topology.formats.input_files import place_of_file
from vswitchctl.topology.formats.naming import as_name
from vswitchctl.topology.formats.own_attributes import nest_attributes
from vswitchctl.topology.loading.marked_data import MarkedDict, Source
from vswitchctl.topology.validate import assemble


@dataclass(frozen=True, slots=True)
class Imported:
    """The result of an import. `notes` describes how the topology differs from the imported file."""

    document: Document
    notes: tuple[str, ...]


def import_graph(path: Path, *, name: str = "", tenant: str = "local", hosts: bool = False) -> Imported:
    """Read another program's graph file and convert the graph to a topology.

    `name` sets the name of the topology. `tenant` is the tenant that owns the imported end hosts. With
    `hosts`, each bridge gets an end host unless it has one, and the end hosts get addresses.
    """
    source = Source(place_of_file(path))
    notes = Notes()
    graph = read_graph(path, source, notes)
    if graph is not None and apply_defaults(graph, source):
        is_native = any(map(is_native_node, graph.vertices.values()))
        nest_attributes(graph, source, skips=is_of_the_format if is_native else is_not_worth_keeping)
        convert(graph, name, tenant, notes, hosts=hosts)
        source.data = topology_data(graph, source)
    return Imported(assemble(source), notes.lines())


def convert(graph: AttributedGraph, name: str, tenant: str, notes: Notes, *, hosts: bool = False) -> None:
    """Convert the graph's attributes, nodes and edges to vswitchctl's format, in place."""
    simplify_edges(graph, notes)
    native_nodes = {
        identifier for identifier, attributes in graph.vertices.items() if is_native_node(attributes)
    }
    graph.edges = link_attributes(graph.edges, bool(native_nodes), notes)
    labels = {identifier: label_of(attributes) for identifier, attributes in graph.vertices.items()}
    for identifier, attributes in graph.vertices.items():
        graph.vertices[identifier] = node_attributes(attributes, notes)
    merge_parallel_links(graph, notes)
    insert_bridges_between_hosts(graph, labels, notes)
    rename_nodes(graph, labels, native_nodes, notes)
    if hosts:
        add_hosts(graph, notes)
    add_missing_interfaces(graph, tenant)
    graph.attributes = _convert_graph_attributes(graph.attributes, bool(native_nodes), name, notes)
    if hosts:
        add_addresses(graph)


def _convert_graph_attributes(attributes: MarkedDict, is_native: bool, name: str, notes: Notes) -> MarkedDict:
    """Convert graph-level attributes to the top-level keys of a topology file.

    The name and the description are always converted. Sections such as `networks` and `acls` are converted
    only if `is_native` is true, which means that the graph is in vswitchctl's format.
    """
    top_level_keys = MarkedDict(attributes.place)
    for key, value in attributes.items():
        if key.lower() in ("name", "label"):
            continue
        if key in (SECTIONS if is_native else ("description",)):
            top_level_keys.put(key, value, attributes.places[key])
        else:
            notes.attribute(key)
    topology_name = name or as_name(label_of(attributes, ("name", "label")))
    if topology_name:
        top_level_keys.put("name", topology_name, attributes.place)
    return top_level_keys
