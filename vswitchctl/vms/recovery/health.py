"""Report a host that uses its saved topologies, and VMs that are unplugged because they run elsewhere."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from vswitchctl.diagnostics.health.check import Check, HealthSnapshot
from vswitchctl.hosts.recovery.saved_intent import SAVED_STATE, describe_restored
from vswitchctl.model.entity_id import Section
from vswitchctl.model.faults import Fault
from vswitchctl.model.views.health import Health
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.vms.recovery.running_vms import find_running_vms


def _observe_saved_intent(loop: LoopHandle, snapshot: HealthSnapshot) -> Iterator[Fault]:
    host = snapshot.host
    state = loop.snapshot().fact(SAVED_STATE)
    fault = partial(Fault, kind="host", name="", severity=Health.DEGRADED, cause=f"saved-intent:{host}")
    if state.restored_from is not None:
        yield fault(
            reason=describe_restored(host, state.restored_from),
            remedy="Start a majority of the database members, or repair the connection to them. The host "
            "then catches up automatically.",
        )
    elif state.error:
        yield fault(
            reason=f"host {host} cannot boot without the intent database: {state.error}",
            remedy=f"Check the disk of host {host}.",
        )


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


def list_recovery_checks(loop: LoopHandle) -> tuple[Check, ...]:
    return (
        Check(partial(_observe_saved_intent, loop), ("host",)),
        Check(partial(_observe_copies, loop), ("vm-interface",)),
    )
