"""Handles graphs that were created in drawing programs.

This module applies default attributes, and reports content that vswitchctl ignores, such as labels and
weights.
"""

import re
from collections.abc import Iterable
from typing import Any, Final

from vswitchctl.model.concerns import concerning
from vswitchctl.model.document.nodes import NODE_KINDS
from vswitchctl.model.identifiers import split_end
from vswitchctl.topology.document import Finding
from vswitchctl.topology.formats.attributed_graph import AttributedGraph
from vswitchctl.topology.formats.expansion import defaults_error
from vswitchctl.topology.formats.foreign_attributes import add_import_hint
from vswitchctl.topology.loading.marked_data import MarkedDict, MarkedList, Place, Source, shown
from vswitchctl.topology.similar_names import nearest

_MIN_TYPO_SIMILARITY: Final = 0.75
"""The minimum similarity at which an unknown node kind counts as a typo of a valid kind.

For example, 'brigde' counts as a typo, but 'router' does not.
"""

GENERATED_ID: Final = re.compile(r"n?\d+(::n\d+)*")
"""Matches automatically generated node IDs, such as 'n0' and 'n0::n1' from yEd or '0' from networkx."""

OVERRIDDEN_EDGE: Final = "edges"
"""The path of the warning that the attribute `ends` contradicts its edge."""


def apply_defaults(graph: AttributedGraph, source: Source) -> bool:
    """Fill in missing node and edge attributes with the default values from a GraphML file.

    networkx keeps these values in the graph attributes 'node_default' and 'edge_default' (see its
    readwrite/graphml.py). If the result would be too large, report an error and return False.
    """
    receivers = {
        "node_default": list(graph.vertices.values()),
        "edge_default": [edge.attributes for edge in graph.edges],
    }
    declared = {}
    for key in receivers:
        defaults = graph.attributes.get(key)
        if isinstance(defaults, MarkedDict):
            declared[key] = defaults
    uses = [(defaults, len(receivers[key])) for key, defaults in declared.items()]
    error = defaults_error(*uses)
    if error is not None:
        source.error(next(iter(declared.values())).place.line, (), *error)
        return False
    for key, defaults in declared.items():
        for attributes in receivers[key]:
            for name, value in defaults.items():
                if name not in attributes:
                    attributes.put(name, value, defaults.places[name])
        graph.attributes = graph.attributes.without(key)
    return True


def has_kinds(graph: AttributedGraph) -> bool:
    """Check whether a vertex has a kind of vswitchctl. A typo such as 'brigde' counts, and fails later."""
    kinds = {str(attributes.get("kind", "")) for attributes in graph.vertices.values()}
    return any(nearest(kind, NODE_KINDS, _MIN_TYPO_SIMILARITY) for kind in kinds if kind)


def is_foreign(graph: AttributedGraph, source: Source) -> bool:
    """Report an error and return True if the graph does not describe a vswitchctl topology."""
    if graph.hyperedges:
        line = graph.hyperedges[0].attributes.place.line
        what = "<hyperedge> elements are not supported"
        source.error(
            line,
            (),
            what,
            add_import_hint("replace each hyperedge with one edge for each pair of nodes", source.place),
        )
        return True
    if graph.vertices and not has_kinds(graph):
        line = next(iter(graph.vertices.places.values())).line
        message = "the graph is not a vswitchctl topology, because no node has a valid 'kind' attribute"
        source.error(
            line,
            ("nodes",),
            message,
            add_import_hint("give each node a 'kind' attribute, such as 'bridge'", source.place),
        )
        return True
    return False


def remove_duplicate_links(links: Iterable[MarkedDict], source: Source) -> list[MarkedDict]:
    """Return the links without duplicates, and add a single warning if any duplicates were removed."""
    unique_links: dict[object, MarkedDict] = {}
    duplicates = []
    for link in links:
        first_of_its_kind = unique_links.setdefault(_link_identity(link), link)
        if first_of_its_kind is not link:
            duplicates.append(link)
    if duplicates:
        first = duplicates[0]
        ends = " and ".join(shown(end) for end in first["ends"])
        message = (
            f"the duplicate link between two nodes ({ends}) is ignored, because the file already contains "
            "an identical link"
        )
        if len(duplicates) > 1:
            message += f" (in total, {len(duplicates)} duplicate links are ignored)"
        remedy = "remove the duplicate link, or give each parallel link between two bridges its own 'number'"
        _warn(source, first.place, "links", message, remedy)
    return list(unique_links.values())


def _link_identity(link: MarkedDict) -> object:
    ends = link["ends"]
    if not isinstance(ends, MarkedList):
        return id(link)  # A malformed link is never a duplicate.
    attributes = sorted(
        (key, repr(value)) for key, value in link.items() if key not in ("ends", "description", "attributes")
    )
    return frozenset(map(str, ends)), tuple(attributes)


def warn_of_ignored_attributes(graph: AttributedGraph, source: Source) -> None:
    """Warn that the graph's node labels and edge weights are ignored.

    Their meaning differs from file to file, so vswitchctl does not use them as node names or link costs.
    """
    labelled = [
        (identifier, str(attributes["label"]), graph.vertices.places[identifier])
        for identifier, attributes in graph.vertices.items()
        if GENERATED_ID.fullmatch(identifier)
        and str(attributes.get("label", "")).strip() not in ("", identifier)
        and "name" not in attributes
    ]
    if labelled:
        identifier, label, place = labelled[0]
        message = (
            f"the node with the label {shown(label)} gets the name {shown(identifier)}. vswitchctl names "
            "each node after its ID in the graph file, and ignores the label"
        )
        remedy = add_import_hint("put each node's name in the attribute 'name'", source.place)
        _warn(source, place, "nodes", message, remedy)
    weights = {_parse_weight(edge.attributes.get("weight")) for edge in graph.edges}
    if len(weights) > 1 and not any("cost" in edge.attributes for edge in graph.edges):
        place = next(edge.attributes.place for edge in graph.edges if "weight" in edge.attributes)
        message = "the links have different weights, but weights are ignored, so each link has cost 1"
        remedy = add_import_hint("put each link's cost in the attribute 'cost'", source.place)
        _warn(source, place, "links", message, remedy)


def warn_of_overridden_edge(
    link: MarkedDict, vertices: tuple[str, str], interface: Any, source: Source
) -> None:
    """Warn if `ends` contradicts its edge, as it does after an exported graph has been edited."""
    ends = link["ends"]
    if not isinstance(ends, MarkedList):
        return
    parts = [split_end(str(end)) for end in ends]
    is_same_interface = interface in (None, "", *(part.interface for part in parts))
    if is_same_interface and {part.node for part in parts} == set(vertices):
        return
    edge_text = " and ".join(map(shown, vertices))
    ends_text = " and ".join(map(shown, ends))
    message = (
        f"the edge between {edge_text} has the attribute 'ends', which makes it a link between {ends_text}"
    )
    remedy = (
        "delete 'ends' from each edge that you have changed or whose vertices you have renamed. To select "
        "one of several interfaces, set 'interface'"
    )
    concern = concerning("overridden-edge", *vertices)
    source.findings.append(Finding("warning", *link.place, OVERRIDDEN_EDGE, message, remedy, concern))


def _parse_weight(value: Any) -> float:
    """Convert an edge weight to a number. Return the usual default, 1, if it is missing or invalid."""
    try:
        return float(value)
    except TypeError, ValueError:
        return 1.0


def _warn(source: Source, place: Place, path: str, message: str, remedy: str) -> None:
    source.findings.append(Finding("warning", *place, path, message, remedy))
