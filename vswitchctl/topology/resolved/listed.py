"""Give the lists everything that a file declares, also while it has no effect.

In an adopted network, the effective topology leaves out a router whose work libvirt does, and an ACL without
a real rule. It also gives a router an address that no VM knows. A user expects neither in a list.
"""

from collections.abc import Mapping
from dataclasses import replace

from vswitchctl.model.derived import ALL_SECTIONS, DerivedCache, derived
from vswitchctl.model.document.networks import Network
from vswitchctl.model.document.nodes import Node
from vswitchctl.model.document.routers import Router
from vswitchctl.model.document.topology import Topology, Written
from vswitchctl.model.state.intent import Stored
from vswitchctl.runtime.differences import without_keys
from vswitchctl.topology.queries.adopted import adopted_networks
from vswitchctl.topology.resolved.endpoints import Endpoint, endpoints_in
from vswitchctl.topology.resolved.networks import resolve_network


def as_listed(stored: Stored) -> Stored:
    """Return a topology for lists alone. Its flows would differ from the real ones."""
    if stored.document is None or not adopted_networks(stored.topology):
        return stored
    return replace(stored, topology=_with_idle_parts(stored))


@derived(*ALL_SECTIONS, stored=("document", "adopted"), versions=1)
def _with_idle_parts(stored: Stored) -> Topology:
    written = stored.declared
    effective = stored.topology
    idle_nodes = without_keys(written.nodes, effective.nodes)
    idle_links = (link for link in written.links if any(name in idle_nodes for name in link.nodes))
    sections = {
        "networks": {name: _list_network(stored, name) for name in written.networks},
        "nodes": {**_with_written_acls(stored), **idle_nodes},
        "links": (*effective.links, *idle_links),
        "routers": {name: _list_router(stored, name) for name in written.routers},
    }
    listed = effective.model_copy(update=sections)
    listed.use_derived_cache(DerivedCache())  # The lists must not displace the daemon's results.
    return listed


def _list_network(stored: Stored, name: str) -> Network:
    written = stored.declared.networks[name]
    if name not in stored.topology.networks:  # It is the transit network of an idle router.
        return written
    network = resolve_network(stored, name)
    return network.settings.model_copy(update={"gateway": network.gateways, "portgroups": written.portgroups})


def _list_router(stored: Stored, name: str) -> Router:
    """Show the source NAT that the file gives a router, if either the router or libvirt does it."""
    written = stored.declared.routers[name]
    if any(resolve_network(stored, network).is_masqueraded_by_libvirt for network in written.networks):
        return written
    return stored.topology.routers.get(name) or written.model_copy(update={"nat": None})


def _with_written_acls(stored: Stored) -> Mapping[str, Node]:
    nodes = dict(stored.topology.nodes)
    for network in adopted_networks(stored.topology):
        for endpoint in endpoints_in(stored.topology, network):
            acls = _find_written_acls(stored.declared, endpoint)
            if acls != endpoint.interface.acls:
                node = nodes[endpoint.node_name]
                interface = endpoint.interface.model_copy(update={"acls": acls})
                interfaces = {**getattr(node, "interfaces", {}), endpoint.device: interface}
                nodes[endpoint.node_name] = node.model_copy(update={"interfaces": interfaces})
    return nodes


def _find_written_acls(written: Written, endpoint: Endpoint) -> tuple[str, ...]:
    groups = written.networks[endpoint.interface.network].portgroups
    settings = groups.get(endpoint.portgroup) or written.interface(endpoint.name) or endpoint.interface
    return settings.acls
