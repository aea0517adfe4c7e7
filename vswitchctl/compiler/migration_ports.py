"""Extend the networks of a migrating VM to the bridges of both hosts, so that no packet is lost.

For a short time after the VM has moved, other hosts still send its packets to the old host. The old host
forwards these packets, so the new host must accept them.
"""

from __future__ import annotations

from vswitchctl.compiler.wiring_builder import Wiring
from vswitchctl.model.topology import Topology, Vm, split_end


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
    ports = {(end, bridge) for bridge, end in wiring.ports if split_end(end)[0] in vms}
    linked_ports = {pair for link in topology.links for pair in link.ways if pair in ports}
    local_ends = {end for end, _ in linked_ports}
    return frozenset(ports - linked_ports | {(end, bridge) for end, bridge in former if end in local_ends})
