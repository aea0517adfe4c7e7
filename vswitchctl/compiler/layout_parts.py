"""Build reduced copies of the layout, which is the topology without its ACLs and groups.

A compile step that reads a reduced copy does not run again for changes outside that copy. The cache returns
the same `Topology` object until the contents of the copy change.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence, Set

from vswitchctl.compiler.cache import ITEMS, Items, Step, step
from vswitchctl.compiler.endpoints import host_range
from vswitchctl.compiler.inputs import FAILED_TUNNELS, LAYOUT, local_layout, node_index, own_vms
from vswitchctl.model.document.node_index import NetworkEndpoint, NodeIndex
from vswitchctl.model.document.placement import with_only_nodes
from vswitchctl.model.identifiers import split_end
from vswitchctl.model.state.domains import VmFacts
from vswitchctl.model.topology import Topology, Vm
from vswitchctl.topology.graph.paths import LinkIndex, wires
from vswitchctl.topology.layout_and_policy import is_same_layout
from vswitchctl.topology.queries.nat import inner_ends, split_port

link_index = Step(wires, LAYOUT, FAILED_TUNNELS)


@step(LAYOUT, compare=is_same_layout)
def layout_settings(layout: Topology) -> Topology:
    """Return the layout without its nodes and links."""
    return layout.model_copy(update={"nodes": {}, "links": ()})


@step(own_vms, compare=True)
def _attached_domains(vms: VmFacts) -> set[str]:
    return {key.domain for key, vif in vms.vifs.items() if vif.ours}


@step(LAYOUT, node_index, local_layout, _attached_domains, compare=is_same_layout)
def host_layout(layout: Topology, index: NodeIndex, local: Topology, domains: Set[str]) -> Topology:
    """Return the switches and uplinks of all hosts, and the endpoints that can have a port on this host.

    A VM of another host has a port on this host while the VM migrates.
    """
    if len(local.nodes) == len(layout.nodes):
        return layout
    vms = [name for name, node in layout.nodes.items() if type(node) is Vm and node.domain in domains]
    return _select_nodes(layout, {*index.infrastructure, *local.nodes, *vms})


@step(ITEMS, LAYOUT, node_index, link_index, compare=is_same_layout)
def routing_layout(items: Items, layout: Topology, index: NodeIndex, links: LinkIndex) -> Topology:
    """Return the switches and uplinks of all hosts, and the endpoints on which routes and NAT depend.

    These endpoints are the next hops, the NAT targets and all endpoints in networks with virtual IPs.
    """
    names = {*index.infrastructure, *_nat_target_nodes(layout)}
    next_hops = {
        host_range(route.via).address for router in layout.routers.values() for route in router.routes
    }
    for network, members in index.members.items():
        if network in links.floating:
            names.update(node_name for node_name, _, _ in members)
        elif next_hops:
            names.update(items.get(network, _possible_next_hops, members, next_hops))
    return _select_nodes(layout, names)


def _possible_next_hops(members: Sequence[NetworkEndpoint], addresses: Set[int]) -> list[str]:
    names = []
    for name, interface_name, node in members:
        interface = node.interfaces[interface_name]
        if interface.allowed or any(host_range(text).address in addresses for text in interface.ip):
            names.append(name)
    return names


def _nat_target_nodes(layout: Topology) -> Iterator[str]:
    for router in layout.routers.values():
        targets = list(router.floating.values())
        for forward in router.forwards:
            for text in forward.to:
                target, _ = split_port(layout, text)
                targets.append(target)
        for target in targets:
            for end in inner_ends(layout, router, target):
                yield split_end(end).node


def _select_nodes(layout: Topology, names: Set[str]) -> Topology:
    if len(names) == len(layout.nodes):
        return layout
    return with_only_nodes(layout, {name: node for name, node in layout.nodes.items() if name in names})
