"""Prevent a starting daemon from adding a NIC to a bridge before the host has configured the NIC.

After a boot, a NIC that the host needs looks unused until its address arrives. A DHCP client receives no
replies on a port of the kernel datapath, so adding the NIC too early would disconnect the host.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Final

from vswitchctl.compiler.used_uplinks import RX_HANDLER_KINDS, unattached_devices
from vswitchctl.drivers.boot_records import BootRecords
from vswitchctl.errors import VswitchctlError
from vswitchctl.model.state.host_device import AwaitedUse, DeviceUse, host_port
from vswitchctl.model.state.resources import DesiredState, Device
from vswitchctl.reconcile.passes import Pass, PassChanges, Watcher
from vswitchctl.time_scale import scaled

SHARED_NIC_TIMEOUT: Final = scaled(300.0)
"""After a boot, the daemon waits at most this many seconds for the host to configure a shared NIC.

A shared NIC serves both the host and a bridge. After the timeout, the daemon adds the NIC to the bridge
anyway. If the NIC gets an IP address later, the daemon moves the address to the host's port on the bridge.
"""

SETTLE_INTERVAL: Final = 2.0
"""Once a NIC is configured, the host gets this many seconds to add further addresses and routes."""


def configuration_of(use: DeviceUse) -> set[str]:
    """List the signs that the host uses a NIC, such as 'an IPv4 address' or 'the default route'."""
    has_ipv4 = any(":" not in address for address in use.addresses)
    kinds = {
        "an IPv4 address": has_ipv4,
        "an IPv6 address": use.addresses and not has_ipv4,
        "the default route": use.default_route,
        "a master device": use.master and use.master_kind != "openvswitch",
        "a macvlan or ipvlan device": any(
            kind in RX_HANDLER_KINDS and "vlan" in kind for kind in use.above.values()
        ),
    }
    return {kind for kind, is_present in kinds.items() if is_present}


class BootGuard(Watcher):
    """Keeps the daemon from taking over the host's NICs too early after a reboot.

    The class saves which NICs the host has configured. After a reboot, those NICs count as in use while the
    host is still restoring their configuration.
    """

    def __init__(
        self,
        records: BootRecords,
        read_uses: Callable[[Collection[str]], Mapping[str, DeviceUse]],
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._records = records
        self._read_uses = read_uses
        self._clock = clock
        shared, released = records.shared.read(), records.take_released()
        # Wait for a NIC that the host shares with a bridge only if the NIC was detached from the bridge.
        # The host may configure its bridge port instead of the NIC, so that port must be created promptly.
        self._awaited = {nic for nic in records.used.read() if nic in released or nic not in shared}
        self._deadlines = dict.fromkeys(released, clock() + SHARED_NIC_TIMEOUT)
        self._recorded_state: object = None

    def uses(self, names: Collection[str]) -> Mapping[str, DeviceUse]:
        """Return how the host uses each named NIC, including the configuration expected after a reboot.

        Raises ApplyError.
        """
        uses = dict(self._read_uses(names))
        for nic in self._awaited.intersection(names):
            use, now = uses.get(nic, DeviceUse()), self._clock()
            expected = set(self._records.used.read().get(nic, "").splitlines())
            present, deadline = configuration_of(use), self._deadlines.get(nic)
            if deadline is not None and expected <= present:
                self._deadlines[nic] = min(deadline, now + SETTLE_INTERVAL)
            # If the topology does not share a NIC with the host, wait for its configuration indefinitely.
            # Once the host has configured an unshared NIC, the daemon refuses to add it to a bridge anyway.
            if not expected or (present if deadline is None else now >= deadline):
                self._awaited.discard(nic)
            else:
                record = str(self._records.used.directory / nic)
                uses[nic] = replace(use, awaited=AwaitedUse(tuple(sorted(expected)), record))
        return uses

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        """Update the saved NIC configurations if a reconcile pass found changed uplinks or devices."""
        desired = after.desired
        # Keep the saved NIC records if a topology fails to compile, because its uplinks are then unknown.
        if after.stale or desired.faults or after.netlink is None or after.ovs is None:
            return
        left_to_host, devices = unattached_devices(desired.uplinks, after.ovs), after.netlink.addressed
        self._awaited &= left_to_host
        host_devices = {nic: nic for nic in left_to_host - self._awaited}
        host_devices |= {nic: host_port(nic) for nic in desired.netlink.host_ports}
        observed = {name: devices.get(name) for name in (*host_devices, *host_devices.values())}
        state = left_to_host, desired.netlink.host_ports, observed
        if state != self._recorded_state:
            # If saving the NIC records fails, the next reconcile pass reports the error and tries again.
            with suppress(VswitchctlError):
                self._record_shared(desired, devices)
                self._record_used(host_devices)
                self._recorded_state = state

    def _record_shared(self, desired: DesiredState, devices: Mapping[str, Device]) -> None:
        ports, records = desired.netlink.host_ports, self._records.shared
        texts = {nic: text for nic, text in records.read().items() if nic in self._awaited or nic in ports}
        for nic in ports.keys() & devices.keys():
            texts[nic] = f"{ports[nic].owner.text} {devices[nic].mtu} {devices[nic].mac}\n"
        records.write(texts)

    def _record_used(self, host_devices: Mapping[str, str]) -> None:
        """Save how the host uses each NIC, for example for an IPv4 address or the default route.

        `host_devices` maps each NIC to the device to inspect: the NIC itself, or the bridge port to which its
        addresses have moved.
        """
        texts = {nic: text for nic, text in self._records.used.read().items() if nic in self._awaited}
        uses = self._read_uses(set(host_devices.values())) if host_devices else {}
        for nic, device in host_devices.items():
            if kinds := configuration_of(uses.get(device, DeviceUse())):
                texts[nic] = "".join(f"{kind}\n" for kind in sorted(kinds))
        self._records.used.write(texts)
