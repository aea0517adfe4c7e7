"""Refuse a migration that would lower the MTU of running VMs, whose large packets would then be lost."""

from collections.abc import Callable

from vswitchctl.compiler.vm_nics import running_nics, with_mtus
from vswitchctl.errors import Conflict
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.state.domains import ObservedDomains
from vswitchctl.topology.graph.mtu import find_mtus_after_move, network_mtus
from vswitchctl.topology.similar_names import list_some


def find_lowered_mtus(
    topology: Topology, node: str, host: str, read_domains: Callable[[], ObservedDomains]
) -> Conflict | None:
    """Return the error for moving a node to `host`, or None if no running VM would exceed its new MTU.

    Only a network on a single host has an MTU that can drop, so its VMs are among this host's domains.
    """
    before = network_mtus(topology)
    after = find_mtus_after_move(topology, node, host)
    lowered = sorted(name for name in before if after[name] < before[name])
    if not lowered:
        return None
    running = running_nics(topology, read_domains())
    affected = set()
    for (vm, old_mtu), (_, mtu) in zip(with_mtus(running, before), with_mtus(running, after), strict=True):
        if mtu < (vm.nic.mtu or old_mtu) and mtu < old_mtu:
            affected.add(vm.domain.name)
    if not affected:
        return None
    mtu = after[lowered[0]]
    return Conflict(
        f"on host '{host}', '{node}' needs a tunnel, which lowers the MTU of these networks to {mtu}: "
        f"{list_some(lowered)}. The transfers of these running VMs would hang: {list_some(sorted(affected))}",
        f"write 'mtu: {mtu}' in these networks, apply the file, and update the VMs as its plan says. "
        "Alternatively, raise the MTU of the underlay and the hosts' 'mtu', or accept the risk with --force",
    )
