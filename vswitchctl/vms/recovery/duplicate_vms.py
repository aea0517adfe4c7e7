"""Keep a VM unplugged if the same VM runs on another host. vswitchctl never stops a VM.

There are two cases:
- This host uses its saved topologies. A VM is then plugged only if a search finds no other copy of the VM.
- The cluster has assigned a plugged VM to another host, because this host seemed to be dead.
"""

import logging
import threading
import time
from collections.abc import Callable, Collection
from concurrent.futures import ThreadPoolExecutor
from typing import Final

from vswitchctl.cluster.daemons.peers import Peers
from vswitchctl.compiler.used_uplinks import unattached_devices
from vswitchctl.compiler.vm_nic_facts import vm_facts
from vswitchctl.intent.database import IntentDatabase
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.domains import ObservedDomains, VmAdmission
from vswitchctl.model.views.events import EventKind, NewEvent
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.snapshot import VM_ADMISSION
from vswitchctl.reconcile.workers import DatabaseWorker
from vswitchctl.runtime.differences import only_keys
from vswitchctl.runtime.memo import Latest
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.vms.recovery.address_probes import find_address_conflicts
from vswitchctl.vms.recovery.running_vms import RunningVm, ask_for_running_nics, find_running_vms, is_among

LOG = logging.getLogger(__name__)

SETTLE_INTERVAL: Final = 0.3
"""The worker waits this many seconds after a change, so that it does not delay a normal handover."""

RECHECK_INTERVAL: Final = scaled(1.0)

CONFLICT_INTERVAL: Final = scaled(10.0)
"""A VM that was found elsewhere is searched for again after this many seconds."""

UPLINK_TIMEOUT: Final = scaled(15.0)
"""Probes wait at most this many seconds for the uplinks, so that VMs also work on a disconnected host."""


class DuplicateVms(DatabaseWorker):
    """Tells the reconcile loop which VMs must stay unplugged."""

    def __init__(
        self,
        store: IntentDatabase,
        loop: LoopHandle,
        peers: Peers,
        record_event: Callable[[NewEvent], object],
    ) -> None:
        super().__init__("search for duplicate VMs", self._check, SETTLE_INTERVAL)
        self._store = store
        self._loop = loop
        self._peers = peers
        self._record_event = record_event
        self._lock = threading.Lock()
        self._list_running_vms = Latest(lambda *inputs: list(find_running_vms(*inputs)))
        self._admission = VmAdmission()
        self._uplink_deadline = 0.0
        # This set has (VM's UUID, TAP device) for the running VMs that belong or belonged to this host.
        self._once_assigned: set[tuple[str, str]] = set()
        self._suspected_since: dict[str, float] = {}

    def require_admission(self) -> None:
        """Require a search for other copies before any further VM is plugged.

        Call this method before the saved topologies are restored.

        VMs that are plugged already stay plugged, so that a restart of the daemon interrupts no traffic.
        """
        with self._lock:
            self._uplink_deadline = time.monotonic() + UPLINK_TIMEOUT
            self._submit(VmAdmission(self._plugged_taps()))
        self.wake()

    def _submit(self, admission: VmAdmission) -> None:
        self._admission = admission
        self._loop.submit(VM_ADMISSION, admission)

    def _domains(self) -> ObservedDomains:
        return ObservedDomains() if self._loop.domains is None else self._loop.domains.read()

    def _plugged_taps(self) -> frozenset[tuple[str, str]]:
        netlink = self._loop.netlink.read()
        ovs = self._loop.ovs.read()
        # An Open vSwitch port survives a boot, but the ownership mark of a TAP device does not.
        vifs = vm_facts(self._domains(), netlink, ovs).vifs.values()
        return frozenset(
            (vif.vm, vif.device) for vif in vifs if vif.device in netlink.owned.taps and not vif.unplugged
        )

    def _check(self) -> float | None:
        with self._lock:
            # `admitted` has the TAP devices that may be plugged, or is None if no VM needs an admission.
            admitted = self._admission.admitted
            is_loaded = self._store.loaded
            if not is_loaded and admitted is None:
                return None
            domains = self._domains()
            vms = self._list_running_vms(self._loop.host, self._store.read(), domains)
            if admitted is not None:
                if not is_loaded:
                    return self._admit(vms, domains, admitted)
                # The database has replied, so VMs no longer need an admission.
                with self._loop.paused():  # A running pass may still use the saved topologies.
                    self._submit(VmAdmission())
            return self._unplug_copies(vms)

    def _admit(
        self, vms: Collection[RunningVm], domains: ObservedDomains, admitted: frozenset[tuple[str, str]]
    ) -> float | None:
        """Allow each VM to be plugged, unless another host or an address probe reports a copy of the VM."""
        knows_all_domains = not (domains.silent or any(domain.unread for domain in domains.domains))
        if knows_all_domains:  # A VM that has stopped loses its admission.
            active_taps = set[tuple[str, str]]()
            for domain in domains.domains:
                if domain.active:
                    active_taps.update((domain.uuid, nic.device) for nic in domain.interfaces)
            admitted &= active_taps
        waiting = [vm for vm in vms if vm.host == self._loop.host and not vm.taps <= admitted]
        if waiting and not self._can_probe():
            return RECHECK_INTERVAL
        conflicts = self._search(waiting) if waiting else {}
        for vm in waiting:
            if vm.domain.uuid not in conflicts:
                admitted |= vm.taps
        self._once_assigned = set(admitted)
        self._publish(VmAdmission(admitted, conflicts), waiting)
        return CONFLICT_INTERVAL if conflicts else None

    def _can_probe(self) -> bool:
        last_pass = self._loop.snapshot().last_pass
        desired = last_pass.desired
        ovs = last_pass.ovs
        if ovs is None or last_pass.stale:
            return False
        if time.monotonic() > self._uplink_deadline:
            return True
        if unattached_devices(desired.uplinks, ovs):
            return False
        return desired.lan_uplinks.keys().isdisjoint(ovs.down.keys())

    def _search(self, vms: Collection[RunningVm]) -> dict[str, str]:
        hosts = {host for vm in vms for host in vm.stored.hosts} - {self._loop.host}
        with ThreadPoolExecutor(1, "duplicate VMs") as thread:
            replies = thread.submit(ask_for_running_nics, self._peers, hosts)
            conflicts = find_address_conflicts(self._loop.openflow, vms)
        for host, nics in replies.result().items():
            for vm in vms:
                if is_among(vm, nics):
                    conflicts[vm.domain.uuid] = f"the VM also runs on host {host}"
        return conflicts

    def _update_once_assigned(self, vms: Collection[RunningVm]) -> None:
        """Add the TAP devices of this host's VMs, and forget those of the VMs that no longer run here."""
        assigned = set[tuple[str, str]]()
        for vm in vms:
            if vm.host == self._loop.host:
                assigned |= vm.taps
            else:
                assigned |= vm.taps & self._once_assigned
        self._once_assigned = assigned

    def _select_plugged(self, vms: Collection[RunningVm]) -> list[RunningVm]:
        """Return the VMs that have a port in the desired state of the last reconcile pass."""
        if not vms:
            return []
        ports = self._loop.snapshot().last_pass.desired.ovs.ports.values()
        plugged = {port.vif.vm_id for port in ports if port.vif is not None}
        return [vm for vm in vms if vm.domain.uuid in plugged]

    def _unplug_copies(self, vms: Collection[RunningVm]) -> float | None:
        """Unplug the VMs that belong to another host.

        A VM that has just migrated here also belongs to another host until the handover, and must keep its
        port. A VM is therefore a copy only if the other host runs the VM too, or if the other host does not
        reply and the VM previously belonged to this host.
        """
        now = time.monotonic()
        misplaced = [vm for vm in vms if vm.host != self._loop.host]
        self._update_once_assigned(vms)
        misplaced_uuids = {vm.domain.uuid for vm in misplaced}
        # A known conflict lasts as long as the VM is misplaced.
        conflicts = only_keys(self._admission.conflicts, misplaced_uuids)
        suspects = [vm for vm in self._select_plugged(misplaced) if vm.domain.uuid not in conflicts]
        self._suspected_since = {
            vm.domain.uuid: self._suspected_since.get(vm.domain.uuid, now) for vm in suspects
        }
        replies = ask_for_running_nics(self._peers, {vm.host for vm in suspects})
        for vm in suspects:
            # After a failed migration, this host needs a moment to take the VM back.
            is_lasting = now - self._suspected_since[vm.domain.uuid] >= RECHECK_INTERVAL
            if is_among(vm, replies.get(vm.host, ())):
                conflicts[vm.domain.uuid] = f"the VM also runs on host {vm.host}"
            elif vm.host not in replies and is_lasting and vm.taps <= self._once_assigned:
                conflicts[vm.domain.uuid] = f"the VM now belongs to host {vm.host}"
        self._publish(VmAdmission(admitted=None, conflicts=conflicts), suspects)
        undecided = misplaced_uuids - conflicts.keys()
        return RECHECK_INTERVAL if undecided else None

    def _publish(self, admission: VmAdmission, vms: Collection[RunningVm]) -> None:
        """Pass the result to the reconcile loop, and report each new conflict."""
        new_conflicts = admission.conflicts.keys() - self._admission.conflicts.keys()
        self._submit(admission)
        for vm in vms:
            if vm.domain.uuid in new_conflicts:
                topology = vm.stored.topology.name
                message = f"VM {vm.domain.name} is unplugged, because {admission.conflicts[vm.domain.uuid]}"
                LOG.warning("%s", message, extra={"topology": topology})
                self._record_event(
                    NewEvent(EventKind.DOMAIN_UNPLUGGED, message, topology, Section.NODES.id(vm.name))
                )
