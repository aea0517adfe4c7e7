"""Report a host that uses its saved topologies, and VMs that are unplugged because they run elsewhere."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from vswitchctl.diagnostics.health.feature_hooks import FeatureHealth, HealthSources
from vswitchctl.diagnostics.health.observer import HealthSnapshot, Observer
from vswitchctl.model.entity_id import Section
from vswitchctl.model.views.health import Health, HealthView
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.recovery.running_vms import find_running_vms
from vswitchctl.recovery.saved_intent import SAVED_STATE, describe_restored


def _observe_saved_intent(loop: LoopHandle, snapshot: HealthSnapshot) -> Iterator[HealthView]:
    host = snapshot.host
    state = loop.snapshot().fact(SAVED_STATE)
    fault = partial(HealthView, kind="host", name="", health=Health.DEGRADED, cause=f"saved-intent:{host}")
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


def _observe_copies(loop: LoopHandle, snapshot: HealthSnapshot) -> Iterator[HealthView]:
    """Yield a fault for each VM that runs here without a port, because the VM belongs to another host."""
    if loop.domains is None:
        return
    host = snapshot.host
    misplaced = [vm for vm in find_running_vms(host, snapshot.intent, loop.domains.read()) if vm.host != host]
    ports = snapshot.last_pass.desired.ovs.ports.values() if misplaced else ()
    plugged = {port.vif.vm_id for port in ports if port.vif is not None}
    for vm in misplaced:
        if vm.domain.uuid not in plugged:
            yield HealthView(
                kind="vm-interface",
                name=vm.name,
                topology=vm.stored.topology.name,
                entity=Section.NODES.id(vm.name),
                health=Health.DOWN,
                reason=f"VM {vm.domain.name} runs on host {host} but is unplugged there, because the VM "
                f"belongs to host {vm.host}",
                remedy="If the VM runs on both hosts, stop one copy at once with 'virsh destroy', because "
                f"two copies can corrupt a shared disk. The copy on host {host} is connected when host "
                f"{vm.host} reports that its copy has stopped, or when host {vm.host} is dead.",
            )


def create_recovery_checks(sources: HealthSources) -> FeatureHealth:
    return FeatureHealth(
        extensions=(
            Observer(("host",), partial(_observe_saved_intent, sources.loop)),
            Observer(("vm-interface",), partial(_observe_copies, sources.loop)),
        )
    )
