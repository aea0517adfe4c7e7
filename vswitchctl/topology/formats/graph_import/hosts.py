"""Finds the hosts of a drawing, and adds the interfaces and networks that it lacks."""

from __future__ import annotations

from collections import defaultdict
from typing import Final

import networkx as nx

from vswitchctl.model.document.device_names import IFNAME_MAX
from vswitchctl.topology.formats.attributed_graph import AttributedGraph, Edge
from vswitchctl.topology.formats.naming import DeviceNames, as_name
from vswitchctl.topology.loading.marked_data import MarkedDict, mark

ROLE_KEYS: Final = ("type", "role", "kind", "device_type", "devicetype", "node_type", "category")
_HOSTS: Final = frozenset(
    ("host", "end-host", "server", "client", "pc", "computer", "workstation", "laptop", "endpoint", "vm")
)
NETWORK: Final = "access network"
"""Attribute by which readers name the network of a link's hosts."""

_ENDPOINTS: Final = ("namespace", "tun", "vm")


def says_host(attributes: MarkedDict) -> bool:
    """Whether a node of another program is a host, by its role."""
    roles = (str(value).strip().lower() for key, value in attributes.items() if key.lower() in ROLE_KEYS)
    return any(role in _HOSTS for role in roles)


def is_endpoint(node: MarkedDict) -> bool:
    return node.get("kind") in _ENDPOINTS


def give_interfaces(graph: AttributedGraph, tenant: str) -> None:
    """Add an interface for each link of a namespace that declares none, in one network per bridged part.

    It is named after the edge's port, else eth1, eth2, ... in order.
    """
    bare = {name for name, node in graph.vertices.items() if _is_bare(node)}
    for name in bare:
        node = graph.vertices[name]
        if "tenant" not in node:
            node.put("tenant", tenant, node.place)
    ports = [list(edge.ports) for edge in graph.edges]
    links: defaultdict[str, list[tuple[int, int]]] = defaultdict(list)
    for number, edge in enumerate(graph.edges):
        for at, end in enumerate((edge.source, edge.target)):
            links[end].append((number, at))
    networks = _Networks(graph)
    for name, node in graph.vertices.items():
        if name not in bare or not links[name]:
            continue
        names, interfaces = DeviceNames(), MarkedDict(node.place)
        for number, at in links[name]:
            edge = graph.edges[number]
            port = names.give(IFNAME_MAX, ports[number][at], f"eth{len(interfaces) + 1}")
            ports[number][at] = port
            network = networks.of(str(node["tenant"]), edge.source if at else edge.target, edge)
            interfaces.put(port, mark({"network": network}, node.place), node.place)
        node.put("interfaces", interfaces, node.place)
    graph.edges = [
        edge._replace(ports=(a, b), attributes=edge.attributes.without(NETWORK))
        for edge, (a, b) in zip(graph.edges, ports, strict=True)
    ]


def _is_bare(node: MarkedDict) -> bool:
    return node.get("kind") == "namespace" and "interfaces" not in node and "network" not in node


class _Networks:
    """Names of networks: that of the link, else one for each part of the graph that bridges join."""

    def __init__(self, graph: AttributedGraph) -> None:
        joined = nx.Graph()
        joined.add_nodes_from(name for name, node in graph.vertices.items() if not is_endpoint(node))
        joined.add_edges_from(
            (edge.source, edge.target)
            for edge in graph.edges
            if edge.source in joined and edge.target in joined
        )
        parts = enumerate(nx.connected_components(joined))
        self._part = {switch: number for number, part in parts for switch in part}
        self._names: dict[tuple[str, int], str] = {}

    def of(self, tenant: str, switch: str, edge: Edge) -> str:
        said = as_name(str(edge.attributes.get(NETWORK, "")))
        number = len(self._names) + 1
        return said or self._names.setdefault(
            (tenant, self._part.get(switch, 0)), f"lan-{number}" if number > 1 else "lan"
        )
