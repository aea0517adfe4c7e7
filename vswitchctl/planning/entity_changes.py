"""Prepare and validate a change to a single node, ACL or group of a stored topology."""

from __future__ import annotations

from functools import partial

from vswitchctl.compiler.flow_limits import LAYOUT_LIMITS, entity_errors, limit_errors
from vswitchctl.errors import InvalidTopology, NotFound, Outdated, UserError
from vswitchctl.model.document.node_change import NodeDocument, links_at
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.topology import EndpointNode, Topology
from vswitchctl.model.views.topology import TopologyDocument
from vswitchctl.topology.addresses.automatic import with_chosen_addresses
from vswitchctl.topology.change_set import (
    ChangeSet,
    node_change_set,
)
from vswitchctl.topology.checks.subject import Subject
from vswitchctl.topology.document import sort_findings
from vswitchctl.topology.loading.marked_data import place_in
from vswitchctl.topology.members import addresses
from vswitchctl.topology.queries.routing import networks_of
from vswitchctl.topology.similar_names import suggest_name
from vswitchctl.topology.single_node import build_node_change, node_issues
from vswitchctl.topology.validate import finding_at, validate_policy


def node_change(
    stored: Stored, name: str, document: NodeDocument | None, source: str = "", *, create: bool = False
) -> ChangeSet:
    """Build and validate a change that saves one node, or deletes it if `document` is None.

    Automatic IP addresses are assigned in this step. Raises Outdated if the caller asks to create a node that
    already exists. Other errors raise InvalidTopology, UserError or NotFound.
    """
    topology = stored.declared
    if create and name in topology.nodes:
        raise Outdated(
            f"topology '{topology.name}' already has a node '{name}'",
            "to replace the node, send its ETag in If-Match instead of sending If-None-Match",
        )
    if document is None:
        change = _removal_change(stored, name)
    else:
        change = build_node_change(topology, name, document)
        after = with_chosen_addresses(change.applied(topology), topology, addresses(stored.members), name)
        node, links = after.nodes[name], change.written("links")
        if node == topology.nodes.get(name) and set(links) == set(links_at(topology, name)):
            return ChangeSet()
        change = node_change_set(topology, name, node, links, source)
    refuse_invalid_change(stored, change)
    return change


def planned_document(stored: Stored, name: str, document: NodeDocument | None) -> TopologyDocument:
    """Return the whole topology with one node changed, so that the change can be previewed.

    Raises InvalidTopology, UserError or NotFound if the node cannot be changed.
    """
    topology = node_change(stored, name, document).applied(stored.declared)
    return TopologyDocument(topology=topology, sources=dict(stored.sources), exact=True)


def _removal_change(stored: Stored, name: str) -> ChangeSet:
    """Return the change set that removes a declared namespace or VM. Raises NotFound and UserError."""
    topology = stored.declared
    node = topology.nodes.get(name)
    if isinstance(node, EndpointNode):
        return node_change_set(topology, name, None)
    if name in stored.topology.nodes and node is None:
        raise UserError(
            (
                f"VM '{name}' is not declared in the topology: the VM is connected only because its "
                "libvirt XML refers to a network of the topology"
            ),
            "detach the NIC from the VM with 'virsh detach-interface'",
        )
    endpoint_names = [
        node_name
        for node_name, declared_node in topology.nodes.items()
        if isinstance(declared_node, EndpointNode)
    ]
    message = (
        (
            f"cannot remove node '{name}' from topology '{topology.name}': its kind is '{node.kind}', and "
            "this command removes only namespaces and VMs. Delete the node from the topology file, and "
            "then apply the file"
        )
        if node
        else f"topology '{topology.name}' has no namespace or VM '{name}'"
    )
    raise NotFound(message, suggest_name(name, endpoint_names, "choose one of these namespaces and VMs:"))


def refuse_invalid_change(stored: Stored, change: ChangeSet) -> None:
    """Raise InvalidTopology if a change would introduce errors into the stored topology.

    Two kinds of change are supported: a change to ACLs and groups, and a change to one namespace or VM and
    its links.
    """
    before = stored.declared
    after, sources = change.applied(before), change.applied_sources(stored.sources)
    place = partial(place_in, sources, after)
    if change.is_policy_only:
        changed = frozenset((section, name) for section, names in change.entities.items() for name in names)
        subject = Subject(after, changed_policy=changed)
        errors = tuple(finding for finding in validate_policy(subject, place) if finding.severity == "error")
        errors = errors or tuple(entity_errors(after, "acls", subject.acls, place))
    else:
        (node,) = change.entities["nodes"]
        errors = sort_findings(
            finding_at(issue, place(issue.path)) for issue in node_issues(before, after, node)
        )
        if not errors and _may_exceed_limits(after, change):
            errors = sort_findings(limit_errors(after, sources, lambda: [before], LAYOUT_LIMITS))
    if errors:
        raise InvalidTopology(errors)


def _may_exceed_limits(topology: Topology, change: ChangeSet) -> bool:
    """Check quickly whether changing a node could create too many OpenFlow flows.

    One new interface can require flows for every route of a router. Counting flows is slow, so callers do it
    only if this check returns True.
    """
    interfaces = (interface for node in change.written("nodes") for interface in node.interfaces.values())
    routers = (router for router in topology.routers.values() if router.routes or router.forwards)
    routed = {network for router in routers for network in networks_of(router)}
    return any(interface.allowed or interface.network in routed for interface in interfaces)
