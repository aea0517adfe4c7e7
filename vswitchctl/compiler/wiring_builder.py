"""The devices and ports of one topology, and the builder that collects them."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from vswitchctl.compiler.checksum_detour import Detour
from vswitchctl.compiler.used_uplinks import KernelUplink
from vswitchctl.model.document.device_names import device_name
from vswitchctl.model.document.vlan_interfaces import carrier_of
from vswitchctl.model.state.resources import (
    Facts,
    NetlinkState,
    OvsPortSpec,
    OvsState,
    Owner,
    PortKey,
    Remark,
    TunnelEnds,
)
from vswitchctl.model.topology import Bridge, Link, LinuxBridge, Topology, Uplink

HOST_END = "{} host"
"""What the port leads to that the host uses in place of an uplink: a name that no node has."""

VLAN_HEADER = 4
"""IEEE 802.1Q: octets a tag adds, so links between bridges carry the network's MTU and its tag."""


class VlanPorts(NamedTuple):
    """Ports that hand frames of one tag over between a device and a VLAN interface, which has a patch port.

    device: the port with tagged frames. far: the other end of the patch, on the same bridge.
    """

    device: PortKey
    far: PortKey
    vid: int


@dataclass(frozen=True, slots=True)
class Wiring:
    """netlink and ovs: the resources. ports: (bridge, the end or switch a port leads to) -> port key.

    vlans: (bridge, VLAN interface) -> how its frames come and go, tagged.
    remarks: of virtual machines with NICs that have no port now, or bypass the switch.
    ends: what tunnels need of the host, None where there are none, or nothing is needed.
    refused: uplinks and NICs -> what the host or guest would lose if they became ports, so they do not.
    uplinks: those on bridges of the kernel's datapath, refused ones too.
    bonds: (bridge, uplink) -> the port with its devices, where they are a bond; on a bridge of its own.
    """

    netlink: NetlinkState
    ovs: OvsState
    ports: Mapping[tuple[str, str], PortKey]
    remarks: Mapping[Owner, Remark]
    vlans: Mapping[tuple[str, str], VlanPorts] = field(default_factory=dict)
    ends: TunnelEnds | None = None
    refused: Mapping[Owner, str] = field(default_factory=dict)
    uplinks: tuple[KernelUplink, ...] = ()
    bonds: Mapping[tuple[str, str], PortKey] = field(default_factory=dict)


def datapath_type(bridge: Bridge, facts: Facts) -> str:
    """Datapath type of a bridge, 'system' or 'netdev'; 'auto' is the kernel's where its module is usable."""
    if bridge.datapath != "auto":
        return bridge.datapath
    return "system" if facts.system_datapath else "netdev"


class UplinkAttachment(NamedTuple):
    """An uplink that needs a port on `bridge`. `devices` omits the devices that the host itself uses."""

    name: str
    node: Uplink
    bridge: str
    datapath: str
    devices: tuple[str, ...]
    link: Owner


class WiringBuilder:
    """Collects the fields of a `Wiring`. `topology` contains only the nodes that concern this host."""

    def __init__(
        self, topology: Topology, facts: Facts, mtus: Mapping[str, int], coming: frozenset[str]
    ) -> None:
        """coming: NICs of VMs that are on other hosts, and may migrate here."""
        self.topology = topology
        self.facts = facts
        self.mtus = mtus
        self.coming = coming
        self.netlink = NetlinkState()
        self.ovs = OvsState()
        self.ports: dict[tuple[str, str], PortKey] = {}
        self.remarks: dict[Owner, Remark] = {}
        self.refused: dict[Owner, str] = {}
        self.uplinks: list[KernelUplink] = []
        self.bonds: dict[tuple[str, str], PortKey] = {}
        self.ends: TunnelEnds | None = None
        self.tap_links: list[tuple[Link, Owner]] = []
        self.detours: list[Detour] = []
        self.vlan_links: list[tuple[Link, Owner]] = []
        self.vlans: dict[tuple[str, str], VlanPorts] = {}
        self.tagged = defaultdict[str, list[str]](list)
        for end in (end for link in topology.links if link.kind == "vlan" for end in link.ends):
            if topology.interface(end) is not None:
                self.tagged[carrier_of(end)].append(end)
        # A userspace datapath treats a partial checksum as a wrong one, wherever the frame entered.
        self.tx_checksum = all(
            datapath_type(node, facts) == "system" for node in topology.nodes.values() if type(node) is Bridge
        )
        self.trunk_mtu = VLAN_HEADER + max(mtus.values(), default=1500)
        self.has_gateways = any(network.gateway for network in topology.networks.values())

    def add_port(self, bridge: str, towards: str, name: str, spec: OvsPortSpec) -> None:
        key = PortKey(bridge, name)
        self.ovs.ports[key] = spec
        self.ports[bridge, towards] = key

    def refuse(self, entity: str, link: Owner, why: str) -> None:
        """Leave the device of an uplink or NIC as it is: `plan` refuses it, but runs on one host alone."""
        self.refused[Owner(self.topology.name, entity)] = why
        self.remarks[link] = Remark("pending", why)

    def link_mtu(self, end: str, other: str) -> int:
        """MTU of both ends: the endpoint's, the Linux bridge's network's, or a tagged trunk's."""
        for name in (end, other):
            interface = self.topology.interface(name)
            if interface is not None:
                return interface.mtu or self.mtus[interface.network]
        for name in (end, other):
            node = self.topology.nodes[name]
            if isinstance(node, LinuxBridge):
                return self.mtus[node.network]
        return self.trunk_mtu

    def device_name(self, end: str, other: str) -> str:
        """The name of the device at `end`, derived from what it leads to."""
        return device_name(self.topology.name, other, end)
