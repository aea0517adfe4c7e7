"""Report a VM that runs in an adopted Linux bridge, but escapes the ACL of the VMs that the file lists.

Such a VM does not join by itself, as it would in a libvirt network, because the rules could cut off a VM that
the user has left in the bridge on purpose.
"""

from collections.abc import Iterator

from vswitchctl.features.adoption.candidates import Guest, list_candidates
from vswitchctl.model.derived import derived
from vswitchctl.model.document.node_index import index_nodes, nodes_of_type
from vswitchctl.model.document.nodes import Vm
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.entity_id import Section
from vswitchctl.model.faults import Fault
from vswitchctl.model.state.domains import ObservedDomains
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.views.health import Health
from vswitchctl.topology.queries.adopted import (
    COMMON_ACL,
    adopted_networks,
    list_external_bridges,
    list_external_links,
    open_acls,
)


def judge_later_vms(topology: Topology, intent: Intent, domains: ObservedDomains) -> Iterator[Fault]:
    for network in adopted_networks(topology):
        if topology.networks[network].libvirt or not _has_common_rules(topology, network):
            continue
        for candidate in list_candidates(domains, list_external_bridges(topology, network), ()):
            for guest in candidate.guests:
                if guest.domain.runs and guest.nic.link_up and not _is_listed(guest.nic.mac, intent):
                    yield _describe(topology, network, candidate.bridge, guest)


@derived("nodes", "acls")
def _has_common_rules(topology: Topology, network: str) -> bool:
    """Check whether the ACL that `adopt` gives to all VMs has real rules. Any other is for chosen VMs."""
    if COMMON_ACL in open_acls(topology):
        return False
    members = index_nodes(topology).members.get(network, ())
    return any(type(node) is Vm and COMMON_ACL in node.interfaces[key].acls for _, key, node in members)


def _is_listed(mac: str, intent: Intent) -> bool:
    """Look in all topologies. A VM that is created again keeps its node by its MAC address."""
    return any(mac in _list_macs(stored.topology) for stored in intent.values())


@derived("nodes")
def _list_macs(topology: Topology) -> frozenset[str]:
    return frozenset(mac for vm in nodes_of_type(topology, Vm).values() for mac in vm.nics)


def _describe(topology: Topology, network: str, bridge: str, guest: Guest) -> Fault:
    domain, nic = guest
    switch, _ = next(list_external_links(topology, network), ("BRIDGE", ""))
    interface = f'"{nic.mac}": {{network: {network}, acls: {COMMON_ACL}, port_security: false}}'
    node = f"{{kind: vm, domain: {domain.uuid}, bridge: {switch}, interfaces: {{{interface}}}}}"
    return Fault(
        kind="vm-interface",
        name=f"{domain.name}:{nic.mac}",
        topology=topology.name,
        entity=Section.NETWORKS.id(network),
        severity=Health.DEGRADED,
        reason=f"ACL '{COMMON_ACL}' does not filter VM {domain.name}, because the file does not list its NIC "
        f"{nic.mac} in Linux bridge {bridge}",
        remedy=f"Add a node for the VM, and omit 'acls' if it should stay unfiltered: {node}",
        cause=f"later-vm:{domain.uuid}:{nic.mac}",
    )
