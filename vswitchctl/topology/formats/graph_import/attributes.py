"""Converts attributes of another program's nodes and links to those of a topology."""

from __future__ import annotations

import html
import json
import re
from collections.abc import Iterable, Sequence
from typing import Any, Final

from vswitchctl.model.document.nodes import NODE_KINDS
from vswitchctl.model.topology import split_end
from vswitchctl.topology.formats.attributed_graph import Edge
from vswitchctl.topology.formats.foreign_attributes import ORDER, SHORT
from vswitchctl.topology.formats.graph_import.costs import WEIGHTS, weights
from vswitchctl.topology.formats.graph_import.hosts import NETWORK, ROLE_KEYS, says_host
from vswitchctl.topology.formats.graph_import.notes import Notes
from vswitchctl.topology.loading.marked_data import MarkedDict

LABELS: Final = ("label", "name", "title", "hostname", "caption", "edge label", "linklabel")
"""Attributes, in small letters, with the displayed text of a node or a link."""

_SILENT: Final = frozenset((*LABELS, *WEIGHTS, "id", "key", "source", "target"))
"""Attributes that are used, and so not reported as left out."""

_REQUIRED: Final = {"vm": "domain", "uplink": "interface", "linux-bridge": "network"}
"""Required key of each kind. Other programs use such words, too."""


def is_own(attributes: MarkedDict) -> bool:
    """Whether a node is one of vswitchctl: it has a kind, with the keys that this requires."""
    kind = attributes.get("kind")
    return isinstance(kind, str) and kind in NODE_KINDS and _REQUIRED.get(kind, "kind") in attributes


def label_of(attributes: MarkedDict, keys: Sequence[str] = LABELS) -> str:
    """The displayed text, on one line and without control characters; '' where there is none."""
    lowered = {key.lower(): value for key, value in attributes.items()}
    return next(filter(None, (plain(lowered.get(key)) for key in keys)), "")


def plain(value: Any) -> str:
    """A value as text on one line, without control characters; '' for other types."""
    if not isinstance(value, str | int | float) or isinstance(value, bool):
        return ""
    text = str(value)
    if text.lstrip()[:6].lower() == "<html>":  # yEd's labels with several fonts
        text = html.unescape(re.sub(r"<[^<>]*>", " ", text))
    return "".join(letter for letter in " ".join(text.split()) if letter.isprintable())


def node_attributes(attributes: MarkedDict, notes: Notes) -> MarkedDict:
    """The keys of a node's kind; for a node of another program a kind and its description."""
    node = MarkedDict(attributes.place)
    own = is_own(attributes)
    host = not own and says_host(attributes)
    if own:
        kind = attributes["kind"]
        known = {
            "name",
            *NODE_KINDS[kind].model_fields,
            *((*SHORT, "interface") if kind == "namespace" else ()),
        }
    else:
        known = {"description"}
        node.put("kind", "namespace" if host else "bridge", attributes.place)
    for key, value in attributes.items():
        if key in known:
            node.put(key, value if own else plain(value), attributes.places[key])
        elif key.lower() not in _SILENT and not (host and key.lower() in ROLE_KEYS):
            notes.attribute(key)
    return node


def link_attributes(edges: Iterable[Edge], own: bool, notes: Notes) -> list[Edge]:
    """Each link with its weight as cost, its label as description. own: keep a topology's keys, too."""
    edges = list(edges)
    known = {"description", NETWORK, *((ORDER, "interface", "kind", "port") if own else ())}
    found = []
    for edge, weight in zip(edges, weights([edge.attributes for edge in edges], notes), strict=True):
        link = MarkedDict(edge.attributes.place)
        for key, value in edge.attributes.items():
            if key in known:
                link.put(key, value if own else plain(value), edge.attributes.places[key])
            elif key.lower() not in _SILENT and key != "ends":
                notes.attribute(key)
        label = label_of(edge.attributes)
        if label and not link.get("description"):
            link.put("description", label, edge.attributes.place)
        link.put("cost", weight, edge.attributes.place)
        found.append(edge._replace(attributes=link, ports=_ports(edge)))
    return found


def _ports(edge: Edge) -> tuple[str, str]:
    """The ports of the edge, else the interfaces in the 'ends' of a saved topology."""
    ends = edge.attributes.get("ends")
    if isinstance(ends, str):
        try:
            ends = json.loads(ends)
        except ValueError:
            ends = None
    if not isinstance(ends, list) or not all(isinstance(end, str) for end in ends):
        return edge.ports
    interfaces = dict(split_end(end) for end in ends)
    return interfaces.get(edge.source, ""), interfaces.get(edge.target, "")
