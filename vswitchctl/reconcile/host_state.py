"""Reads the state of a host, and compiles the desired one from it."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from ipaddress import ip_address, ip_interface
from typing import Any, Final, NamedTuple

from vswitchctl.compiler.compile import Compiler
from vswitchctl.compiler.used_uplinks import coming
from vswitchctl.compiler.vm_nic_facts import moved_taps, unexplained, vm_facts
from vswitchctl.drivers.dnsmasq.driver import ServiceDriver
from vswitchctl.drivers.libvirt.driver import LibvirtDriver
from vswitchctl.drivers.netlink.link_state import UplinkDevices
from vswitchctl.drivers.processes.tunnel_routes import TunnelRoutes
from vswitchctl.memo import Latest, Steady
from vswitchctl.model.document.device_names import underlay_bridge
from vswitchctl.model.state.domains import VmFacts
from vswitchctl.model.state.host_device import DeviceUse
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.state.resources import (
    DesiredState,
    Device,
    Facts,
    ObservedNetlink,
    ObservedOvs,
    Owner,
    Remark,
    RouteSpec,
    UnderlaySpec,
    carries_tunnels,
)
from vswitchctl.reconcile.compiler_errors import ContainedCompiler
from vswitchctl.reconcile.device_diff import WiringPlanner, lost_uplinks, stale_ports
from vswitchctl.reconcile.host_protection import HostProtection
from vswitchctl.reconcile.protocol import Netlink, Ovs
from vswitchctl.reconcile.snapshot import IGNORED_HEARTBEATS, TRANSFERRED_ZONES, SubmittedFacts
from vswitchctl.reconcile.watchdog import HANG_TIMEOUT, WatchedLock
from vswitchctl.time_scale import scaled

NOTHING = Device(tap=False, mac="", mtu=0, up=False, addresses=frozenset())
"""A missing device."""

UNKNOWN_OWNER = Owner("", "hosts")
"""Owner of an address from before a restart, of a topology that is gone."""


def has_bridges(ovs: ObservedOvs) -> bool:
    return any(carries_tunnels(spec.owner) for spec in ovs.owned.bridges.values())


def has_underlays(netlink: ObservedNetlink, ovs: ObservedOvs) -> bool:
    return has_bridges(ovs) or any(device.given for device in netlink.addressed.values())


def with_underlays(
    netlink: ObservedNetlink,
    ovs: ObservedOvs,
    routes: Mapping[str, frozenset[RouteSpec]],
    last: Mapping[str, UnderlaySpec],
) -> ObservedNetlink:
    """Add the underlays. routes: bridge -> those that lead out of it. last: what was declared last.

    Addresses that only the kernel has bear no ownership mark, so `last` gives their owner.
    """
    devices = {key.bridge: key.name for key, port in ovs.owned.ports.items() if carries_tunnels(port.owner)}
    underlays = {}
    for bridge, spec in ovs.owned.bridges.items():
        if carries_tunnels(spec.owner):
            device = devices.get(bridge, "")
            own, found = netlink.addressed.get(bridge, NOTHING), netlink.addressed.get(device, NOTHING)
            on_device = (own.addresses & found.addresses) | found.given
            ways = routes.get(bridge, frozenset())
            kernels = _kernel_routes(netlink, found)
            underlays[bridge] = UnderlaySpec(
                spec.owner, device, own.addresses, on_device, ways, found.up, kernels
            )
    for device, found in netlink.addressed.items():
        bridge = underlay_bridge(device)
        if found.given and bridge not in underlays and device not in underlays:
            owner = last[bridge].owner if bridge in last else UNKNOWN_OWNER
            kernels = _kernel_routes(netlink, found)
            underlays[bridge] = UnderlaySpec(
                owner, device, frozenset(), found.given, up=found.up, kernel_routes=kernels
            )
    return replace(netlink, owned=replace(netlink.owned, underlays=underlays)) if underlays else netlink


def _uplink_devices(netlink: ObservedNetlink, ovs: ObservedOvs) -> frozenset[str]:
    """Return the host's own devices that our ports use, except the devices of the underlay."""
    candidates = netlink.addressed.keys() | (netlink.taps.keys() - netlink.owned.taps.keys())
    return frozenset(
        name
        for name in candidates - ovs.owned.bridges.keys()
        if (owner := ovs.names.get(name)) is not None
        and not carries_tunnels(owner)
        and netlink.devices.get(name) is None
    )


def _kernel_routes(netlink: ObservedNetlink, device: Device) -> frozenset[RouteSpec]:
    """Our routes with a next hop in a subnet that the device has from us."""
    subnets = [ip_interface(address).network for address in device.given]
    return frozenset(
        route for route in netlink.routes if any(ip_address(route.via) in subnet for subnet in subnets)
    )


USE_CHECK_INTERVAL: Final = scaled(5.0)
"""Seconds until a device in use is looked at again: most changes of its use have no event."""


MOVED_TAP_TIMEOUT: Final = scaled(1.0)
"""A pass waits this many seconds for libvirt to describe a VM whose TAP was moved to another bridge."""

PLAN_CACHE_TIMEOUT: Final = 60.0
"""Seconds that a planned topology stays compiled: a user reads the plan before the apply."""


class HostUses:
    """The uses that the last compile took account of; the same object while they are equal."""

    def __init__(self, read: Callable[[Collection[str]], Mapping[str, DeviceUse]]) -> None:
        self._read = read
        self._same = Steady[Mapping[str, DeviceUse]]()
        self.known = self._same({})

    def changed(self, uplinks: Collection[str], ovs: ObservedOvs) -> bool:
        """Read them anew. uplinks: devices on bridges of the kernel's datapath. Raises ApplyError."""
        before, devices = self.known, coming(uplinks, ovs)
        found = self._read(devices) if devices else {}
        self.known = self._same({name: use for name, use in found.items() if use != DeviceUse()})
        return self.known is not before

    @property
    def next_due(self) -> float | None:
        """When to look again, by time.monotonic(); None where nothing waits."""
        return time.monotonic() + USE_CHECK_INTERVAL if self.known else None


LOG = logging.getLogger(__name__)


class StatusInputs(NamedTuple):
    """The data from which a feature derives the status of its entities, in each pass and each plan."""

    host: str
    intent: Intent
    facts: SubmittedFacts
    domains: LibvirtDriver | None


EntityStatus = tuple[Mapping[Owner, str], Mapping[Owner, Remark]]
"""The entities for which an apply must wait, with the reasons, and the remarks for which it does not wait."""

StatusReporter = Callable[[StatusInputs], EntityStatus]


class HostState:
    """Compiles and compares anew only what differs from the last time. Hold the loop's lock."""

    def __init__(
        self,
        netlink: Netlink,
        ovs: Ovs,
        compiler: Compiler,
        system_datapath: Callable[[], bool],
        domains: LibvirtDriver | None = None,
        host: str = "",
        tunnel_routes: TunnelRoutes | None = None,
        services: ServiceDriver | None = None,
        hang_timeout: float = HANG_TIMEOUT,
        uplink_devices: UplinkDevices | None = None,
        missing_modules: frozenset[str] = frozenset(),
        status_reporters: Sequence[StatusReporter] = (),
    ) -> None:
        """host: its name, which decides what of a topology is done here; '' where there is but one.

        tunnel_routes: None where there are no other hosts. services: None where networks have no DHCP.
        """
        self.host = host
        self.netlink = netlink
        self.ovs = ovs
        self.domains = domains
        self.tunnel_routes = tunnel_routes
        self.services = services
        self.uplink_devices = uplink_devices
        self.protection = HostProtection(host, netlink, domains)
        self.submitted: SubmittedFacts = {}
        """The facts from background workers. Other threads replace this mapping without the lock."""
        self.underlays: Mapping[str, UnderlaySpec] = {}
        """As declared in the last finished pass."""
        self.plan, self.stale_ports = Latest(WiringPlanner().plan), Latest(stale_ports)
        self.lock = WatchedLock(hang_timeout)
        self._compiler = ContainedCompiler(compiler, self._compiling)
        self._system_datapath = system_datapath
        self._missing_modules = missing_modules
        self._facts, self._vms = Latest(Facts), Latest(vm_facts)
        self._same_vms, self._same_bridges = Steady[VmFacts](), Steady[frozenset[str]]()
        self._same_moved = Steady[frozenset[str]]()
        self._unread = dict[str, Any]()  # facts that `compile` adds
        self._same_devices = Steady[Mapping[str, Device]]()
        self._same_routes = Steady[Mapping[str, frozenset[RouteSpec]]]()
        self._with_underlays = Latest(with_underlays)
        self.uses = HostUses(netlink.uses)
        self._status_reporters = status_reporters
        self._odd = (frozenset[str](), frozenset[str]())
        self._moved_taps = frozenset[tuple[str, str]]()
        self._expected = "", 0.0

    def remember(self, desired: DesiredState) -> None:
        """Record the desired state of a finished pass."""
        self.underlays = desired.netlink.underlays
        self._compiler.remember(desired)

    def _compiling(self, topology: str) -> None:
        self.lock.progress(f"compiling topology '{topology}'" if topology else "compiling the underlay")

    def read_netlink(self, ovs: ObservedOvs) -> ObservedNetlink:
        """The kernel's devices, and underlays as the kernel and Open vSwitch have them. Raises ApplyError."""
        observed = self.netlink.read()
        if self.tunnel_routes is None or not has_underlays(observed, ovs):
            return observed
        routes = self._same_routes(self.tunnel_routes.read() if has_bridges(ovs) else {})
        return self._with_underlays(observed, ovs, routes, self.underlays)

    def facts(self, ovs: ObservedOvs, netlink: ObservedNetlink) -> Facts:
        vms = VmFacts() if self.domains is None else self._vm_facts(self.domains, netlink, ovs)
        bridges, devices = self._same_bridges(netlink.foreign_bridges), self._same_devices(netlink.addressed)
        datapath, vms = self.system_datapath(ovs), self._same_vms(vms)
        moved = self._same_moved(frozenset(netlink.owned.host_ports))
        own = bridges, self.host, devices, TRANSFERRED_ZONES.value_in(self.submitted)
        return self._facts(
            ovs.ofports, datapath, vms, *own, self._unread, self._unread, moved, self._missing_modules
        )

    def _vm_facts(self, libvirt: LibvirtDriver, netlink: ObservedNetlink, ovs: ObservedOvs) -> VmFacts:
        self._read_moved_vms(libvirt, netlink, ovs)
        domains = libvirt.read()
        odd = unexplained(domains, netlink)
        if odd != self._odd:
            self._odd = odd
            libvirt.look_again(odd[1])
        return self._vms(domains, netlink, ovs)

    def _read_moved_vms(self, libvirt: LibvirtDriver, netlink: ObservedNetlink, ovs: ObservedOvs) -> None:
        """Read a VM again before its TAP is moved back, because the VM may now name another network."""
        before, self._moved_taps = self._moved_taps, moved_taps(libvirt.read(), netlink, ovs)
        devices = {device for device, _ in self._moved_taps - before}
        if devices:
            vms = libvirt.read().domains
            uuids = {vm.uuid for vm in vms for nic in vm.interfaces if nic.device in devices}
            libvirt.refresh(uuids, MOVED_TAP_TIMEOUT)

    def system_datapath(self, ovs: ObservedOvs) -> bool:
        """Whether bridges declared 'auto' are on the kernel datapath."""
        return "system" in ovs.datapath_types and self._system_datapath()

    def expect(self, topology: str) -> None:
        """Keep what was compiled of a topology that is planned, for it may be stored soon."""
        self._expected = topology, time.monotonic() + PLAN_CACHE_TIMEOUT

    def compile(self, intent: Intent, ovs: ObservedOvs, netlink: ObservedNetlink) -> DesiredState:
        desired = self.compile_ahead(intent, ovs, netlink)
        if self.uses.changed(desired.uplinks, ovs):
            desired = self.compile_ahead(intent, ovs, netlink)
        return desired

    def compile_ahead(self, intent: Intent, ovs: ObservedOvs, netlink: ObservedNetlink) -> DesiredState:
        """As `compile`, while Open vSwitch makes the ports that `compile` decided on.

        What the host uses uplinks for is not read again: as new ports, they have Open vSwitch for a master.
        """
        heard = ovs.heard
        if ignored := IGNORED_HEARTBEATS.value_in(self.submitted):
            heard = {port: marks - ignored for port, marks in heard.items()}
        facts = replace(self.facts(ovs, netlink), heard=heard, used=self.uses.known)
        keep = self._expected[0] if time.monotonic() < self._expected[1] else ""
        desired = self._compiler.compile(intent, facts, netlink, ovs, keep)
        self.lock.progress("comparing the host with the topologies")
        return self._with_worker_status(desired, intent)

    def _with_worker_status(self, desired: DesiredState, intent: Intent) -> DesiredState:
        """Add the status of the entities that the background workers of features configure."""
        inputs = StatusInputs(self.host, intent, self.submitted, self.domains)
        for report_status in self._status_reporters:
            pending, remarks = report_status(inputs)
            if pending or remarks:
                desired = replace(
                    desired, pending={**desired.pending, **pending}, remarks={**desired.remarks, **remarks}
                )
        return desired

    def set_uplinks_up(self, netlink: ObservedNetlink, ovs: ObservedOvs) -> None:
        """Set the devices of new uplinks and bond members up. This does not need the intent database."""
        if self.uplink_devices is not None:
            self.uplink_devices.take(_uplink_devices(netlink, ovs))

    def release_uplinks(self) -> None:
        """Give the host back the uplinks that it shared until a boot. Raises Unreachable.

        It may reach the intent database by them, and no flow passes its packets before that was read.
        """
        netlink, ovs = self.netlink.read(), self.ovs.read()
        self.set_uplinks_up(netlink, ovs)
        changes = lost_uplinks(netlink, ovs)
        if changes:
            names = ", ".join(change.key.name for change in changes)
            LOG.warning(
                (
                    "the host uses the uplink %s directly, without Open vSwitch, until the intent database "
                    "replies"
                ),
                names,
            )
            self.ovs.apply(changes)
