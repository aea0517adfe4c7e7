"""A guest's way into the userspace datapath by a veth pair, where the kernel completes its checksums. Pure.

A guest with a virtio NIC leaves TCP and UDP checksums, and the segmentation of TCP, to the host. Open vSwitch
in userspace reads frames from the TAP by a packet socket, before the kernel has done either. So the TAP is in
a Linux bridge of its own, with one end of a pair that has no transmit offload, and the other end is the port.
That bridge learns no MAC address, since a machine that migrates is heard from both sides.
"""

from __future__ import annotations

from dataclasses import dataclass

from vswitchctl.model.state.domains import Vif
from vswitchctl.model.state.resources import ROOT, LinuxBridgeSpec, Owner, VethEnd, VethSpec
from vswitchctl.model.topology import device_name


@dataclass(frozen=True, slots=True)
class Detour:
    """port: the device that is a port of Open vSwitch. bridge: the name of the Linux bridge."""

    port: str
    bridge: str
    bridge_spec: LinuxBridgeSpec
    pair: VethSpec


def detour(topology: str, end: str, bridge: str, owner: Owner, mtu: int) -> Detour:
    """The devices between the TAP of the NIC `end` and the Open vSwitch bridge. owner: their link."""
    port, inner, between = (
        device_name(topology, end, f"{bridge} {part}") for part in ("port", "inner", "between")
    )
    ends = VethEnd(ROOT, port, mtu), VethEnd(ROOT, inner, mtu, master=between, tx_checksum=False)
    first, second = sorted(ends, key=lambda one: one.name)
    return Detour(port, between, LinuxBridgeSpec(owner, mtu, learning=False), VethSpec(owner, first, second))


def needs_detour(vif: Vif) -> bool:
    """Whether a NIC on the userspace datapath gets one.

    Not one that libvirtd puts back into a Linux bridge with others, which is kept apart there by its group.
    """
    return vif.host_checksum and vif.alone and not vif.ovs_bridge
