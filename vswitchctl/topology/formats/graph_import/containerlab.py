"""Reads containerlab's topology files (https://containerlab.dev/manual/topo-def-file/)."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from vswitchctl.topology.formats.attributed_graph import AttributedGraph, Hyperedge
from vswitchctl.topology.formats.graph_import.notes import Notes
from vswitchctl.topology.loading.marked_data import MarkedDict, MarkedList

_HOSTS: Final = ("linux", "host", "ext-container", "k8s-kind", "generic_vm")
"""Kinds that are containers or machines of users; the others are bridges, switches and routers."""

_OUTSIDE: Final = ("host", "mgmt-net", "macvlan")
"""Names in place of a node, in the short form of a link that leads out of the lab."""


def read_containerlab(data: MarkedDict, notes: Notes) -> AttributedGraph:
    """Hosts and bridges, and links with the names of their interfaces."""
    lab = data["topology"]
    graph = AttributedGraph(MarkedDict(data.place))
    if isinstance(data.get("name"), str):
        graph.attributes.put("name", data["name"], data.places["name"])
    for key in (*data, *lab):
        if key not in ("name", "topology", "nodes", "links", "kinds", "defaults", "groups"):
            notes.attribute(key)
    for name, value in lab["nodes"].items():
        place = lab["nodes"].places[name]
        node = MarkedDict(place)
        settings = value if isinstance(value, MarkedDict) else MarkedDict(place)
        node.put("kind", "namespace" if _kind(settings, lab) in _HOSTS else "bridge", place)
        node.put("name", name, place)
        graph.vertices.put(name, node, place)
        for key in settings:
            if key not in ("kind", "group"):
                notes.attribute(key)
    links = lab.get("links")
    for link, place in zip(links, links.places, strict=True) if isinstance(links, MarkedList) else ():
        ends = [end for end in _ends(link) if end[0] in graph.vertices or end[0] not in _OUTSIDE]
        graph.hyperedges.append(Hyperedge(tuple(ends), MarkedDict(place)))
        for key in link if isinstance(link, MarkedDict) else ():
            if key not in ("endpoints", "endpoint", "type"):
                notes.attribute(key)
    return graph


def _kind(settings: MarkedDict, lab: MarkedDict) -> str:
    """The kind of a node: its own, its group's, or the default."""
    groups, defaults = lab.get("groups"), lab.get("defaults")
    group = groups.get(str(settings.get("group"))) if isinstance(groups, MarkedDict) else None
    parts = (part for part in (settings, group, defaults) if isinstance(part, MarkedDict))
    kind = next((part["kind"] for part in parts if "kind" in part), "")
    return kind if isinstance(kind, str) else ""


def _ends(link: Any) -> Iterator[tuple[str, str]]:
    """Node and interface of each end, in the short form ('r1:eth1') and the long one."""
    if not isinstance(link, MarkedDict):
        return
    several = link.get("endpoints")
    for end in several if isinstance(several, MarkedList) else [link.get("endpoint")]:
        if isinstance(end, MarkedDict) and "node" in end:
            yield str(end["node"]), str(end.get("interface", ""))
        elif isinstance(end, str):
            node, _, interface = end.partition(":")
            yield node, interface
