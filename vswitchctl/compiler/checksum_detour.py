"""Make the kernel fill in the checksums of a VM's packets for the userspace datapath.

A VM with a virtio NIC leaves checksums and TCP segmentation to the host. If Open vSwitch read directly from
the VM's TAP device, it would get unfinished packets.

The packets therefore take a detour: TAP device -> dedicated Linux bridge -> veth pair -> Open vSwitch.
Transmit offload is off on the sending veth device, which forces the kernel to finish each packet.

MAC learning is off on the Linux bridge, because a migrating VM's MAC address appears on both ports.
"""

from __future__ import annotations

from dataclasses import dataclass

from vswitchctl.model.state.domains import Vif
from vswitchctl.model.state.resources import ROOT, LinuxBridgeSpec, Owner, VethEnd, VethSpec
from vswitchctl.model.topology import device_name


@dataclass(frozen=True, slots=True)
class Detour:
    """The Linux bridge and the veth pair between a VM's TAP device and Open vSwitch.

    `port` names the veth device that is attached to Open vSwitch.
    """

    port: str
    bridge: str
    bridge_spec: LinuxBridgeSpec
    pair: VethSpec


def build_detour(topology: str, end: str, bridge: str, owner: Owner, mtu: int) -> Detour:
    """Return the Linux bridge and the veth pair that connect a VM's TAP device to Open vSwitch.

    `end` is the name of the VM's interface. `owner` is the topology link to which the devices belong.
    """
    port, inner, linux_bridge = (
        device_name(topology, end, f"{bridge} {part}") for part in ("port", "inner", "between")
    )
    ends = VethEnd(ROOT, port, mtu), VethEnd(ROOT, inner, mtu, master=linux_bridge, tx_checksum=False)
    first, second = sorted(ends, key=lambda veth_end: veth_end.name)
    return Detour(
        port, linux_bridge, LinuxBridgeSpec(owner, mtu, learning=False), VethSpec(owner, first, second)
    )


def needs_detour(vif: Vif) -> bool:
    """Check whether a VM's packets must pass through a veth pair to get valid checksums.

    Only the userspace datapath needs this detour.

    Return False if libvirt attached the VM to a shared Linux bridge. libvirtd would undo the detour by moving
    the TAP device back to that bridge, where the device's traffic is blocked.
    """
    return vif.host_checksum and vif.alone and not vif.ovs_bridge
