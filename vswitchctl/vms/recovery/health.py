"""Report the VMs that are unplugged because they run on another host too."""

from collections.abc import Iterator
from functools import partial

from vswitchctl.diagnostics.health.check import Check, HealthSnapshot
from vswitchctl.model.entity_id import Section
from vswitchctl.model.faults import Fault
from vswitchctl.model.views.health import Health
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.vms.recovery.running_vms import find_running_vms


def _observe_copies(loop: LoopHandle, snapshot: HealthSnapshot) -> Iterator[Fault]:
    """Yield a fault for each VM that runs here without a port, because the VM belongs to another host."""
    if loop.domains is None:
        return
    host = snapshot.host
    misplaced = [vm for vm in find_running_vms(host, snapshot.intent, loop.domains.read()) if vm.host != host]
    ports = snapshot.last_pass.desired.ovs.ports.values() if misplaced else ()
    plugged = {port.vif.vm_id for port in ports if port.vif is not None}
    for vm in misplaced:
        if vm.domain.uuid not in plugged:
            yield Fault(
                kind="vm-interface",
                name=vm.name,
                topology=vm.stored.topology.name,
                entity=Section.NODES.id(vm.name),
                severity=Health.DOWN,
                reason=f"VM {vm.domain.name} runs on host {host} but is unplugged there, because the VM "
                f"belongs to host {vm.host}",
                remedy="If the VM runs on both hosts, stop one copy at once with 'virsh destroy', because "
                f"two copies can corrupt a shared disk. The copy on host {host} is connected when host "
                f"{vm.host} reports that its copy has stopped, or when host {vm.host} is dead.",
            )


def create_vm_copy_check(loop: LoopHandle) -> Check:
    return Check(partial(_observe_copies, loop), ("vm-interface",))
