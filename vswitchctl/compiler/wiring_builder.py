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
"""This template builds the endpoint name of the host itself, for an uplink that the host shares.

The name cannot collide with the name of a node.
"""

VLAN_HEADER = 4
"""An IEEE 802.1Q tag adds this many bytes, so links between bridges need a correspondingly larger MTU."""


class VlanPorts(NamedTuple):
    """The ports that pass the frames of one VLAN between a VM's NIC and its VLAN interface.

    `device` is the port of the NIC, which carries tagged frames. The VLAN interface is represented by a patch
    port. `far` is the peer of that patch port, on the same bridge.
    """

    device: PortKey
    far: PortKey
    vid: int


@dataclass(frozen=True, slots=True)
class Wiring:
    """The devices and ports that one topology needs on this host.

    - `netlink` and `ovs` contain the resources of the kernel and of Open vSwitch.
    - `ports` maps a bridge and a connected endpoint or switch to the port between them.
    - `remarks` contains status reports, for example for NICs that have no port or bypass the switch.
    - `vlans` maps a bridge and a VLAN interface to the ports that carry the tagged frames.
    - `ends` describes what the tunnels require from the host, or is None if they require nothing.
    - `refused` maps each uplink or NIC that gets no port to what the host or the VM would have lost.
    - `uplinks` lists the uplinks on the kernel datapath, including refused uplinks.
    - `bonds` maps a bridge and a bonded uplink to the bond port, which is on a separate bridge.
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
    """Return the datapath type of a bridge, which is 'system' or 'netdev'.

    The setting 'auto' selects the kernel datapath ('system') if the kernel module is usable.
    """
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
        """Create an empty builder. `coming` names the NICs of VMs that may migrate to this host."""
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
        # The userspace datapath treats a partial checksum as invalid, wherever the frame entered the host.
        # Checksum offload is therefore enabled only if all bridges use the kernel datapath.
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
        """Record why the device of an uplink or a NIC is not attached to its bridge.

        `plan` also rejects such a device, but checks only the host on which it runs.
        """
        self.refused[Owner(self.topology.name, entity)] = why
        self.remarks[link] = Remark("pending", why)

    def link_mtu(self, end: str, other: str) -> int:
        """Return the MTU for both ends of a link.

        A link to an interface uses the interface's MTU. A link to a Linux bridge uses the MTU of that
        bridge's network. Any other link is a trunk, which needs room for a VLAN tag.
        """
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
        """Return the name of the device that connects the node `end` to its peer `other`."""
        return device_name(self.topology.name, other, end)
