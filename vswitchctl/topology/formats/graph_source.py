"""Converts a graph with attributes to a topology's data: shared by networkx, GraphML and node-link JSON.

A vertex is a node; an edge is a link. What has no vertex (tenants, ...) is an attribute of the graph.
Attributes may be the model's own (`interfaces`, ...) or the short form for drawings: a namespace with
`network`, `ip`, `mac`, `mtu` and `interface` (eth0 where absent) has one interface.
"""

from __future__ import annotations

import re
from pathlib import PurePath
from typing import Any, Final

from vswitchctl.model.document.declaration import declared_keys
from vswitchctl.model.document.nodes import NODE_KINDS
from vswitchctl.model.topology import Link, Topology
from vswitchctl.topology.formats.attributed_graph import AttributedGraph, Edge, Written
from vswitchctl.topology.formats.drawn_graph import apply_defaults, is_foreign, warn_of_drawn, without_repeats
from vswitchctl.topology.formats.foreign_attributes import (
    DRAWING,
    ORDER,
    SHORT,
    UnknownAttributes,
    is_column,
    is_known,
    or_import,
)
from vswitchctl.topology.formats.json_source import read_json
from vswitchctl.topology.formats.naming import as_name
from vswitchctl.topology.loading.marked_data import (
    MarkedDict,
    MarkedList,
    Path,
    Place,
    Source,
    mark,
    moved,
    shown,
)

NESTED: Final = frozenset(
    name
    for model in (Topology, Link, *NODE_KINDS.values())
    for name, declared in declared_keys(model).items()
    if (declared.containers or declared.models) and name not in ("nodes", "links")
) | {"subnets"}
"""Attributes that hold lists or mappings; as a text (GraphML has scalars only) they are JSON."""


def topology_data(graph: AttributedGraph, source: Source) -> MarkedDict | None:
    """The topology's data in a graph; adds to the source's findings.

    None, with a finding, where the graph is of another program and describes no topology.
    """
    if not apply_defaults(graph, source) or is_foreign(graph, source):
        return None
    unknown = UnknownAttributes()
    data = MarkedDict(graph.attributes.place)
    for key, value in graph.attributes.items():
        _known(data, key, value, graph.attributes.places[key], source, (key,), unknown)
    if "name" not in data:
        data.put("name", as_name(PurePath(source.place.file).stem) or "graph", data.place)
    names = _names(graph, source)
    nodes = MarkedDict(data.place)
    for identifier, name in names.items():
        place = graph.vertices.places[identifier]
        nodes.put(name, _node(graph.vertices[identifier], source, ("nodes", name), unknown), place)
    data.put("nodes", nodes, data.place)
    _declare_drawn(data, nodes)
    data.put("links", _links(graph, names, nodes, source, unknown), data.place)
    unknown.report(source)
    warn_of_drawn(graph, source)
    return data


def _names(graph: AttributedGraph, source: Source) -> dict[str, str]:
    """Id -> name: the attribute 'name', which drawing programs keep apart from their ids, else the id."""
    names: dict[str, str] = {}
    places: dict[str, Place] = {}
    for identifier, attributes in graph.vertices.items():
        place = graph.vertices.places[identifier]
        # yEd joins the ids of a box and of its content by '::', which is invalid in names.
        name = str(attributes.get("name", "")).strip() or identifier.replace("::", ".")
        if name in places:
            source.twice(f"node {shown(name)}", (places[name], place), ("nodes", name))
            continue
        names[identifier], places[name] = name, place
    return names


_BOOLEANS = {"true": True, "1": True, "false": False, "0": False}
"""Booleans of XML Schema, which GraphML is based on; networkx writes them with a capital."""


def _known(
    data: MarkedDict,
    key: str,
    value: Any,
    place: Place,
    source: Source,
    path: Path,
    unknown: UnknownAttributes,
) -> None:
    """Put an attribute that a topology has. Others are reported, except those of a drawing."""
    section = str(path[0]) if len(path) > 1 else ""
    if key in DRAWING or is_column(key):
        return
    if is_known(section, key):
        _put(data, key, value, place, source, path)
    elif not isinstance(value, str) or value.strip():
        unknown.add(section, key, place)


def _put(data: MarkedDict, key: str, value: Any, place: Place, source: Source, path: Path) -> None:
    """Put one attribute: a text with a list or a mapping is decoded; an empty one is left out."""
    if isinstance(value, str):
        if not value.strip() and key != "description":
            return
        if key in NESTED and value.lstrip()[:1] in ("[", "{"):
            value = _decoded(value, place, source, path)
            if value is None:
                return
        elif key == "external" and value.strip().lower() in _BOOLEANS:
            value = _BOOLEANS[value.strip().lower()]
        elif key in ("ip", "subnets", "hosts", "tenants") and re.search(r"[,\s]", value.strip()):
            value = mark(re.split(r"[,\s]+", value.strip()), place)
    data.put(key, value, place)


def _decoded(text: str, place: Place, source: Source, path: Path) -> Any:
    read = read_json(text, place.file)
    for finding in read.findings:
        source.error(place.line, path, finding.message, finding.remedy)
    if isinstance(text, Written):
        return moved(read.data, text.line - 1)
    return None if read.data is None else mark(read.data, place)


def _node(attributes: MarkedDict, source: Source, path: Path, unknown: UnknownAttributes) -> MarkedDict:
    node = MarkedDict(attributes.place)
    for key, value in attributes.items():
        if key != "name":
            _known(node, key, value, attributes.places[key], source, (*path, key), unknown)
    short = [key for key in SHORT if key in node]
    if node.get("kind") != "namespace" or "interfaces" in node or not short:
        return node
    interface = MarkedDict(node.place)
    for key in short:
        interface.put(key, node[key], node.places[key])
    full = MarkedDict(node.place)
    for key, value in node.items():
        if key not in (*SHORT, "interface"):
            full.put(key, value, node.places[key])
    interfaces = MarkedDict(node.place)
    interfaces.put(str(node.get("interface", "eth0")), interface, node.place)
    full.put("interfaces", interfaces, node.place)
    return full


def _declare_drawn(data: MarkedDict, nodes: MarkedDict) -> None:
    """Declare the tenants or networks that namespaces name, where a drawing declares none."""
    tenants, networks = MarkedDict(data.place), MarkedDict(data.place)
    for node in nodes.values():
        if not isinstance(node, MarkedDict) or not isinstance(tenant := node.get("tenant", ""), str):
            continue
        if tenant:
            tenants.put(tenant, MarkedDict(node.place), node.places["tenant"])
        interfaces = node.get("interfaces")
        for interface in interfaces.values() if isinstance(interfaces, MarkedDict) else ():
            network = interface.get("network") if isinstance(interface, MarkedDict) else None
            if isinstance(network, str) and network not in networks:
                drawn = MarkedDict(interface.place)
                if tenant:
                    drawn.put("tenant", tenant, node.places["tenant"])
                networks.put(network, drawn, interface.places["network"])
    for key, declared in (("tenants", tenants), ("networks", networks)):
        if key not in data and declared:
            data.put(key, declared, data.place)


def _links(
    graph: AttributedGraph,
    names: dict[str, str],
    nodes: MarkedDict,
    source: Source,
    unknown: UnknownAttributes,
) -> MarkedList:
    ordered: list[tuple[int, MarkedDict]] = []
    for number, edge in enumerate(graph.edges):
        place = edge.attributes.place
        boxes = [end for end in (edge.source, edge.target) if end in graph.boxes]
        if boxes:
            message = (
                "an edge of the graph must end at a node, but this edge ends at the group box "
                f"{shown(boxes[0])}"
            )
            source.error(
                place.line,
                ("links", number),
                message,
                or_import(
                    (
                        "in the drawing, connect the edge to a single node, not to a box that contains a "
                        "group of nodes"
                    ),
                    source.place,
                ),
            )
            continue
        ends = names.get(edge.source, edge.source), names.get(edge.target, edge.target)
        link = _link(edge, ends, nodes, source, ("links", number), unknown)
        order = edge.attributes.get(ORDER)
        ordered.append((_integer(order, len(graph.edges) + number), link))
    links = MarkedList(graph.attributes.place)
    for link in without_repeats([link for _, link in sorted(ordered, key=lambda item: item[0])], source):
        links.put(link, link.place)
    return links


def _integer(value: Any, otherwise: int) -> int:
    if isinstance(value, int) and not isinstance(value, bool):
        return value
    return int(value) if isinstance(value, str) and re.fullmatch(r"[0-9]{1,9}", value) else otherwise


def _link(
    edge: Edge,
    ends: tuple[str, str],
    nodes: MarkedDict,
    source: Source,
    path: Path,
    unknown: UnknownAttributes,
) -> MarkedDict:
    link = MarkedDict(edge.attributes.place)
    for key, value in edge.attributes.items():
        if key not in (ORDER, "interface"):
            _known(link, key, value, edge.attributes.places[key], source, (*path, key), unknown)
    if "ends" not in link:
        interface = edge.attributes.get("interface")
        named = [
            _end(end, nodes.get(end), interface, port) for end, port in zip(ends, edge.ports, strict=True)
        ]
        link.put("ends", mark(named, link.place), link.place)
    return link


def _end(name: str, node: Any, interface: Any, port: str) -> str:
    """An end with its interface: that of the edge, that of its port, else the only one."""
    has_some = isinstance(node, MarkedDict) and node.get("kind") in ("namespace", "tun", "vm")
    interfaces = node.get("interfaces") if has_some else None
    if not isinstance(interfaces, MarkedDict):
        return name
    if interface is not None:
        return f"{name}:{interface}"
    if port in interfaces:
        return f"{name}:{port}"
    return f"{name}:{next(iter(interfaces))}" if len(interfaces) == 1 else name
