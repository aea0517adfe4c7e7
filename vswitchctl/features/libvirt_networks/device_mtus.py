"""Keep the MTUs of libvirt's bridges and TAP devices equal to the MTU of their network.

libvirt itself sets an MTU only when it starts a network or attaches a device (networkStartNetworkVirtual and
virNetDevTapAttachBridge in libvirt 9.0 and 11.3).
"""

from __future__ import annotations

import logging
from collections.abc import Callable

from vswitchctl.compiler.vm_nics import VmNic, running_nic_mtus
from vswitchctl.drivers.netlink.link_state import set_mtus
from vswitchctl.drivers.vm_probe.tap_socket import read_mtus
from vswitchctl.memo import Latest
from vswitchctl.model.state.domains import ObservedDomains
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.state.members import is_ours
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.passes import Pass, PassChanges, Watcher
from vswitchctl.worker import Worker

LOG = logging.getLogger(__name__)

SETTLE_INTERVAL = 0.05
"""The delay in seconds between a reconcile pass and the MTU check, so new NICs are set up first."""


class DeviceMtus(Worker, Watcher):
    """A background worker that corrects the MTUs of bridges and TAP devices.

    Outside vswitchctl's own libvirt networks, a VM may rely on its original MTU. The worker never goes below
    that MTU, and restores it when the device is no longer managed.
    """

    def __init__(self, read_intent: Callable[[], Intent], loop: LoopHandle) -> None:
        self._read_intent = read_intent
        self._loop = loop
        self._adjustable_nics = Latest(_adjustable_nics)
        # This dictionary maps (domain UUID, TAP device name) to the device's original MTU.
        self._original_mtus: dict[tuple[str, str], int] = {}
        self._failures: dict[str, str] = {}
        super().__init__("update the MTUs of VM devices", self._correct_mtus, SETTLE_INTERVAL)

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        if after.domains is not None and (after.domains.domains or after.domains.networks):
            self.wake()

    def _correct_mtus(self) -> None:
        last_pass = self._loop.snapshot().last_pass
        if last_pass.stale or last_pass.domains is None or last_pass.netlink is None:
            return
        domains, plugged = last_pass.domains, last_pass.netlink.owned.taps
        wanted = {network.bridge: network.mtu for network in domains.networks if is_ours(network.uuid)}
        running = {(vm.uuid, nic.device) for vm in domains.domains if vm.active for nic in vm.interfaces}
        originals = {key: mtu for key, mtu in self._original_mtus.items() if key in running}
        wanted |= {device: mtu for (_, device), mtu in originals.items() if device not in plugged}
        self._original_mtus = {key: mtu for key, mtu in originals.items() if key[1] in plugged}
        current = read_mtus([*wanted, *plugged])
        for vm, mtu in self._adjustable_nics(self._read_intent(), domains):
            device = vm.nic.device
            if device in plugged and device in current:
                wanted[device] = mtu
                if vm.own_network is None:
                    original = self._original_mtus.setdefault((vm.domain.uuid, device), current[device])
                    wanted[device] = max(mtu, original)
        self._set({name: mtu for name, mtu in wanted.items() if mtu and current.get(name, mtu) != mtu})

    def _set(self, mtus: dict[str, int]) -> None:
        failures = set_mtus(mtus)
        for device, mtu in mtus.items():
            if device not in failures:
                LOG.info("set the MTU of device %s to %d", device, mtu)
            elif failures[device] != self._failures.get(device):
                LOG.warning("cannot set the MTU of device %s to %d: %s", device, mtu, failures[device])
        self._failures = failures


def _adjustable_nics(intent: Intent, domains: ObservedDomains) -> list[tuple[VmNic, int]]:
    """Return the running NICs whose XML sets no MTU, each with the MTU that it needs."""
    return [
        (vm, mtu)
        for stored in intent.values()
        for vm, mtu in running_nic_mtus(stored.topology, domains)
        if not vm.nic.mtu
    ]
