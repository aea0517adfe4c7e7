"""Derives the names of imported nodes from their display labels."""

from vswitchctl.model.document.device_names import IFNAME_MAX
from vswitchctl.topology.formats.attributed_graph import AttributedGraph
from vswitchctl.topology.formats.drawn_graph import GENERATED_ID
from vswitchctl.topology.formats.graph_import.hosts import is_endpoint
from vswitchctl.topology.formats.graph_import.notes import Notes
from vswitchctl.topology.formats.naming import NAME_MAX, DeviceNames
from vswitchctl.topology.loading.marked_data import MarkedDict


def rename_nodes(graph: AttributedGraph, labels: dict[str, str], native: set[str], notes: Notes) -> None:
    """Give each imported node a valid, unique name that is based on its label.

    A label that is already a valid name is used unchanged, and wins any name conflict. If a label must be
    altered, the original text becomes the node's default description.

    `native` lists the nodes that are already in vswitchctl's format. For these nodes, a 'name' attribute or a
    manually chosen ID overrides the label.
    """
    names = DeviceNames()
    preferred_names = {
        identifier: _preferred_name(identifier, labels, native, node)
        for identifier, node in graph.vertices.items()
    }
    max_lengths = {
        identifier: NAME_MAX if is_endpoint(node) else IFNAME_MAX
        for identifier, node in graph.vertices.items()
    }
    # Reserve the names that are valid as they are, before any name is derived.
    assigned_names: dict[str, str] = {}
    for identifier, text in preferred_names.items():
        if names.take(text, max_lengths[identifier]):
            assigned_names[identifier] = text
    renamed_count = 0
    vertices = MarkedDict(graph.vertices.place)
    for identifier, node in graph.vertices.items():
        text = preferred_names[identifier]
        place = graph.vertices.places[identifier]
        if identifier not in assigned_names:
            assigned_names[identifier] = names.give(max_lengths[identifier], text, identifier)
            renamed_count += 1
        label = labels.get(identifier) or text
        if label != assigned_names[identifier] and not node.get("description"):
            node.put("description", label, place)
        vertices.put(assigned_names[identifier], node.without("name"), place)
    notes.add(
        (
            "renamed 1 node with a duplicate name or an invalid device name (the node's description has "
            "the original name)"
        ),
        (
            "renamed {count} nodes with a duplicate name or an invalid device name (the node's description "
            "has the original name)"
        ),
        renamed_count,
    )
    graph.vertices = vertices
    graph.edges = [
        edge._replace(source=assigned_names[edge.source], target=assigned_names[edge.target])
        for edge in graph.edges
    ]


def _preferred_name(identifier: str, labels: dict[str, str], native: set[str], node: MarkedDict) -> str:
    if "name" in node:
        return str(node["name"]).strip()
    if identifier in native and not GENERATED_ID.fullmatch(identifier):
        return identifier
    return labels.get(identifier) or identifier.replace("::", ".")
