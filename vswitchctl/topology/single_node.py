"""Check one node of a valid topology alone, by the checks of the whole document. Pure.

They run over the node, what may collide with it, and all that is no endpoint, once with the change and once
without. What only the first run finds is of the change.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator

from vswitchctl.errors import UserError
from vswitchctl.model.document.derived_macs import DERIVED
from vswitchctl.model.document.node_change import NodeDocument, is_of, links_at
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
from vswitchctl.topology.addresses.pools import bare
from vswitchctl.topology.change_set import (
    ChangeSet,
    node_change_set,
)
from vswitchctl.topology.checks.automatic_addresses import taken_over
from vswitchctl.topology.checks.subject import Issue
from vswitchctl.topology.loading.marked_data import Path
from vswitchctl.topology.nearest import list_some
from vswitchctl.topology.validate import issues


def change_of(topology: Topology, name: str, document: NodeDocument) -> ChangeSet:
    """The change that puts the node in place, complete as a topology file would make it.

    A new node is `standalone`. Raises UserError where an interface without a link could have several.
    """
    node, there = document.node, topology.nodes.get(name)
    if there is not None and not isinstance(there, EndpointNode):
        raise UserError(
            (
                f"node '{name}' can be changed only through the topology file, because a node of kind "
                f"'{there.kind}' affects the whole topology"
            ),
            "change the node in the topology file, and apply the file",
        )
    standalone = there.standalone if there is not None else True
    interfaces = {
        one: interface.model_copy(update={"chosen": document.addresses.get(one, interface.chosen)})
        if interface.chosen is not None
        else interface
        for one, interface in node.interfaces.items()
    }
    node = node.model_copy(update={"standalone": standalone or node.standalone, "interfaces": interfaces})
    links = document.links if document.links is not None else tuple(_links(topology, name, node))
    stranger = next((link for link in links if not is_of(link, name)), None)
    if stranger is not None:
        raise UserError(
            f"the link {' - '.join(stranger.ends)} does not connect to node '{name}'",
            f"write the 'ends' of each link in the form ['{name}:INTERFACE', BRIDGE]",
        )
    # As a document: 'trunk: all' and VLAN interfaces stand for more interfaces and links.
    switches = {end: topology.nodes[end] for link in links for end in link.ends if end in topology.nodes}
    whole = Topology.model_validate(
        {
            "name": topology.name,
            "networks": topology.networks,
            "nodes": {**switches, name: node},
            "links": links,
        }
    )
    complete = whole.nodes[name]
    return node_change_set(
        topology, name, complete if isinstance(complete, EndpointNode) else node, whole.links
    )


def _links(topology: Topology, name: str, node: Namespace | Vm) -> Iterator[Link]:
    """The present link of each interface, else one to the only bridge."""
    present = {end: link for link in links_at(topology, name) for end in link.ends if link.kind != "vlan"}
    bridges = [
        other
        for other, one in topology.nodes.items()
        if isinstance(one, Bridge | LinuxBridge) and node.host in (None, one.host)
    ]
    names = node.nics if isinstance(node, Vm) else node.interfaces
    for end in (f"{name}:{one}" for one in names if not tag_of(one) or base_of(one) not in names):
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
    """Return the errors that the change of one node adds to a valid topology. The paths refer to `after`."""
    names = _concerned(before, after, name) | _related_by_keys(after, name)
    former, part = part_with(before, names), part_with(after, names)
    found = list(_errors(part, after, name))
    known = {key for key, _ in _errors(former, before, name)} if found else set()
    return (*(issue for key, issue in found if key not in known), *taken_over(part, former))


def _errors(part: Topology, whole: Topology, name: str) -> Iterator[tuple[tuple[object, ...], Issue]]:
    """Errors of a part of a topology, with what each is about, wherever its link stands among the links."""
    # Nodes that were left out are not unknown.
    left_out = frozenset(f"nodes/{one}" for one in whole.nodes if one not in part.nodes and one != name)
    for issue in issues(part, left_out):
        path = issue.path
        if len(path) > 1 and path[0] == "links" and isinstance(path[1], int):
            link = part.links[path[1]]
            path = ("links", link_name(link), *path[2:])
            issue = issue._replace(path=_link_path(whole, name, link, path[2:]))  # noqa: PLW2901
        if issue.severity == "error":
            yield (path, issue.message), issue


def _link_path(whole: Topology, name: str, link: Link, inside: Path) -> Path:
    """Return the path under which an issue of a link is reported.

    A link of the changed node is reported at its interface. The link's number in the stored topology would
    mean nothing to the user, because the file may have only a `bridge` key.
    """
    for end in link.ends:
        node, interface = split_end(end)
        if node == name:
            return ("nodes", name, "interfaces", interface) if whole.interface(end) else ("nodes", name)
    return ("links", whole.links.index(link), *inside)


def part_with(topology: Topology, names: Collection[str]) -> Topology:
    """Everything that is no endpoint, the endpoints with these names, and the links of all these."""
    nodes = {
        name: node
        for name, node in topology.nodes.items()
        if name in names or not isinstance(node, (Namespace, Vm))
    }
    links = tuple(
        link
        for link in topology.links
        for a, b in [(link.ends[0].partition(":")[0], link.ends[1].partition(":")[0])]
        if a in names or b in names or (a in nodes and b in nodes)
    )
    return topology.model_copy(update={"nodes": nodes, "links": links})


def _concerned(before: Topology, after: Topology, name: str) -> frozenset[str]:
    """The node, and endpoints with an address or MAC that it has, or had."""
    own = {
        key
        for topology in (before, after)
        for _, key in _identities(topology, [name] if name in topology.nodes else [], derived=True)
    }
    # Derived MACs differ, as names do. Deriving those of all endpoints takes long, so it is done where a
    # declared one looks like them.
    nodes = [topology.nodes.get(name) for topology in (before, after)]
    derived = any(
        (interface.mac or text).startswith(DERIVED)
        for node in nodes
        if isinstance(node, EndpointNode)
        for text, interface in node.interfaces.items()
    )
    return frozenset(
        (name, *(other for other, key in _identities(after, after.nodes, derived) if key in own))
    )


def _related_by_keys(topology: Topology, name: str) -> set[str]:
    """Return the nodes that the keys of a node refer to, and the nodes whose keys refer to that node."""
    related: set[str] = set()
    for path, end in endpoint_references(topology):
        if path[0] == "nodes" and name in (pair := (str(path[1]), split_end(end)[0])):
            related.update(pair)
    return related


def _identities(
    topology: Topology, names: Collection[str], derived: bool
) -> Iterator[tuple[str, tuple[str, str]]]:
    """(node, (network, address or MAC)) of interfaces. derived: with the MACs that are not declared."""
    for name in names:
        node = topology.nodes[name]
        for interface_name, interface in node.interfaces.items() if isinstance(node, EndpointNode) else ():
            for text in interface.ip:
                yield name, (interface.network, bare(text))
            if derived or interface.mac or isinstance(node, Vm):
                yield name, (interface.network, topology.endpoint_mac(f"{name}:{interface_name}"))
