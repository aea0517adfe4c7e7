"""Reads containerlab's topology files (https://containerlab.dev/manual/topo-def-file/)."""

import re
from collections.abc import Iterator
from typing import Any, Final

from vswitchctl.topology.formats.attributed_graph import AttributedGraph, Hyperedge
from vswitchctl.topology.formats.graph_import.notes import Notes
from vswitchctl.topology.loading.marked_data import MarkedDict, MarkedList, shown
from vswitchctl.topology.similar_names import nearest

_HOST_KINDS: Final = ("linux", "host", "ext-container", "k8s-kind", "generic_vm")
"""These containerlab node kinds are end hosts. All other kinds are bridges, switches or routers."""

_NETWORK_KINDS: Final = ("bridge", "ovs-bridge", "srl", "ceos", "crpd", "xrd", "c8000", "cvx")
_VENDORS: Final = (
    *("vr-", "sonic-", "nokia_", "arista_", "juniper_", "cisco_", "dell_", "cumulus_", "mikrotik_", "aruba_"),
    *("paloalto_", "fortinet_", "checkpoint_", "huawei_", "ipinfusion_", "keysight_"),
)
"""The other known kinds begin with these prefixes (schemas/clab.schema.json of containerlab)."""

_EXTERNAL_NAMES: Final = ("host", "mgmt-net", "macvlan")
"""In containerlab's short link syntax, these reserved node names refer to something outside the lab."""

_SETS_ADDRESS: Final = r"\bip (-[46] )?a(ddr(ess)?)? (add|replace)\b|\bifconfig \S+ (inet6? )?\d|'ipv[46]': "
"""Matches a command or a key that gives a data interface an address, in the text form of a lab's mapping."""


def read_containerlab(data: MarkedDict, notes: Notes) -> AttributedGraph:
    """Convert a containerlab topology to a graph of hosts and bridges, preserving interface names."""
    lab = data["topology"]
    graph = AttributedGraph(MarkedDict(data.place))
    if isinstance(data.get("name"), str):
        graph.attributes.put("name", data["name"], data.places["name"])
    for key in (*data, *lab):
        if key not in ("name", "topology", "nodes", "links", "kinds", "defaults", "groups"):
            notes.attribute(key)
    _note_addresses(lab, notes)
    for name, value in lab["nodes"].items():
        place = lab["nodes"].places[name]
        node = MarkedDict(place)
        settings = value if isinstance(value, MarkedDict) else MarkedDict(place)
        node.put("kind", _convert_kind(_node_kind(settings, lab), notes), place)
        node.put("name", name, place)
        graph.vertices.put(name, node, place)
        for key in settings:
            if key not in ("kind", "group"):
                notes.attribute(key)
    links = lab.get("links")
    if not isinstance(links, MarkedList):
        return graph
    for link, place in zip(links, links.places, strict=True):
        ends = [
            (node_name, interface)
            for node_name, interface in _link_endpoints(link)
            if node_name in graph.vertices or node_name not in _EXTERNAL_NAMES
        ]
        graph.hyperedges.append(Hyperedge(tuple(ends), MarkedDict(place)))
        if not isinstance(link, MarkedDict):
            continue
        for key in link:
            if key not in ("endpoints", "endpoint", "type"):
                notes.attribute(key)
    return graph


def _note_addresses(lab: MarkedDict, notes: Notes) -> None:
    if re.search(_SETS_ADDRESS, str(lab)):
        notes.add(
            "dropped the addresses that the lab sets with 'exec', 'ipv4' or 'ipv6'; write them under 'ip', "
            "or import with --hosts to get new ones",
            plural="",
        )


def _convert_kind(kind: str, notes: Notes) -> str:
    if kind in _HOST_KINDS:
        return "namespace"
    if kind not in _NETWORK_KINDS and not kind.startswith(_VENDORS):
        _note_unknown_kind(kind, notes)
    return "bridge"


def _note_unknown_kind(kind: str, notes: Notes) -> None:
    cause = f"with the unknown kind {shown(kind)}" if kind else "without a kind"
    remedy = f"for an end host, write 'kind: {nearest(kind, _HOST_KINDS) or 'linux'}'"
    escaped_cause = cause.replace("{", "{{").replace("}", "}}")  # The plural is a format string.
    notes.add(
        f"1 node {cause} became a bridge; {remedy}",
        f"{{count}} nodes {escaped_cause} became bridges; {remedy}",
    )


def _node_kind(settings: MarkedDict, lab: MarkedDict) -> str:
    """Return the kind of a node, falling back to the kind of its group and then to the lab's default."""
    groups = lab.get("groups")
    defaults = lab.get("defaults")
    group = groups.get(str(settings.get("group"))) if isinstance(groups, MarkedDict) else None
    for part in (settings, group, defaults):
        if isinstance(part, MarkedDict) and "kind" in part:
            kind = part["kind"]
            return kind if isinstance(kind, str) else ""
    return ""


def _link_endpoints(link: Any) -> Iterator[tuple[str, str]]:
    """Yield the node name and the interface name of each endpoint of a link.

    An endpoint is either a string such as 'r1:eth1' or a mapping.
    """
    if not isinstance(link, MarkedDict):
        return
    endpoints = link.get("endpoints")
    candidates = endpoints if isinstance(endpoints, MarkedList) else [link.get("endpoint")]
    for endpoint in candidates:
        if isinstance(endpoint, MarkedDict) and "node" in endpoint:
            yield str(endpoint["node"]), str(endpoint.get("interface", ""))
        elif isinstance(endpoint, str):
            node, _, interface = endpoint.partition(":")
            yield node, interface
