"""Read the current state of a host, and compile the host's desired state."""

import logging
import time
from collections.abc import Callable, Collection, Mapping
from dataclasses import replace
from ipaddress import ip_address, ip_interface
from typing import Any, Final

from vswitchctl.compiler.compile import Compiler
from vswitchctl.compiler.host_guard import find_host_guard
from vswitchctl.compiler.used_uplinks import unattached_devices
from vswitchctl.compiler.vm_nic_facts import VmFactsReader, find_running_taps, find_tap_mismatches, moved_taps
from vswitchctl.drivers.dnsmasq.driver import ServiceDriver
from vswitchctl.drivers.libvirt.driver import LibvirtDriver
from vswitchctl.drivers.netlink.link_state import UplinkDevices
from vswitchctl.drivers.tunnel_routes import TunnelRoutes
from vswitchctl.model.document.device_names import underlay_bridge
from vswitchctl.model.entity_id import EntityId, Section
from vswitchctl.model.helper_policy import HelperPolicy, datapaths_without_helpers
from vswitchctl.model.state.domains import VmFacts, index_bridges
from vswitchctl.model.state.host_device import DeviceUse
from vswitchctl.model.state.host_guard import HostGuard, SiteAddresses, Untaken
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
from vswitchctl.reconcile.link_speeds import LinkSpeeds
from vswitchctl.reconcile.prepared_states import PreparedStates, SwitchOver
from vswitchctl.reconcile.protocol import Netlink, Ovs
from vswitchctl.reconcile.snapshot import (
    ELECTIONS,
    FAILED_PROBES,
    PREDICTED_TOPOLOGIES,
    TRANSFERRED_ZONES,
    VM_ADMISSION,
    SubmittedFacts,
)
from vswitchctl.reconcile.watchdog import HANG_TIMEOUT, WatchedLock
from vswitchctl.runtime.memo import Latest, Steady
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.topology.queries.number_holders import zone_claims

MISSING_DEVICE = Device(tap=False, mac="", mtu=0, up=False, addresses=frozenset())
"""This placeholder represents a device that does not exist."""

UNKNOWN_OWNER = Owner("", EntityId("hosts"))
"""The placeholder owner of an underlay IP address whose topology is unknown.

The topology of a leftover address can be unknown after the daemon restarts.
"""


def has_underlay_bridges(ovs: ObservedOvs) -> bool:
    return any(carries_tunnels(spec.owner) for spec in ovs.owned.bridges.values())


def has_underlays(netlink: ObservedNetlink, ovs: ObservedOvs) -> bool:
    return has_underlay_bridges(ovs) or any(device.given for device in netlink.addressed.values())


def with_underlays(
    netlink: ObservedNetlink,
    ovs: ObservedOvs,
    routes: Mapping[str, frozenset[RouteSpec]],
    last: Mapping[str, UnderlaySpec],
) -> ObservedNetlink:
    """Add the tunnel underlay's current IP addresses and routes to the observed kernel state.

    The kernel does not record which topology owns an address, so the owner is taken from the previous
    configuration (`last`).
    """
    nic_by_bridge = {
        key.bridge: key.name for key, port in ovs.owned.ports.items() if carries_tunnels(port.owner)
    }
    underlays = {}
    for bridge, spec in ovs.owned.bridges.items():
        if carries_tunnels(spec.owner):
            nic_name = nic_by_bridge.get(bridge, "")
            # The bridge's internal device normally has the addresses. `given` lists those that vswitchctl
            # has put on the NIC itself.
            internal = netlink.addressed.get(bridge, MISSING_DEVICE)
            nic = netlink.addressed.get(nic_name, MISSING_DEVICE)
            on_both = internal.addresses & nic.addresses
            on_nic = on_both | nic.given
            tunnel_routes = routes.get(bridge, frozenset())
            kernel_routes = _kernel_routes(netlink, nic)
            underlays[bridge] = UnderlaySpec(
                spec.owner,
                nic_name,
                internal.addresses,
                on_nic,
                tunnel_routes,
                up=nic.up,
                kernel_routes=kernel_routes,
            )
    # Add the underlays without a bridge, whose addresses are directly on a NIC.
    for device, nic in netlink.addressed.items():
        bridge = underlay_bridge(device)
        is_underlay_bridge = device in underlays
        if nic.given and bridge not in underlays and not is_underlay_bridge:
            owner = last[bridge].owner if bridge in last else UNKNOWN_OWNER
            kernel_routes = _kernel_routes(netlink, nic)
            underlays[bridge] = UnderlaySpec(
                owner, device, frozenset(), nic.given, up=nic.up, kernel_routes=kernel_routes
            )
    return replace(netlink, owned=replace(netlink.owned, underlays=underlays)) if underlays else netlink


def _uplink_devices(netlink: ObservedNetlink, ovs: ObservedOvs) -> frozenset[str]:
    """Return the host's network devices that serve as bridge uplinks, excluding the tunnel underlay."""
    foreign_taps = netlink.taps.keys() - netlink.owned.taps.keys()
    candidates = netlink.addressed.keys() | foreign_taps
    uplinks = set()
    for name in candidates - ovs.owned.bridges.keys():
        # The port of an uplink belongs to vswitchctl, but its device does not.
        port_owner = ovs.names.get(name)
        device_owner = netlink.devices.get(name)
        if port_owner is not None and not carries_tunnels(port_owner) and device_owner is None:
            uplinks.add(name)
    return frozenset(uplinks)


def _kernel_routes(netlink: ObservedNetlink, device: Device) -> frozenset[RouteSpec]:
    """Return the routes that vswitchctl has added through `device`.

    A route matches if its next hop is in a subnet that vswitchctl configured on the device.
    """
    subnets = [ip_interface(address).network for address in device.given]
    return frozenset(
        route for route in netlink.routes if any(ip_address(route.via) in subnet for subnet in subnets)
    )


USE_CHECK_INTERVAL: Final = scaled(5.0)
"""The interval, in seconds, for checking whether the host has stopped using an uplink's NIC.

Polling is necessary because most changes in the use of a NIC produce no event.
"""


MOVED_TAP_TIMEOUT: Final = scaled(1.0)
"""The timeout, in seconds, for reloading a VM from libvirt after its TAP device changes bridges."""

PLAN_CACHE_TIMEOUT: Final = 60.0
"""A compiled topology stays cached for this many seconds, while the user reviews its plan."""


class HostUses:
    """Tracks whether the host itself uses its uplink NICs, for example for IP addresses or routes.

    The result object is replaced only if its value changes, because caches compare it by identity.
    """

    def __init__(self, read: Callable[[Collection[str]], Mapping[str, DeviceUse]]) -> None:
        self._read = read
        self._same = Steady[Mapping[str, DeviceUse]]()
        self.known = self._same({})

    def changed(self, uplinks: Collection[str], ovs: ObservedOvs) -> bool:
        """Check again whether the host itself uses the uplink NICs, and return True if anything changed.

        `uplinks` names the uplink NICs on the kernel datapath. Raises ApplyError.
        """
        before = self.known
        devices = unattached_devices(uplinks, ovs)
        uses = self._read(devices) if devices else {}
        self.known = self._same({name: use for name, use in uses.items() if use != DeviceUse()})
        return self.known is not before

    @property
    def next_due(self) -> float | None:
        """Return the monotonic time of the next check, or None if the host uses no uplink device."""
        return time.monotonic() + USE_CHECK_INTERVAL if self.known else None


LOG = logging.getLogger(__name__)


Compile = Callable[[Intent, ObservedOvs, ObservedNetlink], DesiredState]


class HostState:
    """Reads a host's state and compiles its desired state, reusing the results for unchanged inputs.

    The caller must hold the lock of the reconcile loop.
    """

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
        read_site_addresses: Callable[[], SiteAddresses] = SiteAddresses,
        read_untaken: Callable[[], frozenset[Untaken]] = frozenset,
        helper_policy: HelperPolicy = "on",
    ) -> None:
        """Set up the drivers and caches for one host.

        The host name and `tunnel_routes` are needed only in a cluster. Pass `services=None` to run without
        DHCP.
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
        """The latest results from background workers. Workers replace this mapping without locking."""
        self.underlays: Mapping[str, UnderlaySpec] = {}
        """The desired underlay addresses and routes from the last finished reconcile pass."""
        self.plan = Latest(WiringPlanner().plan)
        self.stale_ports = Latest(stale_ports)
        self.lock = WatchedLock(hang_timeout)
        self._compiler = ContainedCompiler(compiler, self._compiling)
        self._prepared = PreparedStates()
        self._system_datapath = system_datapath
        self._missing_modules = missing_modules
        self._helper_policy = helper_policy
        self._read_site_addresses = read_site_addresses
        self._read_untaken = read_untaken
        # Caches compare their inputs by identity. `Latest` reuses a function's last result for the same
        # arguments, and `Steady` returns the previous object in place of an equal one.
        self._facts = Latest(Facts)
        self._vms = Latest(VmFactsReader())
        self._find_running_taps = Latest(find_running_taps)
        self._find_mismatches = Latest(find_tap_mismatches)
        self._find_moved_taps = Latest(moved_taps)
        self._same_vms = Steady[VmFacts]()
        self._libvirt_bridges = Latest(index_bridges)
        self._same_bridges = Steady[frozenset[str]]()
        self._same_namespaces = Steady[Mapping[str, str]]()
        self._same_host_ports = Steady[frozenset[str]]()
        # This empty dictionary stands in for the host data that `compile_ahead()` adds later.
        self._placeholder_facts = dict[str, Any]()
        self._same_devices = Steady[Mapping[str, Device]]()
        self._same_routes = Steady[Mapping[str, frozenset[RouteSpec]]]()
        self._with_underlays = Latest(with_underlays)
        self.uses = HostUses(netlink.uses)
        self._speeds = LinkSpeeds(netlink, ovs)
        # These are the TAP devices without a running VM, and the running VMs without their TAP device.
        self._libvirt_mismatches = (frozenset[str](), frozenset[str]())
        self._moved_taps = frozenset[tuple[str, str]]()
        self._planned_topology = ""
        self._plan_cached_until = 0.0

    def remember(self, desired: DesiredState) -> None:
        """Record the desired state of a finished pass."""
        self.underlays = desired.netlink.underlays
        self._compiler.remember(desired)

    def _compiling(self, topology: str) -> None:
        """Tell the watchdog what is being compiled. An empty name stands for the underlay."""
        self.lock.progress(f"compiling topology '{topology}'" if topology else "compiling the underlay")

    def read_netlink(self, ovs: ObservedOvs) -> ObservedNetlink:
        """Read the kernel's network devices and the underlay's addresses and routes. Raises ApplyError."""
        observed = self.netlink.read()
        if self.tunnel_routes is None or not has_underlays(observed, ovs):
            return observed
        routes = self._same_routes(self.tunnel_routes.read() if has_underlay_bridges(ovs) else {})
        return self._with_underlays(observed, ovs, routes, self.underlays)

    def facts(self, ovs: ObservedOvs, netlink: ObservedNetlink) -> Facts:
        vms = VmFacts() if self.domains is None else self._vm_facts(self.domains, netlink, ovs)
        bridges = self._same_bridges(netlink.foreign_bridges)
        devices = self._same_devices(netlink.addressed)
        datapath = self.system_datapath(ovs)
        vms = self._same_vms(vms)
        nics_with_substitute = self._same_host_ports(frozenset(netlink.owned.host_ports))
        # `Latest` takes only positional arguments, so these follow the order of the fields of `Facts`.
        return self._facts(
            ovs.ofports,
            datapath,
            vms,
            bridges,
            self.host,
            devices,
            TRANSFERRED_ZONES.value_in(self.submitted),
            self._placeholder_facts,  # `_compiler_facts` fills in the field `used`.
            self._placeholder_facts,  # `_compiler_facts` fills in the field `heard`.
            nics_with_substitute,
            self._missing_modules,
            FAILED_PROBES.value_in(self.submitted),
            self._same_namespaces(netlink.foreign_namespaces),
            datapaths_without_helpers(self._helper_policy, ovs.version),
            self._libvirt_bridges(() if self.domains is None else self.domains.read().networks),
        )

    def _vm_facts(self, libvirt: LibvirtDriver, netlink: ObservedNetlink, ovs: ObservedOvs) -> VmFacts:
        self._read_moved_vms(libvirt, netlink, ovs)
        domains = libvirt.read()
        mismatches = self._find_mismatches(self._find_running_taps(domains), netlink)
        # If libvirt and the kernel newly disagree about TAP devices, libvirt's data may be outdated.
        if mismatches != self._libvirt_mismatches:
            self._libvirt_mismatches = mismatches
            unknown_taps, vms_without_tap = mismatches
            if unknown_taps or vms_without_tap:
                libvirt.look_again(vms_without_tap)
        return self._vms(domains, netlink, ovs, VM_ADMISSION.value_in(self.submitted))

    def _read_moved_vms(self, libvirt: LibvirtDriver, netlink: ObservedNetlink, ovs: ObservedOvs) -> None:
        """Reload a VM's configuration from libvirt if its TAP device has moved to another bridge.

        The user may have switched the VM to another network. With outdated data, the daemon would wrongly
        move the device back.
        """
        before = self._moved_taps
        self._moved_taps = self._find_moved_taps(libvirt.read(), netlink, ovs)
        devices = {device for device, _ in self._moved_taps - before}
        if devices:
            vms = libvirt.read().domains
            uuids = {vm.uuid for vm in vms for nic in vm.interfaces if nic.device in devices}
            libvirt.refresh(uuids, MOVED_TAP_TIMEOUT)

    def system_datapath(self, ovs: ObservedOvs) -> bool:
        """Check whether bridges with the datapath 'auto' use the kernel datapath."""
        return "system" in ovs.datapath_types and self._system_datapath()

    def expect(self, topology: str) -> None:
        """Keep a planned topology in the compiler's cache, because the user may apply it soon."""
        self._planned_topology = topology
        self._plan_cached_until = time.monotonic() + PLAN_CACHE_TIMEOUT

    def compile(self, intent: Intent, ovs: ObservedOvs, netlink: ObservedNetlink) -> DesiredState:
        """Compile the desired state, and do so again if the uses or speeds of the NICs have changed."""
        desired = self.compile_ahead(intent, ovs, netlink)
        if self.uses.changed(desired.uplinks, ovs):
            desired = self.compile_ahead(intent, ovs, netlink)
        if self._speeds.changed(desired):
            desired = self.compile_ahead(intent, ovs, netlink)
        return desired

    def detach_compiler(self, compiler: Compiler, ovs: ObservedOvs, netlink: ObservedNetlink) -> Compile:
        """Return a function that compiles with the present facts in another cache, and so needs no lock."""
        facts = self._compiler_facts({}, ovs, netlink)
        contained = ContainedCompiler(compiler, lambda _: None)

        def compile_detached(intent: Intent, ovs: ObservedOvs, netlink: ObservedNetlink) -> DesiredState:
            current = replace(facts, ofports=ovs.ofports, host_guard=self._host_guard(intent, netlink))
            return contained.compile(intent, current, netlink, ovs, keep="")

        return compile_detached

    def compile_ahead(self, intent: Intent, ovs: ObservedOvs, netlink: ObservedNetlink) -> DesiredState:
        """Compile the desired state, using the cached list of NICs that the host itself uses.

        Use this method while Open vSwitch is creating ports. A fresh check would mistake a half-attached
        uplink for a NIC that the host uses.
        """
        facts = self._compiler_facts(intent, ovs, netlink)
        desired = self._prepared.find(intent, facts) or self._run_compiler(intent, facts, ovs, netlink)
        self._prepared.remember(intent, facts, desired)
        self.lock.progress("comparing the host with the topologies")
        return self._with_unconnected_nodes(desired, intent)

    def prepare_switch_overs(self, intent: Intent, ovs: ObservedOvs, netlink: ObservedNetlink) -> None:
        """Precompile the state that this host will need after each running VM migration. Apply nothing."""
        predicted = []
        for after_migration in PREDICTED_TOPOLOGIES.value_in(self.submitted).objects:
            name = after_migration.topology.name
            if name in intent and after_migration.generation == intent[name].generation:
                predicted.append({**intent, name: after_migration})
                zone_claims(after_migration, self.host)  # The pass needs this cached result before the flows.
        if not predicted:
            self._prepared.forget_unless_current(intent)
            return
        # Cache the current state too, because the compiler's own cache holds only its last result.
        facts = self._compiler_facts(intent, ovs, netlink)
        self._prepared.prepare(
            [intent, *predicted], facts, lambda version: self._run_compiler(version, facts, ovs, netlink)
        )

    def find_switch_over(self, intent: Intent) -> SwitchOver | None:
        """Return the precompiled migration that leads to `intent`, without reading the host."""
        return self._prepared.find_switch_over(intent)

    def _host_guard(self, intent: Intent, netlink: ObservedNetlink) -> HostGuard:
        return find_host_guard(intent, self.host, netlink.addressed, self._read_site_addresses)

    def _compiler_facts(self, intent: Intent, ovs: ObservedOvs, netlink: ObservedNetlink) -> Facts:
        return replace(
            self.facts(ovs, netlink),
            heard=ovs.heard,
            elections=ELECTIONS.value_in(self.submitted),
            used=self.uses.known,
            link_speeds=self._speeds.known,
            ovs_version=self._speeds.ovs_version,
            host_guard=self._host_guard(intent, netlink),
            untaken=self._read_untaken(),
        )

    def _run_compiler(
        self, intent: Intent, facts: Facts, ovs: ObservedOvs, netlink: ObservedNetlink
    ) -> DesiredState:
        keep = self._planned_topology if time.monotonic() < self._plan_cached_until else ""
        return self._compiler.compile(intent, facts, netlink, ovs, keep)

    def _with_unconnected_nodes(self, desired: DesiredState, intent: Intent) -> DesiredState:
        """Add a remark for each node that refers to a missing object, or that could not join its network."""
        remarks: dict[Owner, Remark] = {}
        for name, stored in intent.items():
            if stored.concerns(self.host):
                for node, reason in stored.disconnected.items():
                    remarks[Owner(name, Section.NODES.id(node))] = Remark("failed", reason)
            if self.domains is not None:
                for entity, refusal in stored.refused_nics.items():
                    remarks[Owner(name, entity)] = Remark("pending", str(refusal))
        return replace(desired, remarks={**desired.remarks, **remarks}) if remarks else desired

    def set_uplinks_up(self, netlink: ObservedNetlink, ovs: ObservedOvs) -> None:
        """Bring up the NICs of new uplinks and bonds. This works without the topology database."""
        if self.uplink_devices is not None:
            self.uplink_devices.take(_uplink_devices(netlink, ovs))

    def release_uplinks(self) -> None:
        """Detach the host's own NICs from their bridges, to bring the host online after a reboot.

        The daemon cannot set up the bridges until it has read the topology database, which may require a
        working network. Raises Unreachable.
        """
        netlink = self.netlink.read()
        ovs = self.ovs.read()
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
