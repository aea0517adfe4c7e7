"""Make a migrating VM's networks available on both its old and its new host, to avoid packet loss.

Shortly after a migration, packets for the VM still arrive at the old host. The old host forwards them to the
new host, which must accept them.
"""

from __future__ import annotations

from vswitchctl.compiler.wiring_builder import Wiring
from vswitchctl.model.identifiers import split_end
from vswitchctl.model.topology import Topology, Vm


def find_migration_bridges(
    topology: Topology, wiring: Wiring, former: frozenset[tuple[str, str]]
) -> frozenset[tuple[str, str]]:
    """Return the additional bridges that must carry the networks of migrating VMs.

    Each result is a pair (VM interface, bridge). There are two cases:

    - The VM runs on another host, but has a port on a local bridge. The local bridge is returned.
    - The VM has migrated to this host. The bridge on its former host is returned.
    """
    vms = {name for name, node in topology.nodes.items() if type(node) is Vm}
    if not vms:
        return frozenset()
    ports = {(end, bridge) for bridge, end in wiring.ports if split_end(end).node in vms}
    linked_ports = {pair for link in topology.links for pair in link.ways if pair in ports}
    local_ends = {end for end, _ in linked_ports}
    ports_of_remote_vms = ports - linked_ports
    former_ports = {(end, bridge) for end, bridge in former if end in local_ends}
    return frozenset(ports_of_remote_vms | former_ports)
