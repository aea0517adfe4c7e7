"""Warn the user if a plan changes the MTU of a running VM, and explain how to update the VM."""

from __future__ import annotations

from collections.abc import Collection, Iterator

from vswitchctl.compiler.vm_nics import VmNic, running_nic_mtus
from vswitchctl.model.state.domains import ObservedDomains
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.topology import Topology
from vswitchctl.model.views.warnings import WarningView


def mtu_warnings(
    stored: Stored | None, candidate: Stored, domains: ObservedDomains, plugged_taps: Collection[str]
) -> Iterator[WarningView]:
    """Yield a warning for each running NIC of this host whose MTU changes."""
    if stored is None:
        return
    old_mtus = {vm.entity: mtu for vm, mtu in running_nic_mtus(stored.topology, domains)}
    for vm, mtu in running_nic_mtus(candidate.topology, domains):
        old_mtu = old_mtus.get(vm.entity, mtu)
        if mtu not in (old_mtu, vm.nic.mtu):
            yield WarningView(
                code="vm-mtu-changes",
                entity=vm.entity,
                message=f"the MTU changes from {old_mtu} to {mtu} while VM '{vm.domain.name}' is running. "
                f"Until the VM uses the new MTU, packets of more than {min(old_mtu, mtu)} bytes "
                "can be lost",
                remedy=_remedy(candidate.topology, vm, mtu, plugged_taps),
            )


def _remedy(topology: Topology, vm: VmNic, mtu: int, plugged_taps: Collection[str]) -> str:
    if vm.nic.mtu or vm.nic.device not in plugged_taps:
        return f"write <mtu size='{mtu}'/> in the NIC's XML, then shut the VM down and start it again"
    interface = vm.node.interfaces.get(vm.nic.mac)
    if interface is not None and topology.networks[interface.network].dhcp is not None:
        return f"renew the VM's DHCP lease, or set MTU {mtu} in the VM's operating system"
    return f"set MTU {mtu} in the VM's operating system"
