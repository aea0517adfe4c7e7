"""After a boot, wait for the host to configure a NIC before adding the NIC to a bridge.

Until DHCP assigns an address, a NIC looks unused even if the host needs it. If the daemon attached the NIC to
the kernel datapath at that point, the DHCP client would receive no replies. The host would then stay offline.

The daemon waits neither for libvirt nor for `network-online.target`. This module therefore records what the
host has configured on each uplink, and waits up to five minutes for it before a shared NIC joins its bridge.
A NIC that the host has used without sharing it gets no such timeout, and stays out of the bridge.

`drivers/boot_records.py` explains how a shared NIC works before the daemon starts.
"""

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
from vswitchctl.runtime.differences import only_keys
from vswitchctl.runtime.time_scale import scaled

SHARED_NIC_TIMEOUT: Final = scaled(300.0)
"""The seconds to wait after a boot for the host to configure a NIC that is also an uplink.

After the timeout, the daemon adds the NIC to its bridge anyway. IP addresses that appear later are still
moved to the host's bridge port.
"""

SETTLE_INTERVAL: Final = 2.0
"""The daemon waits this many seconds after a NIC is configured, in case more addresses or routes follow."""


def configuration_of(use: DeviceUse) -> set[str]:
    """List the signs that the host uses a NIC, such as 'an IPv4 address' or 'the default route'."""
    has_ipv4 = any(":" not in address for address in use.addresses)
    kinds = {
        "an IPv4 address": has_ipv4,
        "an IPv6 address": use.addresses and not has_ipv4,
        "the default route": use.default_route,
        "a master device": use.master and use.master_kind != "openvswitch",
        # `use.above` maps the devices that are stacked on the NIC to their kinds.
        "a macvlan or ipvlan device": any(
            kind in RX_HANDLER_KINDS and "vlan" in kind for kind in use.above.values()
        ),
    }
    return {kind for kind, is_present in kinds.items() if is_present}


class BootGuard(Watcher):
    """Prevents the daemon from adding the host's NICs to bridges too early after a reboot.

    A NIC without an IP address looks unused. The class therefore remembers on disk which NICs were in use
    before the reboot.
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
        shared = records.shared.read()
        released = records.take_released()
        # Skip NICs that are still in a bridge, to avoid a deadlock with the host's network setup.
        # The host's network setup may be waiting for the daemon to create a bridge port.
        self._awaited = {nic for nic in records.used.read() if nic in released or nic not in shared}
        self._deadlines = dict.fromkeys(released, clock() + SHARED_NIC_TIMEOUT)
        self._recorded_state: object = None

    def uses(self, names: Collection[str]) -> Mapping[str, DeviceUse]:
        """Return the host's configuration of each given NIC, such as its IP addresses.

        After a reboot, the result also lists the configuration that the host is expected to restore. Raises
        ApplyError.
        """
        uses = dict(self._read_uses(names))
        for nic in self._awaited.intersection(names):
            use = uses.get(nic, DeviceUse())
            now = self._clock()
            expected = set(self._records.used.read().get(nic, "").splitlines())
            present = configuration_of(use)
            deadline = self._deadlines.get(nic)
            if deadline is not None and expected <= present:
                self._deadlines[nic] = min(deadline, now + SETTLE_INTERVAL)
            # Wait until the host has configured the NIC, so that the daemon does not take it by mistake.
            # Only a NIC with the setting `shared_with_host` may join its bridge after a timeout.
            is_wait_over = bool(present) if deadline is None else now >= deadline
            if not expected or is_wait_over:
                self._awaited.discard(nic)
            else:
                record = str(self._records.used.directory / nic)
                uses[nic] = replace(use, awaited=AwaitedUse(tuple(sorted(expected)), record))
        return uses

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        """Save the host's NIC configuration after a reconcile pass, if the uplinks or devices changed."""
        desired = after.desired
        # Save nothing if the uplinks are unknown, for example because a topology failed to compile.
        if after.stale or desired.faults or after.netlink is None or after.ovs is None:
            return
        left_to_host = unattached_devices(desired.uplinks, after.ovs)
        devices = after.netlink.addressed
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
        ports = desired.netlink.host_ports
        records = self._records.shared
        texts = {nic: text for nic, text in records.read().items() if nic in self._awaited or nic in ports}
        for nic in ports.keys() & devices.keys():
            texts[nic] = f"{ports[nic].owner.text} {devices[nic].mtu} {devices[nic].mac}\n"
        records.write(texts)

    def _record_used(self, host_devices: Mapping[str, str]) -> None:
        """Save to disk how the host uses each NIC, for example for its default route.

        The argument `host_devices` maps each NIC to the device that currently has the NIC's IP addresses.
        """
        texts = only_keys(self._records.used.read(), self._awaited)
        uses = self._read_uses(set(host_devices.values())) if host_devices else {}
        for nic, device in host_devices.items():
            kinds = configuration_of(uses.get(device, DeviceUse()))
            if kinds:
                texts[nic] = "".join(f"{kind}\n" for kind in sorted(kinds))
        self._records.used.write(texts)
