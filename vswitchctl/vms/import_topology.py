"""Import running virtual machines and Linux bridges as a topology; its plan has no changes. Pure.

Foreign Linux bridges become external nodes, and NICs are linked to the bridge that they are in. A NIC on a
foreign Open vSwitch bridge is declared without a link: a link to an owned bridge would adopt it.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection
from dataclasses import dataclass, field
from typing import Any

from vswitchctl.compiler.vm_nic_facts import PLUGGABLE
from vswitchctl.model.state.domains import Domain, DomainInterface, ObservedDomains, VifKey
from vswitchctl.model.state.members import NAME_MAX, is_ours, node_name
from vswitchctl.model.state.resources import ObservedNetlink, ObservedOvs
from vswitchctl.model.topology import Topology
from vswitchctl.vms.import_lans import lan_node

LOOSE, BYPASSING = "unplugged", "bypass"
"""Networks for NICs without one: those that can be linked, and those that bypass the switch."""


def discover(
    domains: ObservedDomains,
    netlink: ObservedNetlink,
    ovs: ObservedOvs,
    taken: Collection[VifKey],
    *,
    name: str,
    tenant: str,
) -> Topology:
    """taken: NICs that topologies declare already, which are left out. tenant: the owner of everything."""
    draft = _Draft(tenant, domains, netlink, ovs)
    names = Counter(domain.name for domain in domains.domains)
    own = {network.bridge for network in domains.networks if is_ours(network.uuid)}
    for bridge in sorted(netlink.foreign_bridges - own):
        draft.linux_bridge(bridge)
    for domain in domains.domains:
        key = domain.name if names[domain.name] == 1 and _is_plain(domain.name) else domain.uuid
        known = {domain.name, domain.uuid}
        left = [nic for nic in domain.interfaces if not any(VifKey(one, nic.mac) in taken for one in known)]
        if left or not domain.interfaces:
            draft.vm(domain, key, left)
    draft.physical_lans()
    return Topology.model_validate(
        {
            "name": name,
            "tenants": {tenant: {}},
            "networks": draft.networks,
            "nodes": draft.nodes,
            "links": draft.links,
        }
    )


def _is_plain(name: str) -> bool:
    """Whether it is valid as `domain` in a topology: see model.topology.DomainName."""
    return name.isprintable() and name == name.strip() and "/" not in name


@dataclass
class _Draft:
    """Builder of a topology document."""

    tenant: str
    domains: ObservedDomains
    netlink: ObservedNetlink
    ovs: ObservedOvs
    networks: dict[str, Any] = field(default_factory=dict)
    nodes: dict[str, Any] = field(default_factory=dict)
    links: list[Any] = field(default_factory=list)
    network_of: dict[str, str] = field(default_factory=dict)
    macs: set[tuple[str, str]] = field(default_factory=set)
    vlans: dict[str, dict[str, int]] = field(default_factory=dict)
    """Open vSwitch bridge -> networks of its NICs with a VLAN tag."""

    def linux_bridge(self, bridge: str) -> None:
        """Add a bridge as a node with a network, unless its name is invalid in a topology."""
        if node_name(bridge) != bridge:
            return
        of_libvirt = next((one for one in self.domains.networks if one.bridge == bridge), None)
        network = self._network(of_libvirt.name if of_libvirt is not None else bridge)
        if of_libvirt is not None and of_libvirt.subnets:
            self.networks[network]["subnets"] = list(of_libvirt.subnets)
        self.network_of[bridge] = network
        self.nodes[bridge] = {"kind": "linux-bridge", "network": network, "external": True}

    def _network(self, wanted: str) -> str:
        name = _unused(node_name(wanted), self.networks)
        self.networks[name] = {"tenant": self.tenant}
        return name

    def _shared(self, name: str) -> str:
        """A network that several NICs share, created for the first."""
        if name not in self.network_of:
            self.network_of[name] = self._network(name)
        return self.network_of[name]

    def vm(self, domain: Domain, key: str, nics: list[DomainInterface]) -> None:
        name = _unused(node_name(domain.name), self.nodes)
        interfaces: dict[str, Any] = {}
        remarks = [domain.problem] if domain.problem else []
        for nic in nics:
            network, bridge, said = self._place(nic)
            if int(nic.mac[:2], 16) & 1 or nic.mac in interfaces or (network, nic.mac) in self.macs:
                remarks.append(
                    f"NIC {nic.mac} was not imported, because its MAC address is a multicast address or "
                    "a duplicate"
                )
                continue
            self.macs.add((network, nic.mac))
            interfaces[nic.mac] = {"network": network, **said}
            if bridge:
                self.links.append({"ends": [f"{name}:{nic.mac}", bridge]})
        self.nodes[name] = {
            "kind": "vm",
            "tenant": self.tenant,
            "domain": key,
            "interfaces": interfaces,
            "description": "; ".join(remarks),
        }

    def _place(self, nic: DomainInterface) -> tuple[str, str, dict[str, Any]]:
        """(network, Linux bridge to link it to or '', further keys of its interface)."""
        if nic.type not in PLUGGABLE:
            said = {"bypass": True, "description": f"a NIC of type '{nic.type}' bypasses the switch"}
            return self._shared(BYPASSING), "", said
        switched, _, settings = self.ovs.foreign_ports.get(nic.device or "", "").partition(" ")
        # The current bridge counts; the XML only for a NIC without a device.
        bridge = self.netlink.taps[nic.device] if nic.device in self.netlink.taps else self._declared(nic)
        if not switched and bridge in self.nodes:
            return self.network_of[bridge], bridge, {}
        where = switched or bridge
        if where:
            text = (
                f"this NIC is currently attached to bridge '{where}'. To let vswitchctl manage the NIC, add "
                "a link from the NIC to a bridge of this topology"
            )
            tag = re.search(r"\btag=(\d+)", settings)
            network = self._shared(f"{where}-{tag[1]}" if tag else where)
            if tag:
                self.vlans.setdefault(where, {})[network] = int(tag[1])
            return network, "", {"description": text}
        return self._shared(LOOSE), "", {}

    def physical_lans(self) -> None:
        """Add what is behind the one port of an Open vSwitch bridge that is a device with all VLANs."""
        for bridge, trunk in self.vlans.items():
            uplinks = [
                port
                for port, where in self.ovs.foreign_ports.items()
                if where.partition(" ")[0] == bridge != port
                and "tag=" not in where
                and port in self.netlink.devices
                and port not in self.netlink.taps
            ]
            if len(uplinks) == 1:
                self.nodes[_unused(f"lan-{uplinks[0]}", self.nodes)] = lan_node(uplinks[0], trunk, [bridge])

    def _declared(self, nic: DomainInterface) -> str:
        """The bridge in the XML, named directly or by the network."""
        networks = (one.bridge for one in self.domains.networks if one.name == nic.source)
        by_network = next(networks, "") if nic.type == "network" else ""
        return nic.bridge or by_network


def _unused(name: str, taken: Collection[str]) -> str:
    if name not in taken:
        return name
    number = 2
    while f"{name[: NAME_MAX - 6]}-{number}" in taken:
        number += 1
    return f"{name[: NAME_MAX - 6]}-{number}"
