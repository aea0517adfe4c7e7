"""Converts the attributes of imported nodes and links to vswitchctl's node and link settings."""

import html
import json
import re
from collections.abc import Iterable, Sequence
from typing import Any, Final

from vswitchctl.model.document.attributes import ATTRIBUTES
from vswitchctl.model.document.nodes import NODE_KINDS
from vswitchctl.model.identifiers import split_end
from vswitchctl.topology.formats.attributed_graph import Edge
from vswitchctl.topology.formats.foreign_attributes import (
    DRAWING,
    INLINE_INTERFACE_KEYS,
    ORDER,
    is_program_attribute,
)
from vswitchctl.topology.formats.graph_import.costs import WEIGHT_ATTRIBUTES, weights
from vswitchctl.topology.formats.graph_import.hosts import NETWORK, ROLE_KEYS, has_host_role
from vswitchctl.topology.formats.graph_import.notes import Notes
from vswitchctl.topology.formats.own_attributes import is_nested
from vswitchctl.topology.loading.marked_data import MarkedDict

LABELS: Final = ("label", "name", "title", "hostname", "caption", "edge label", "linklabel")
"""The lowercase names of the attributes that may hold the display label of a node or a link."""

_USED_ATTRIBUTES: Final = frozenset((*LABELS, *WEIGHT_ATTRIBUTES, "id", "key", "source", "target"))
"""The attributes that a graph import understands, and therefore does not report as ignored."""

_REQUIRED_KEY_BY_KIND: Final = {"vm": "domain", "uplink": "interface", "linux-bridge": "network"}
"""The required attribute for each kind of node, for example 'domain' for the kind 'vm'.

Other programs may use the same kind names. An imported node that lacks the required attribute is therefore
assumed to come from another program.
"""


def is_of_the_format(key: str) -> bool:
    """Check whether an attribute of an imported file comes from the program that has saved it."""
    return key in ("id", "key", "source", "target") or is_program_attribute(key)


def is_not_worth_keeping(key: str) -> bool:
    """Check whether an attribute of an imported file only describes its drawing, or becomes a key."""
    return key in DRAWING or is_program_attribute(key) or key.lower() in _USED_ATTRIBUTES


def is_native_node(attributes: MarkedDict) -> bool:
    """Check whether an imported node is already in vswitchctl's own format.

    The node needs a valid `kind`. Some kinds need one more attribute, such as 'domain' for a VM.
    """
    kind = attributes.get("kind")
    if not isinstance(kind, str) or kind not in NODE_KINDS:
        return False
    return kind not in _REQUIRED_KEY_BY_KIND or _REQUIRED_KEY_BY_KIND[kind] in attributes


def label_of(attributes: MarkedDict, keys: Sequence[str] = LABELS) -> str:
    """Return the display label as one line without control characters, or '' if there is no label."""
    lowered = {key.lower(): value for key, value in attributes.items()}
    for key in keys:
        label = to_single_line(lowered.get(key))
        if label:
            return label
    return ""


def to_single_line(value: Any) -> str:
    """Convert a string or number to one line without control characters. Return '' for other types."""
    if not isinstance(value, str | int | float) or isinstance(value, bool):
        return ""
    text = str(value)
    if text.lstrip()[:6].lower() == "<html>":  # yEd writes a label as HTML if the label uses several fonts.
        text = html.unescape(re.sub(r"<[^<>]*>", " ", text))
    return "".join(letter for letter in " ".join(text.split()) if letter.isprintable())


def node_attributes(attributes: MarkedDict, notes: Notes) -> MarkedDict:
    """Convert the attributes of an imported node to the settings of a vswitchctl node.

    A node that is already in vswitchctl's format keeps all of its valid settings. A node in a foreign format
    becomes a namespace or a bridge, and keeps only its description and the user's attributes.
    """
    node = MarkedDict(attributes.place)
    is_native = is_native_node(attributes)
    is_host = not is_native and has_host_role(attributes)
    if is_native:
        kind = attributes["kind"]
        valid_keys = {"name", *NODE_KINDS[kind].model_fields}
        if kind == "namespace":
            valid_keys.update(INLINE_INTERFACE_KEYS, ["interface"])
    else:
        valid_keys = {"description"}
        node.put("kind", "namespace" if is_host else "bridge", attributes.place)
    for key, value in attributes.items():
        is_used = key.lower() in _USED_ATTRIBUTES or (is_host and key.lower() in ROLE_KEYS)
        if key == ATTRIBUTES or (is_native and key in valid_keys):
            node.put(key, value, attributes.places[key])
        elif key in valid_keys:
            node.put(key, to_single_line(value), attributes.places[key])
        elif not is_used and not is_nested(attributes, key):
            notes.attribute(key)
    return node


def link_attributes(edges: Iterable[Edge], is_native: bool, notes: Notes) -> list[Edge]:
    """Convert edge attributes to link settings: weights become costs, and labels become descriptions.

    `is_native` is true if the graph is in vswitchctl's format. In that case, settings such as the link type
    and the UDP port are copied as well.
    """
    edges = list(edges)
    valid_keys = {"description", NETWORK}
    if is_native:
        valid_keys |= {ORDER, "interface", "kind", "port", "number"}
    converted_edges = []
    for edge, weight in zip(edges, weights([edge.attributes for edge in edges], notes), strict=True):
        link = MarkedDict(edge.attributes.place)
        for key, value in edge.attributes.items():
            is_used = key.lower() in _USED_ATTRIBUTES or key == "ends"
            if key == ATTRIBUTES or (is_native and key in valid_keys):
                link.put(key, value, edge.attributes.places[key])
            elif key in valid_keys:
                link.put(key, to_single_line(value), edge.attributes.places[key])
            elif not is_used and not is_nested(edge.attributes, key):
                notes.attribute(key)
        label = label_of(edge.attributes)
        if label and not link.get("description"):
            link.put("description", label, edge.attributes.place)
        link.put("cost", weight, edge.attributes.place)
        converted_edges.append(edge._replace(attributes=link, ports=_ports(edge)))
    return converted_edges


def _ports(edge: Edge) -> tuple[str, str]:
    """Return the interface names at the source and the target of an edge.

    Graphs that vswitchctl exported store the names in the edge attribute 'ends'. If that attribute is missing
    or invalid, the port names from the graph file are used.
    """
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
