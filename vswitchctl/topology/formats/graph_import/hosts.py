"""Finds the end hosts in an imported graph, and adds their missing interfaces and networks."""

from collections import defaultdict
from typing import Final

import networkx as nx

from vswitchctl.model.document.device_names import IFNAME_MAX
from vswitchctl.topology.formats.attributed_graph import AttributedGraph, Edge
from vswitchctl.topology.formats.graph_import.notes import Notes
from vswitchctl.topology.formats.naming import NAME_MAX, DeviceNames, as_name
from vswitchctl.topology.loading.marked_data import MarkedDict, mark
from vswitchctl.topology.short_forms.expansion import ENDPOINT_KINDS

ROLE_KEYS: Final = ("type", "role", "kind", "device_type", "devicetype", "node_type", "category")
_HOST_ROLES: Final = frozenset(
    ("host", "end-host", "server", "client", "pc", "computer", "workstation", "laptop", "endpoint", "vm")
)
NETWORK: Final = "access network"
"""The name of an edge attribute. Its value is the network that hosts on the link should join."""


def has_host_role(attributes: MarkedDict) -> bool:
    """Check whether an attribute such as 'role' or 'type' identifies an imported node as an end host."""
    roles = (str(value).strip().lower() for key, value in attributes.items() if key.lower() in ROLE_KEYS)
    return any(role in _HOST_ROLES for role in roles)


def is_endpoint(node: MarkedDict) -> bool:
    return node.get("kind") in ENDPOINT_KINDS


def add_hosts(graph: AttributedGraph, notes: Notes) -> None:
    """Link a new namespace to each bridge that has no end host."""
    with_host = set[str]()
    for edge in graph.edges:
        if is_endpoint(graph.vertices[edge.source]) or is_endpoint(graph.vertices[edge.target]):
            with_host.update((edge.source, edge.target))
    names = DeviceNames()
    for name in graph.vertices:
        names.take(name, NAME_MAX)
    for bridge, node in list(graph.vertices.items()):
        if node.get("kind") == "bridge" and bridge not in with_host:
            host = names.give(NAME_MAX, f"h-{bridge}", "host")
            graph.vertices.put(host, mark({"kind": "namespace"}, node.place), node.place)
            graph.edges.append(Edge(host, bridge, MarkedDict(node.place), ("eth0", "")))
            notes.add("added 1 host, named h-BRIDGE", "added {count} hosts, each named h-BRIDGE")


def add_addresses(graph: AttributedGraph) -> None:
    """Give a subnet to each network that the graph does not declare, and an address to its interfaces."""
    place = graph.attributes.place
    declared = graph.attributes.get("networks", MarkedDict(place))
    added = set[str]()
    for node in graph.vertices.values():
        interfaces = node.get("interfaces")
        if not isinstance(interfaces, MarkedDict) or not isinstance(declared, MarkedDict):
            continue
        for interface in interfaces.values():
            network = str(interface.get("network")) if isinstance(interface, MarkedDict) else ""
            if network and network not in declared:
                added.add(network)
                subnet = f"10.{len(added) % 256}.0.0/16"
                declared.put(network, mark({"tenant": node.get("tenant"), "subnets": subnet}, place), place)
            if network in added and "ip" not in interface:
                interface.put("ip", "auto", interface.place)
    if added:
        graph.attributes.put("networks", declared, place)


def add_missing_interfaces(graph: AttributedGraph, tenant: str) -> None:
    """Create one interface per link for each namespace that declares no interfaces.

    By default, interfaces share a network if their bridges are connected. Interfaces get the port names from
    the imported file, or eth1, eth2 and so on if the file has no port names.
    """
    without_interfaces = {name for name, node in graph.vertices.items() if _lacks_interfaces(node)}
    for name in without_interfaces:
        node = graph.vertices[name]
        if "tenant" not in node:
            node.put("tenant", tenant, node.place)
    # `ports[edge_index][side]` is the name of a port. The loop below replaces those of new interfaces.
    ports = [list(edge.ports) for edge in graph.edges]
    attachments = _find_attachments(graph)
    networks = _NetworkNames(graph)
    for name, node in graph.vertices.items():
        if name not in without_interfaces or not attachments[name]:
            continue
        port_names = DeviceNames()
        interfaces = MarkedDict(node.place)
        for edge_index, side in attachments[name]:
            edge = graph.edges[edge_index]
            port = port_names.give(IFNAME_MAX, ports[edge_index][side], f"eth{len(interfaces) + 1}")
            ports[edge_index][side] = port
            switch = edge.target if side == 0 else edge.source
            network = networks.of(str(node["tenant"]), switch, edge)
            interfaces.put(port, mark({"network": network}, node.place), node.place)
        node.put("interfaces", interfaces, node.place)
    graph.edges = [
        edge._replace(ports=(a, b), attributes=edge.attributes.without(NETWORK))
        for edge, (a, b) in zip(graph.edges, ports, strict=True)
    ]


def _find_attachments(graph: AttributedGraph) -> defaultdict[str, list[tuple[int, int]]]:
    """Map each node to its edges, as (edge index, side). Side 0 is the source, and side 1 is the target."""
    attachments: defaultdict[str, list[tuple[int, int]]] = defaultdict(list)
    for edge_index, edge in enumerate(graph.edges):
        for side, end in enumerate((edge.source, edge.target)):
            attachments[end].append((edge_index, side))
    return attachments


def _lacks_interfaces(node: MarkedDict) -> bool:
    return node.get("kind") == "namespace" and "interfaces" not in node and "network" not in node


class _NetworkNames:
    """Chooses a network for each interface that a graph import creates.

    If the interface's link specifies a network, that network is used. Otherwise, the class generates one
    network per tenant for each group of connected bridges.
    """

    def __init__(self, graph: AttributedGraph) -> None:
        bridge_graph = nx.Graph()
        bridge_graph.add_nodes_from(name for name, node in graph.vertices.items() if not is_endpoint(node))
        bridge_graph.add_edges_from(
            (edge.source, edge.target)
            for edge in graph.edges
            if edge.source in bridge_graph and edge.target in bridge_graph
        )
        components = enumerate(nx.connected_components(bridge_graph))
        self._component_of = {switch: number for number, component in components for switch in component}
        self._names: dict[tuple[str, int], str] = {}

    def of(self, tenant: str, switch: str, edge: Edge) -> str:
        declared_name = as_name(str(edge.attributes.get(NETWORK, "")))
        if declared_name:
            return declared_name
        number = len(self._names) + 1
        new_name = f"lan-{number}" if number > 1 else "lan"
        component = self._component_of.get(switch, 0)  # A peer other than a bridge counts as the first group.
        return self._names.setdefault((tenant, component), new_name)
