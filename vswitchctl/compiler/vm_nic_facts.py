"""Locates the NICs of virtual machines: TAPs and bridges, by libvirt, kernel and Open vSwitch. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping

from vswitchctl.model.state.bridge_port import ISOLATED
from vswitchctl.model.state.domains import (
    BYPASSES,
    DEFAULT_MTU,
    Domain,
    DomainInterface,
    ObservedDomains,
    Vif,
    VifKey,
    VmFacts,
)
from vswitchctl.model.state.members import is_ours, libvirt_name
from vswitchctl.model.state.resources import ObservedNetlink, ObservedOvs
from vswitchctl.model.topology import Interface, Topology
from vswitchctl.topology.queries.vm_references import JoinedInterface

PLUGGABLE = ("ethernet", "bridge", "network")
"""Types of <interface> that have a TAP device on this host."""

ENFORCEABLE = "give the VM a NIC of type ethernet, bridge or network, or set 'bypass: true' on the interface"
"""Remedy for policy that is `unenforced`."""


def vm_facts(domains: ObservedDomains, netlink: ObservedNetlink, ovs: ObservedOvs) -> VmFacts:
    """The compiler's facts about virtual machines.

    While a libvirt does not answer, NICs stay where they were last, as long as their TAPs exist. Where it
    never answered, as after a restart of ours, the marks on our ports are used.
    """
    known = _Known(domains, netlink, ovs)
    silent = "; ".join(reason for _, reason in sorted(domains.silent.items()))
    vifs = known.remembered(silent) if silent else {}
    unread = [domain for domain in domains.domains if domain.unread]
    for domain in unread:
        vifs |= {key: vif for key, vif in known.remembered(domain.problem).items() if vif.vm == domain.uuid}
    names = Counter(domain.name for domain in domains.domains)
    for domain in domains.domains:
        sole = names[domain.name] == 1
        for mac, vif in known.of(domain).items():
            vifs[VifKey(domain.uuid, mac)] = vif
            several = Vif(status="pending", reason=f"several libvirt domains are named '{domain.name}'")
            vifs[VifKey(domain.name, mac)] = vif if sole else several
    there = frozenset(names) | {domain.uuid for domain in domains.domains}
    why = {name: domain.problem for domain in unread for name in (domain.name, domain.uuid)}
    held = known.held(silent or next(iter(why.values()))) if silent or why else {}
    return VmFacts(vifs, there, silent, held, why, _others(domains))


def _others(domains: ObservedDomains) -> Mapping[str, str]:
    """MAC address -> name of its domain; '' where there are several."""
    found: dict[str, str] = {}
    for domain in domains.domains:
        for interface in domain.interfaces:
            found[interface.mac] = "" if interface.mac in found else domain.name
    return found


def unenforced(topology: Topology, end: str, vif: Vif) -> str:
    """Why the policy of a virtual machine's interface has no effect; '' where it has, or need not."""
    interface = topology.interface(end)
    if vif.status != "bypasses" or interface is None or interface.bypass:
        return ""
    if interface.acls:
        return f"the interface's ACLs cannot be enforced, because {vif.reason}"
    if interface.qos or topology.storm(end):
        return f"the interface's rate limits cannot be enforced, because {vif.reason}"
    return ""


def unexplained(domains: ObservedDomains, netlink: ObservedNetlink) -> tuple[frozenset[str], frozenset[str]]:
    """TAPs without a domain, and UUIDs of running domains without their TAPs.

    libvirt reports a domain when it has started; its TAPs exist before, and vanish without an event where the
    start failed.
    """
    devices = {
        interface.device: domain.uuid
        for domain in domains.domains
        if domain.active
        for interface in domain.interfaces
        if interface.type in PLUGGABLE and interface.device
    }
    missing = {uuid for device, uuid in devices.items() if device not in netlink.taps}
    return frozenset(netlink.taps.keys() - devices.keys()), frozenset(missing)


def names_other_network(topology: Topology, interface: Interface | None, source: str | None) -> bool:
    """Check whether a joined NIC no longer names the network that the intent database records for it.

    `source` is the libvirt network in the NIC's XML, or None if the XML is unknown.
    """
    if source is None or not isinstance(interface, JoinedInterface):
        return False
    return source != libvirt_name(interface.network, topology.networks[interface.network])


def moved_taps(
    domains: ObservedDomains, netlink: ObservedNetlink, ovs: ObservedOvs
) -> frozenset[tuple[str, str]]:
    """Return each TAP device that was moved to another bridge, with its new bridge.

    A TAP device counts as moved if its bridge differs from the bridge that its mark names. `virsh
    update-device --live` moves a TAP device to the bridge of another network, and libvirt sends no event
    (qemuDomainUpdateDeviceFlags in src/qemu/qemu_driver.c). A TAP device without a mark counts only if it
    has arrived in one of our libvirt networks.
    """
    moved = set[tuple[str, str]]()
    for device, tap in netlink.owned.taps.items():
        if device in ovs.foreign_ports:
            moved.add((device, ovs.foreign_ports[device]))
        elif tap.master not in ("", tap.former.partition(" ")[0]) and not _is_detoured(netlink, device):
            moved.add((device, tap.master))
    own_bridges = {network.bridge for network in domains.networks if is_ours(network.uuid)}
    for domain in domains.domains if own_bridges else ():
        for nic in domain.interfaces:
            bridge = netlink.taps.get(nic.device, "")
            if bridge in own_bridges and bridge != nic.bridge:
                moved.add((nic.device, bridge))
    return frozenset(moved)


def _is_detoured(netlink: ObservedNetlink, device: str) -> bool:
    """Check whether a TAP device is in the Linux bridge of its own link. See `checksum_detour.py`."""
    marked = netlink.owned.taps.get(device)
    bridge = netlink.owned.linux_bridges.get(marked.master) if marked is not None else None
    return marked is not None and bridge is not None and bridge.owner == marked.owner


class _Known:
    def __init__(self, domains: ObservedDomains, netlink: ObservedNetlink, ovs: ObservedOvs) -> None:
        self._silent = domains.silent
        self._own_networks = {(one.uri, one.name) for one in domains.networks if is_ours(one.uuid)}
        self._netlink = netlink
        taps = {spec.owner: device for device, spec in netlink.owned.taps.items() if self._detoured(device)}
        self._ours = {
            taps.get(spec.owner, key.name): spec.vif
            for key, spec in ovs.owned.ports.items()
            if spec.vif is not None
        }
        self._foreign = ovs.foreign_ports

    def of(self, domain: Domain) -> dict[str, Vif]:
        """The NICs of a domain by their MAC addresses."""
        several = Counter(interface.mac for interface in domain.interfaces)
        found = {}
        for interface in domain.interfaces:
            if several[interface.mac] > 1:
                reason = f"VM '{domain.name}' has more than one NIC with MAC address {interface.mac}"
                found[interface.mac] = Vif(vm=domain.uuid, status="pending", reason=reason)
            else:
                found[interface.mac] = self._vif(domain, interface)
        return found

    def _vif(self, domain: Domain, interface: DomainInterface) -> Vif:
        if interface.type not in PLUGGABLE:
            why = BYPASSES.get(interface.type, "the NIC has no network device on this host")
            reason = f"a NIC of type '{interface.type}' bypasses the switch: {why}"
            return Vif(vm=domain.uuid, status="bypasses", reason=reason)
        if not domain.active:
            reason = f"VM '{domain.name}' is not running ({domain.state})"
        elif interface.device not in self._netlink.taps:
            reason = (
                (
                    f"VM '{domain.name}' is in state '{domain.state}', but the NIC's TAP device "
                    f"'{interface.device}' does not exist"
                )
                if interface.device
                else f"VM '{domain.name}' is in state '{domain.state}', but the NIC has no TAP device"
            )
        elif domain.uri in self._silent and interface.device not in self._netlink.owned.taps:
            # A new libvirtd may have given the name of the device to another VM.
            return Vif(vm=domain.uuid, status="stale", reason=self._silent[domain.uri])
        else:
            return self._plugged(domain, interface)
        return Vif(
            vm=domain.uuid,
            status="pending",
            reason=reason,
            host_checksum=interface.host_checksum,
            mtu=interface.mtu or DEFAULT_MTU,
            filter=interface.filter,
            outbound=interface.outbound,
            isolated=self._is_isolated(domain, interface),
            alone=self._is_alone(domain, interface),
        )

    def _is_alone(self, domain: Domain, interface: DomainInterface) -> bool:
        return interface.type == "ethernet" or self._is_in_own_network(domain, interface)

    def _is_isolated(self, domain: Domain, interface: DomainInterface) -> bool:
        """Whether its XML isolates it; in a network of ours, libvirt does so until the TAP is plugged."""
        return ISOLATED in interface.port.split() and not self._is_in_own_network(domain, interface)

    def _is_in_own_network(self, domain: Domain, interface: DomainInterface) -> bool:
        return interface.type == "network" and (domain.uri, interface.source) in self._own_networks

    def _plugged(self, domain: Domain, interface: DomainInterface) -> Vif:
        device = interface.device
        ours = self._ours.get(device)
        stale = self._silent.get(domain.uri, "")
        return Vif(
            device=device,
            vm=domain.uuid,
            interface_id=interface.interface_id or f"{domain.name}/{interface.mac}",
            master=self._master(device),
            linux_bridge=self._original_bridge(interface),
            ovs_bridge=ours.former if ours is not None else self._foreign.get(device, ""),
            status="stale" if stale else "in-sync",
            reason=stale,
            host_checksum=interface.host_checksum,
            mtu=interface.mtu or DEFAULT_MTU,
            filter=interface.filter,
            outbound=interface.outbound,
            isolated=self._is_isolated(domain, interface),
            alone=self._is_alone(domain, interface),
            ours=ours is not None or domain.migration == "in" or self._is_taken(device),
            network=interface.source if interface.type == "network" else "",
        )

    def _original_bridge(self, interface: DomainInterface) -> str:
        """Return the Linux bridge to which a released TAP device returns, with the settings of its port."""
        if interface.virtualport == "openvswitch":
            return ""
        if interface.bridge and interface.bridge == self._master(interface.device):
            return _with_settings(interface.bridge, interface.port)  # The mark may be older than a move.
        return self._former(interface.device, interface.port) or self._declared(interface)

    def _is_taken(self, device: str) -> bool:
        """Whether we took a TAP out of its Linux bridge, though its port may be gone."""
        marked = self._netlink.owned.taps.get(device)
        return marked is not None and (not marked.master or self._detoured(device))

    def _detoured(self, device: str) -> bool:
        return _is_detoured(self._netlink, device)

    def _master(self, device: str) -> str:
        return "" if self._detoured(device) else self._netlink.taps[device]

    def _former(self, device: str, port: str | None = None) -> str:
        """The Linux bridge that it was in when we took it, by its mark; while it has none, its present one.

        port: its settings there, None where libvirt cannot be asked.
        """
        marked = self._netlink.owned.taps.get(device)
        former = self._netlink.taps[device] if marked is None else marked.former
        return former if port is None else _with_settings(former.partition(" ")[0], port)

    def _declared(self, interface: DomainInterface) -> str:
        """The Linux bridge that its XML names."""
        there = interface.bridge in self._netlink.foreign_bridges
        return _with_settings(interface.bridge, interface.port) if there else ""

    def remembered(self, reason: str) -> dict[VifKey, Vif]:
        """Return the NICs that the marks on our ports describe, for use while libvirt does not reply.

        A port survives a reboot, after which its name may belong to the TAP device of another VM. Only a TAP
        device that has our mark is still the device for which the port was created.
        """
        found = {}
        for device, marks in self._ours.items():
            if device in self._netlink.owned.taps:
                vif = Vif(
                    device=device,
                    vm=marks.vm_id,
                    interface_id=marks.iface_id,
                    master=self._master(device),
                    linux_bridge=self._former(device),
                    ovs_bridge=marks.former,
                    status="stale",
                    reason=reason,
                    host_checksum=self._detoured(device),
                    alone=self._detoured(device),
                    ours=True,
                )
                found[VifKey(marks.domain, marks.attached_mac)] = vif
        return found

    def held(self, reason: str) -> dict[str, Vif]:
        """TAPs that we put into Linux bridges: their marks name the link, and not the domain."""
        return {
            spec.owner.text: Vif(
                device=device, master=spec.master, linux_bridge=spec.former, status="stale", reason=reason
            )
            for device, spec in self._netlink.owned.taps.items()
            if device not in self._ours
        }


def _with_settings(bridge: str, port: str) -> str:
    """A Linux bridge with the settings of the port there."""
    return f"{bridge} {port}".rstrip() if bridge else ""
