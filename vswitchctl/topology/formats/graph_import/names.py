"""Names imported nodes by their displayed labels."""

from __future__ import annotations

from vswitchctl.model.document.device_names import IFNAME_MAX
from vswitchctl.topology.formats.attributed_graph import AttributedGraph
from vswitchctl.topology.formats.drawn_graph import COUNTED_ID
from vswitchctl.topology.formats.graph_import.hosts import is_endpoint
from vswitchctl.topology.formats.graph_import.notes import Notes
from vswitchctl.topology.formats.naming import NAME_MAX, DeviceNames
from vswitchctl.topology.loading.marked_data import MarkedDict


def rename(graph: AttributedGraph, labels: dict[str, str], own: set[str], notes: Notes) -> None:
    """Name each node by its label, made valid, short and unique; the label itself stays as description.

    own: nodes of a topology. These keep a name: the attribute, or an id that no program counted.
    Valid labels go first, so that none of them gets a number because of an invalid one.
    """
    names = DeviceNames()
    wanted = {
        identifier: _wanted(identifier, labels, own, node) for identifier, node in graph.vertices.items()
    }
    longest = {
        identifier: NAME_MAX if is_endpoint(node) else IFNAME_MAX
        for identifier, node in graph.vertices.items()
    }
    given = {key: text for key, text in wanted.items() if names.take(text, longest[key])}
    changed = 0
    vertices = MarkedDict(graph.vertices.place)
    for identifier, node in graph.vertices.items():
        text, place = wanted[identifier], graph.vertices.places[identifier]
        if identifier not in given:
            given[identifier] = names.give(longest[identifier], text, identifier)
            changed += 1
        label = labels.get(identifier) or text
        if label != given[identifier] and not node.get("description"):
            node.put("description", label, place)
        vertices.put(given[identifier], node.without("name"), place)
    notes.add(
        (
            "renamed 1 node with a duplicate name or an invalid device name (the node's description has "
            "the original name)"
        ),
        (
            "renamed {count} nodes with a duplicate name or an invalid device name (the node's description "
            "has the original name)"
        ),
        changed,
    )
    graph.vertices = vertices
    graph.edges = [
        edge._replace(source=given[edge.source], target=given[edge.target]) for edge in graph.edges
    ]


def _wanted(identifier: str, labels: dict[str, str], own: set[str], node: MarkedDict) -> str:
    if "name" in node:
        return str(node["name"]).strip()
    if identifier in own and not COUNTED_ID.fullmatch(identifier):
        return identifier
    return labels.get(identifier) or identifier.replace("::", ".")
