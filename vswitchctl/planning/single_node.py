"""Add, change or remove a single node of a running topology: validated and stored alone."""

from __future__ import annotations

from vswitchctl.compiler.flow_limits import LAYOUT_LIMITS, limit_errors
from vswitchctl.errors import InvalidTopology, NotFound, Outdated, UserError
from vswitchctl.model.document.node_change import NodeChange, NodeDocument, entities_at
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.topology import EndpointNode, Topology
from vswitchctl.model.views.topology import TopologyDocument
from vswitchctl.topology.addresses.automatic import with_chosen_addresses
from vswitchctl.topology.document import Finding, in_order
from vswitchctl.topology.loading.marked_data import entity_of, path_text, place_in
from vswitchctl.topology.members import addresses
from vswitchctl.topology.nearest import one_of
from vswitchctl.topology.queries.routing import networks_of
from vswitchctl.topology.single_node import change_issues, change_of


def node_change(
    stored: Stored, name: str, document: NodeDocument | None, source: str = "", *, create: bool = False
) -> NodeChange:
    """The change that puts a node in place, with addresses chosen, or removes it where document is None.

    stored: the valid topology without the change. source: 'file:line' of the node. create: it must be new.
    Raises InvalidTopology with all errors of the change, UserError, NotFound, and Outdated for `create`.
    """
    topology = stored.declared
    if create and name in topology.nodes:
        raise Outdated(
            f"topology '{topology.name}' already has a node '{name}'",
            "to replace the node, send its ETag in If-Match instead of sending If-None-Match",
        )
    if document is None:
        change = removal_of(stored, name)
    else:
        change = change_of(topology, name, document)
        after = with_chosen_addresses(change.applied(topology), topology, addresses(stored.members), name)
        complete = after.nodes[name]
        sources = dict.fromkeys(entities_at(after, name), source) if source else {}
        if isinstance(complete, EndpointNode):
            change = NodeChange(name, complete, change.links, sources)
    _refuse_invalid(stored, change)
    return change


def planned_document(stored: Stored, name: str, document: NodeDocument | None) -> TopologyDocument:
    """The whole topology with the node changed, to be planned. Raises as `node_change`."""
    topology = node_change(stored, name, document).applied(stored.declared)
    return TopologyDocument(topology=topology, sources=dict(stored.sources), exact=True)


def removal_of(stored: Stored, name: str) -> NodeChange:
    """Raises NotFound, UserError."""
    topology = stored.declared
    node = topology.nodes.get(name)
    if isinstance(node, EndpointNode):
        return NodeChange(name, None)
    if name in stored.topology.nodes and node is None:
        raise UserError(
            (
                f"VM '{name}' is not declared in the topology: the VM is connected only because its "
                "libvirt XML refers to a network of the topology"
            ),
            "detach the NIC from the VM with 'virsh detach-interface'",
        )
    known = [one for one, there in topology.nodes.items() if isinstance(there, EndpointNode)]
    message = (
        (
            f"cannot remove node '{name}' from topology '{topology.name}': its kind is '{node.kind}', and "
            "this command removes only namespaces and VMs. Delete the node from the topology file, and "
            "then apply the file"
        )
        if node
        else f"topology '{topology.name}' has no namespace or VM '{name}'"
    )
    raise NotFound(message, one_of(name, known, "choose one of these namespaces and VMs:"))


def _refuse_invalid(stored: Stored, change: NodeChange) -> None:
    """Raise InvalidTopology. stored: without the change, and valid."""
    after = change.applied(stored.declared)
    own = entities_at(after, change.name)
    found = []
    for issue in change_issues(stored.declared, change):
        sources = change.sources if entity_of(after, issue.path) in own else stored.sources
        at = place_in(sources, after, issue.path)
        found.append(Finding("error", at.file, at.line, path_text(issue.path), issue.message, issue.remedy))
    if not found and _may_exceed_limits(after, change):
        sources = {**stored.sources, **change.sources}
        found += limit_errors(after, sources, lambda: [stored.declared], LAYOUT_LIMITS)
    if found:
        raise InvalidTopology(in_order(found))


def _may_exceed_limits(topology: Topology, change: NodeChange) -> bool:
    """Check whether the node can raise a flow count that has a limit.

    Measuring these counts is slow in a large topology. An interface in a router's network may give its bridge
    a copy of all routes and port forwards.
    """
    interfaces = change.node.interfaces.values() if change.node is not None else ()
    routers = (router for router in topology.routers.values() if router.routes or router.forwards)
    routed = {network for router in routers for network in networks_of(router)}
    return any(interface.allowed or interface.network in routed for interface in interfaces)
