"""Inventory of virtual machines: domains, NICs, libvirt's networks, and their declarations in topologies."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from itertools import chain

from vswitchctl.compiler.vm_nic_facts import vm_facts
from vswitchctl.diagnostics.doctor.autostart import autostart_findings
from vswitchctl.diagnostics.doctor.vms import findings
from vswitchctl.diagnostics.inventory.views import Statuses
from vswitchctl.drivers.libvirt.driver import LibvirtDriver
from vswitchctl.drivers.libvirt.hooks import missing_hooks
from vswitchctl.drivers.netlink.fdb import learned
from vswitchctl.errors import UserError
from vswitchctl.features.libvirt_networks.doctor import member_findings
from vswitchctl.intent.full_replica import Database
from vswitchctl.model.document.placement import local_part
from vswitchctl.model.document.vlan_interfaces import nic_of
from vswitchctl.model.state.domains import (
    DEFAULT_MTU,
    Addresses,
    Domain,
    DomainInterface,
    LibvirtNetwork,
    ObservedDomains,
    VifKey,
    VmFacts,
)
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.state.members import libvirt_names, network_bridge
from vswitchctl.model.state.resources import ObservedNetlink, ObservedOvs, Owner
from vswitchctl.model.topology import Interface, LinuxBridge, Topology, Vm
from vswitchctl.model.views.common import Status
from vswitchctl.model.views.doctor import FindingView
from vswitchctl.model.views.vms import LibvirtNetworkView, NicRequest, NicView, VmView
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.time_scale import scaled
from vswitchctl.topology.graph.mtu import network_mtus
from vswitchctl.vms.import_lans import with_lans
from vswitchctl.vms.import_topology import discover

AUTOSTART_TIMEOUT = scaled(1.0)
"""`doctor` waits this many seconds for libvirt's autostart settings, then uses the cached settings."""


class VmService:
    """The API's operations on virtual machines: list, import, attach and detach NICs. Thread-safe."""

    def __init__(self, store: Database, loop: LoopHandle) -> None:
        self._store = store
        self._loop = loop

    def vms(self) -> tuple[VmView, ...]:
        """Every domain of libvirt's with its NICs, and those of topologies that are not defined yet."""
        self.libvirt().refresh()
        look = self._look()
        addresses = self.libvirt().addresses()
        states = Statuses(self._loop.snapshot().last_pass)
        found = [look.vm(domain, states, addresses) for domain in look.domains.domains]
        return tuple(sorted((*found, *look.undefined(states)), key=lambda view: (view.domain, view.uuid)))

    def networks(self) -> tuple[LibvirtNetworkView, ...]:
        """libvirt's networks, and foreign Linux bridges."""
        self.libvirt().refresh()
        return tuple(self._look().networks())

    def discover(self, name: str, tenant: str) -> Topology:
        """What runs now and no topology declares, as a topology with an empty plan."""
        look = self._look()
        taken = {
            VifKey(key.domain, nic_of(key.mac)) for key in look.declared if key.domain in look.facts.domains
        }
        found = discover(look.domains, look.netlink, look.ovs, taken, name=name, tenant=tenant)
        others = [device for device, owner in look.netlink.devices.items() if owner is None]
        return with_lans(found, self._loop.netlink.uses(others))

    def attach(self, domain: str, request: NicRequest) -> None:
        """Attach a NIC to a domain, by its name or UUID. Raises NotFound, UserError, Unreachable."""
        with self._loop.paused():
            checksums = self._loop.preview.system_datapath(self._loop.ovs.read())
        mtu = self._carried(domain, request.mac)
        self.libvirt().attach(
            domain, request.mac, request.model, config=request.config, checksums=checksums, mtu=mtu
        )

    def _carried(self, domain: str, mac: str) -> int:
        """The MTU of a NIC's network if a topology declares the NIC, else libvirt's default."""
        known = ({one.name, one.uuid} for one in self.libvirt().read().domains)
        names = next((names for names in known if domain in names), {domain})
        for stored in self._store.read().values():
            for node in stored.topology.nodes.values():
                if isinstance(node, Vm) and node.domain in names and mac in node.nics:
                    carried = network_mtus(stored.topology)
                    found = (one for name, one in node.interfaces.items() if nic_of(name) == mac)
                    return max(carried[interface.network] for interface in found)
        return DEFAULT_MTU

    def detach(self, domain: str, mac: str, *, config: bool) -> None:
        """Ask a domain's guest to let go of a NIC. Raises NotFound, UserError, Unreachable."""
        self.libvirt().detach(domain, mac, config=config)

    def findings(self) -> Iterator[FindingView]:
        """Declared virtual machines that differ from libvirt's, for `doctor`. Raises RetryableError."""
        intent = {
            name: stored
            for name, stored in self._store.read().items()
            if stored.concerns(self._loop.host)
            and (
                libvirt_names(stored.declared)
                or any(isinstance(node, Vm) for node in stored.topology.nodes.values())
            )
        }
        if not intent:
            return iter(())
        with self._loop.paused():
            ovs = self._loop.ovs.read()
            netlink = self._loop.preview.read_netlink(ovs)
            vms = self._loop.preview.facts(ovs, netlink).vms
        ours = {name for name, owner in netlink.devices.items() if owner is not None}
        found = findings(intent, self._loop.host, vms, learned(ours))
        self.libvirt().refresh(timeout=AUTOSTART_TIMEOUT)  # `virsh autostart` causes no event.
        host, domains = self._loop.host, self.libvirt().read()
        unprotected = autostart_findings(intent, domains, missing_hooks())
        return chain(found, member_findings(intent, host, domains), unprotected)

    def libvirt(self) -> LibvirtDriver:
        """The libvirt driver. Raises UserError where no URI is configured."""
        if self._loop.domains is None:
            raise UserError(
                "the daemon has no libvirt connection configured",
                "set VSWITCHCTL_LIBVIRT_URIS to the libvirt URIs that the daemon should use",
            )
        return self._loop.domains

    def _look(self) -> _Look:
        domains = self.libvirt().read()
        with self._loop.paused():
            netlink, ovs = self._loop.netlink.read(), self._loop.ovs.read()
        host = self._loop.host
        intent = {
            name: replace(stored, topology=local_part(stored.topology, host, stored.home))
            for name, stored in self._store.read().items()
        }
        return _Look(domains, netlink, ovs, intent)


@dataclass(frozen=True, slots=True)
class _Declared:
    """An interface of a topology."""

    topology: str
    end: str
    interface: Interface


class _Look:
    """A snapshot of domains, devices, switch and topologies."""

    def __init__(
        self, domains: ObservedDomains, netlink: ObservedNetlink, ovs: ObservedOvs, intent: Intent
    ) -> None:
        self.domains = domains
        self.netlink = netlink
        self.ovs = ovs
        self.facts: VmFacts = vm_facts(domains, netlink, ovs)
        self.declared = {
            VifKey(node.domain, mac): _Declared(name, f"{node_name}:{mac}", interface)
            for name, stored in sorted(intent.items())
            for node_name, node in stored.topology.nodes.items()
            if isinstance(node, Vm)
            for mac, interface in node.interfaces.items()
        }
        self._names = Counter(domain.name for domain in domains.domains)
        self._topologies = {
            node_name: name
            for name, stored in sorted(intent.items())
            for node_name, node in stored.topology.nodes.items()
            if isinstance(node, LinuxBridge)
        }
        own = (
            (name, network) for name, stored in intent.items() for network in libvirt_names(stored.declared)
        )
        self._topologies |= {network_bridge(*names): names[0] for names in own}
        self._refused = [
            (node.domain, Owner(name, entity), why)
            for name, stored in sorted(intent.items())
            for entity, why in stored.refused.items()
            for node in (stored.topology.nodes.get(entity.removeprefix("nodes/")),)
            if isinstance(node, Vm)
        ]

    def _declaration(self, domain: Domain, mac: str) -> _Declared | None:
        """The declaration of a NIC by its domain's UUID, or by its name if that is unique."""
        found = self.declared.get(VifKey(domain.uuid, mac))
        if found is None and self._names[domain.name] == 1:
            found = self.declared.get(VifKey(domain.name, mac))
        return found

    def vm(self, domain: Domain, states: Statuses, addresses: Mapping[VifKey, Addresses]) -> VmView:
        nics = [
            self._nic(domain, interface, states, addresses.get(VifKey(domain.uuid, interface.mac)))
            for interface in domain.interfaces
        ]
        there = {interface.mac for interface in domain.interfaces}
        for key, declared in self.declared.items():
            by_name = key.domain == domain.name and self._names[domain.name] == 1
            if key.mac not in there and (by_name or key.domain == domain.uuid):
                nics.append(_absent(key.mac, declared, states))
        return VmView(
            domain=domain.name,
            uuid=domain.uuid,
            uri=domain.uri,
            state=domain.state,
            problem=domain.problem,
            nics=tuple(nics),
        )

    def undefined(self, states: Statuses) -> Iterator[VmView]:
        """Domains that are declared in topologies, but not defined in libvirt."""
        absent: dict[str, list[NicView]] = {}
        for key, declared in self.declared.items():
            if key.domain not in self.facts.domains:
                absent.setdefault(key.domain, []).append(_absent(key.mac, declared, states))
        for name, nics in absent.items():
            yield VmView(domain=name, nics=tuple(nics))

    def _nic(
        self, domain: Domain, interface: DomainInterface, states: Statuses, said: Addresses | None
    ) -> NicView:
        declared = self._declaration(domain, interface.mac)
        vif = self.facts.vif(VifKey(domain.uuid, interface.mac))
        view = NicView(
            mac=interface.mac,
            type=interface.type,
            model=interface.model,
            source=interface.source,
            portgroup=interface.portgroup,
            mtu=interface.mtu,
            link_up=interface.link_up,
            device=vif.device,
            bridge=self._bridge(vif.device),
            addresses=said.texts if said is not None else (),
            addresses_from=said.source if said is not None else "",
        )
        return self._refusal(view, domain) if declared is None else _declared_nic(view, declared, states)

    def _refusal(self, view: NicView, domain: Domain) -> NicView:
        """With the reason where the NIC names a network that it cannot join."""
        for uuid, owner, why in self._refused:
            if uuid == domain.uuid and view.mac in why:
                said = {"topology": owner.topology, "entity": owner.entity, "reason": why}
                return view.model_copy(update={**said, "status": Status.PENDING})
        return view

    def _bridge(self, device: str) -> str:
        """The bridge that a device is a port of, '' for none."""
        if not device:
            return ""
        marked = self.netlink.owned.taps.get(device)
        owner = None if marked is None else marked.owner
        ports = self.ovs.owned.ports.items()
        ours = next((key.bridge for key, port in ports if key.name == device or port.owner == owner), "")
        theirs = self.ovs.foreign_ports.get(device, "").partition(" ")[0]
        return ours or theirs or self.netlink.taps.get(device, "")

    def networks(self) -> Iterator[LibvirtNetworkView]:
        """libvirt's networks, then other foreign Linux bridges."""
        for network in self.domains.networks:
            yield self._network(network)
        known = {network.bridge for network in self.domains.networks}
        for bridge in sorted(self.netlink.foreign_bridges - known):
            topology = self._topologies.get(bridge, "")
            yield LibvirtNetworkView(name=bridge, bridge=bridge, kind="linux-bridge", topology=topology)

    def _network(self, network: LibvirtNetwork) -> LibvirtNetworkView:
        switched = network.virtualport == "openvswitch"
        return LibvirtNetworkView(
            name=network.name,
            uri=network.uri,
            active=network.active,
            forward=network.forward,
            bridge=network.bridge,
            kind="" if not network.bridge else "openvswitch" if switched else "linux-bridge",
            portgroups=network.portgroups,
            topology="" if switched else self._topologies.get(network.bridge, ""),
            problem=network.problem,
        )


def _declared_nic(view: NicView, declared: _Declared, states: Statuses) -> NicView:
    entity = f"interfaces/{declared.end}"
    status, reason = states.of(Owner(declared.topology, entity))
    said: dict[str, object] = {
        "topology": declared.topology,
        "entity": entity,
        "network": declared.interface.network,
        "status": status,
        "reason": reason,
    }
    if declared.interface.ip:
        said |= {"addresses": declared.interface.ip, "addresses_from": "topology"}
    return view.model_copy(update=said)


def _absent(mac: str, declared: _Declared, states: Statuses) -> NicView:
    return _declared_nic(NicView(mac=mac), declared, states)
