"""Check a change to a single VM or namespace without validating the whole topology again.

For speed, validation runs on a copy of the topology without the unrelated VMs and namespaces. The copy is
validated before and after the change, and only new errors are reported.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator

from vswitchctl.errors import UserError
from vswitchctl.model.document.derived_macs import DERIVED
from vswitchctl.model.document.node_change import NodeDocument, is_of, links_at
from vswitchctl.model.document.node_index import index_nodes
from vswitchctl.model.document.used_keys import endpoint_references
from vswitchctl.model.document.vlan_interfaces import base_of, tag_of
from vswitchctl.model.topology import (
    Bridge,
    EndpointNode,
    Link,
    LinuxBridge,
    Namespace,
    Topology,
    Vm,
    link_name,
    split_end,
)
from vswitchctl.topology.addresses.pools import strip_prefix_length
from vswitchctl.topology.change_set import (
    ChangeSet,
    node_change_set,
)
from vswitchctl.topology.checks.automatic_addresses import check_assigned_address_conflicts
from vswitchctl.topology.checks.subject import Issue
from vswitchctl.topology.loading.marked_data import Path
from vswitchctl.topology.queries.mirrors import find_nodes_for_mirror_checks
from vswitchctl.topology.similar_names import list_some
from vswitchctl.topology.validate import issues


def build_node_change(topology: Topology, name: str, document: NodeDocument) -> ChangeSet:
    """Return the changes that add or replace one node, with its interfaces and links.

    A new node is marked `standalone`, so that it survives when a topology file is applied. Raise UserError if
    no bridge can be chosen for an unlinked interface.
    """
    node, existing = document.node, topology.nodes.get(name)
    if existing is not None and not isinstance(existing, EndpointNode):
        raise UserError(
            (
                f"node '{name}' can be changed only through the topology file, because a node of kind "
                f"'{existing.kind}' affects the whole topology"
            ),
            "change the node in the topology file, and apply the file",
        )
    standalone = existing.standalone if existing is not None else True
    interfaces = {
        interface_name: interface.model_copy(
            update={"chosen": document.addresses.get(interface_name, interface.chosen)}
        )
        if interface.chosen is not None
        else interface
        for interface_name, interface in node.interfaces.items()
    }
    node = node.model_copy(update={"standalone": standalone or node.standalone, "interfaces": interfaces})
    links = document.links if document.links is not None else tuple(_links(topology, name, node))
    unrelated_link = next((link for link in links if not is_of(link, name)), None)
    if unrelated_link is not None:
        raise UserError(
            f"the link {' - '.join(unrelated_link.ends)} does not connect to node '{name}'",
            f"write the 'ends' of each link in the form ['{name}:INTERFACE', BRIDGE]",
        )
    # Build a temporary Topology to generate the node's implicit VLAN interfaces and their links.
    switches = {end: topology.nodes[end] for link in links for end in link.ends if end in topology.nodes}
    expanded = Topology.model_validate(
        {
            "name": topology.name,
            "networks": topology.networks,
            "nodes": {**switches, name: node},
            "links": links,
        }
    )
    complete = expanded.nodes[name]
    return node_change_set(
        topology, name, complete if isinstance(complete, EndpointNode) else node, expanded.links
    )


def _links(topology: Topology, name: str, node: Namespace | Vm) -> Iterator[Link]:
    """Yield a link for each interface of a node.

    Existing links are reused. A missing link is created only if there is exactly one bridge to choose from.
    """
    present = {end: link for link in links_at(topology, name) for end in link.ends if link.kind != "vlan"}
    bridges = [
        bridge_name
        for bridge_name, bridge in topology.nodes.items()
        if isinstance(bridge, Bridge | LinuxBridge) and node.host in (None, bridge.host)
    ]
    names = node.nics if isinstance(node, Vm) else node.interfaces
    for end in (f"{name}:{nic}" for nic in names if not tag_of(nic) or base_of(nic) not in names):
        if end in present:
            yield present[end]
        elif len(bridges) == 1:
            yield Link(ends=(end, bridges[0]))
        else:
            listed = list_some(bridges) or "none"
            raise UserError(
                f"cannot choose a bridge for interface '{end}' automatically (available bridges: {listed})",
                f"add \"links: [{{ends: ['{end}', BRIDGE]}}]\", or write 'bridge: BRIDGE' in the node's file",
            )


def node_issues(before: Topology, after: Topology, name: str) -> tuple[Issue, ...]:
    """Return the new validation errors that are caused by changing one node of a valid topology.

    The error locations refer to the changed topology.
    """
    names = _find_nodes_sharing_addresses(before, after, name) | _related_by_keys(after, name)
    names |= find_nodes_for_mirror_checks(after)
    former, part = reduce_to_endpoints(before, names), reduce_to_endpoints(after, names)
    errors = list(_errors(part, after, name))
    former_errors = {key for key, _ in _errors(former, before, name)} if errors else set()
    return (
        *(issue for key, issue in errors if key not in former_errors),
        *check_assigned_address_conflicts(part, former),
    )


def _errors(part: Topology, whole: Topology, name: str) -> Iterator[tuple[tuple[object, ...], Issue]]:
    """Validate a part of a topology, and yield (stable ID, error) for each error.

    The caller compares the IDs before and after a change to find new errors. IDs use link names, because link
    indexes can shift.
    """
    # Suppress "unknown node" errors for nodes that exist only in the full topology.
    left_out = frozenset(f"nodes/{node}" for node in whole.nodes if node not in part.nodes and node != name)
    for issue in issues(part, left_out):
        path = issue.path
        if len(path) > 1 and path[0] == "links" and isinstance(path[1], int):
            link = part.links[path[1]]
            path = ("links", link_name(link), *path[2:])
            issue = issue._replace(path=_link_path(whole, name, link, path[2:]))  # noqa: PLW2901
        if issue.severity == "error":
            yield (path, issue.message), issue


def _link_path(whole: Topology, name: str, link: Link, inside: Path) -> Path:
    """Return the key path at which to report an error in a link.

    If the link belongs to the node `name`, point to that node's interface. The user's file may not contain
    the link, because links can be generated.
    """
    for end in link.ends:
        node, interface = split_end(end)
        if node == name:
            return ("nodes", name, "interfaces", interface) if whole.interface(end) else ("nodes", name)
    return ("links", whole.links.index(link), *inside)


def reduce_to_endpoints(topology: Topology, names: Collection[str]) -> Topology:
    """Return a copy of the topology in which only the VMs and namespaces in `names` remain.

    Bridges and other infrastructure nodes are kept. The links of the removed nodes are dropped.
    """
    nodes = {
        name: node
        for name, node in topology.nodes.items()
        if name in names or not (type(node) is Vm or isinstance(node, Namespace))
    }
    links = tuple(
        link
        for link in topology.links
        for a, b in [(link.ends[0].partition(":")[0], link.ends[1].partition(":")[0])]
        if a in names or b in names or (a in nodes and b in nodes)
    )
    return topology.model_copy(update={"nodes": nodes, "links": links})


def _find_nodes_sharing_addresses(before: Topology, after: Topology, name: str) -> frozenset[str]:
    """Return the node `name` and all nodes that have an IP or MAC address in common with it.

    The node's addresses before and after the change are both considered.
    """
    node_addresses = {
        key
        for topology in (before, after)
        for _, key in _list_node_addresses(topology, [name] if name in topology.nodes else [], derived=True)
    }
    # Generating the MAC addresses of all nodes is slow.
    # Skip the generated addresses unless this node's MAC address starts with their prefix.
    nodes = [topology.nodes.get(name) for topology in (before, after)]
    derived = any(
        (interface.mac or text).startswith(DERIVED)
        for node in nodes
        if isinstance(node, EndpointNode)
        for text, interface in node.interfaces.items()
    )
    members, networks = index_nodes(after).members, {network for network, _ in node_addresses}
    neighbours = {node_name for network in networks for node_name, _, _ in members.get(network, ())}
    addresses = _list_node_addresses(after, neighbours, derived)
    return frozenset((name, *(node_name for node_name, key in addresses if key in node_addresses)))


def _related_by_keys(topology: Topology, name: str) -> set[str]:
    """Return the nodes whose interfaces the node `name` refers to, and the nodes that refer to it."""
    related: set[str] = set()
    for path, end in endpoint_references(topology):
        if path[0] == "nodes" and name in (pair := (str(path[1]), split_end(end)[0])):
            related.update(pair)
    return related


def _list_node_addresses(
    topology: Topology, names: Collection[str], derived: bool
) -> Iterator[tuple[str, tuple[str, str]]]:
    """Yield (node name, (network, address)) for each IP and MAC address of the named nodes.

    Generated MAC addresses are included only if `derived` is true.
    """
    for name in names:
        node = topology.nodes[name]
        for interface_name, interface in node.interfaces.items() if isinstance(node, EndpointNode) else ():
            for text in interface.ip:
                yield name, (interface.network, strip_prefix_length(text))
            if derived or interface.mac or isinstance(node, Vm):
                yield name, (interface.network, topology.endpoint_mac(f"{name}:{interface_name}"))
