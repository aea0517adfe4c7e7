"""Extend the networks of a migrating VM to the bridges of both hosts, so that no packet is lost.

Other hosts learn of the switchover with a short delay. In the meantime, the source host redirects their
packets to the VM. The destination host therefore accepts packets from the source host, both before and after
the VM arrives.
"""

from __future__ import annotations

from vswitchctl.compiler.wiring_builder import Wiring
from vswitchctl.model.topology import Topology, Vm, split_end


def find_migration_bridges(
    topology: Topology, wiring: Wiring, former: frozenset[tuple[str, str]]
) -> frozenset[tuple[str, str]]:
    """Return the additional bridges that migrating VMs need, as (interface, bridge) pairs.

    There are two cases:
    - A local bridge has a port for a VM that runs on another host.
    - A local VM has migrated here from a remote bridge. `former` lists these remote bridges.
    """
    vms = {name for name, node in topology.nodes.items() if type(node) is Vm}
    if not vms:
        return frozenset()
    ports = {(end, bridge) for bridge, end in wiring.ports if split_end(end)[0] in vms}
    linked_ports = {pair for link in topology.links for pair in link.ways if pair in ports}
    local_ends = {end for end, _ in linked_ports}
    return frozenset(ports - linked_ports | {(end, bridge) for end, bridge in former if end in local_ends})
