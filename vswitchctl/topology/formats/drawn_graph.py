"""Graphs of drawing programs: their defaults, labels and weights, and findings on what is not read."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Any, Final

from vswitchctl.model.document.nodes import NODE_KINDS
from vswitchctl.topology.document import Finding
from vswitchctl.topology.formats.attributed_graph import AttributedGraph
from vswitchctl.topology.formats.expansion import defaults_error
from vswitchctl.topology.formats.foreign_attributes import or_import
from vswitchctl.topology.loading.marked_data import MarkedDict, MarkedList, Place, Source, shown
from vswitchctl.topology.nearest import nearest

_SLIP: Final = 0.75
"""Minimum similarity of a misspelt kind: 'brigde' has it, 'router' has not."""

COUNTED_ID: Final = re.compile(r"n?\d+(::n\d+)*")
"""An id that a program assigned itself: n0 and n0::n1 of yEd, 0 of networkx and others."""


def apply_defaults(graph: AttributedGraph, source: Source) -> bool:
    """Apply the defaults of a GraphML file, which networkx keeps in the graph (readwrite/graphml.py).

    Return False, and add an error to the source, if the defaults expand beyond a limit.
    """
    receivers = {
        "node_default": list(graph.vertices.values()),
        "edge_default": [edge.attributes for edge in graph.edges],
    }
    declared = {key: value for key in receivers if isinstance(value := graph.attributes.get(key), MarkedDict)}
    error = defaults_error(*((defaults, len(receivers[key])) for key, defaults in declared.items()))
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


def is_foreign(graph: AttributedGraph, source: Source) -> bool:
    """Whether a graph of another program describes no topology; one finding reports it."""
    if graph.hyperedges:
        line, what = graph.hyperedges[0].attributes.place.line, "<hyperedge> elements are not supported"
        source.error(
            line,
            (),
            what,
            or_import("replace each hyperedge with one edge for each pair of nodes", source.place),
        )
        return True
    kinds = {str(attributes.get("kind", "")) for attributes in graph.vertices.values()}
    # A misspelt kind is reported by the model.
    if kinds and not any(nearest(kind, NODE_KINDS, _SLIP) for kind in kinds if kind):
        line = next(iter(graph.vertices.places.values())).line
        message = "the graph is not a vswitchctl topology, because no node has a valid 'kind' attribute"
        source.error(
            line,
            ("nodes",),
            message,
            or_import("give each node a 'kind' attribute, such as 'bridge'", source.place),
        )
        return True
    return False


def without_repeats(links: Iterable[MarkedDict], source: Source) -> list[MarkedDict]:
    """The links without duplicates, with one warning for all."""
    kept: dict[object, MarkedDict] = {}
    repeated = []
    for link in links:
        if kept.setdefault(_said_by(link), link) is not link:
            repeated.append(link)
    if repeated:
        first = repeated[0]
        ends = " and ".join(shown(end) for end in first["ends"])
        message = (
            f"the duplicate link between two nodes ({ends}) is ignored, because the file already contains "
            "an identical link"
        )
        if len(repeated) > 1:
            message += f" (in total, {len(repeated)} duplicate links are ignored)"
        _warn(source, first.place, "links", message, "remove the duplicate link")
    return list(kept.values())


def _said_by(link: MarkedDict) -> object:
    ends = link["ends"]
    if not isinstance(ends, MarkedList):
        return id(link)
    rest = sorted((key, repr(value)) for key, value in link.items() if key not in ("ends", "description"))
    return frozenset(map(str, ends)), tuple(rest)


def warn_of_drawn(graph: AttributedGraph, source: Source) -> None:
    """Warn that labels and weights are not read: they would change files that do not mean them so."""
    labelled = [
        (identifier, str(attributes["label"]), graph.vertices.places[identifier])
        for identifier, attributes in graph.vertices.items()
        if COUNTED_ID.fullmatch(identifier)
        and str(attributes.get("label", "")).strip() not in ("", identifier)
        and "name" not in attributes
    ]
    if labelled:
        identifier, label, place = labelled[0]
        message = (
            f"the node with the label {shown(label)} gets the name {shown(identifier)}. vswitchctl names "
            "each node after its ID in the graph file, and ignores the label"
        )
        remedy = or_import("put each node's name in the attribute 'name'", source.place)
        _warn(source, place, "nodes", message, remedy)
    weights = {_number(edge.attributes.get("weight")) for edge in graph.edges}
    if len(weights) > 1 and not any("cost" in edge.attributes for edge in graph.edges):
        place = next(edge.attributes.place for edge in graph.edges if "weight" in edge.attributes)
        message = "the links have different weights, but weights are ignored, so each link has cost 1"
        remedy = or_import("put each link's cost in the attribute 'cost'", source.place)
        _warn(source, place, "links", message, remedy)


def _number(value: Any) -> float:
    """A weight; 1 where there is none, as other programs have it."""
    try:
        return float(value)
    except (TypeError, ValueError):
        return 1.0


def _warn(source: Source, place: Place, path: str, message: str, remedy: str) -> None:
    source.findings.append(Finding("warning", place.file, place.line, path, message, remedy))
