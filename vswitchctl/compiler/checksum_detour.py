"""Connect a VM to the userspace datapath through a veth pair, which completes checksums.

A VM with a virtio NIC leaves TCP and UDP checksums and TCP segmentation to the host. The userspace datapath
would read frames from the TAP device with a packet socket, before the kernel has done this work.

The frames therefore take a detour: TAP device -> dedicated Linux bridge -> veth pair -> Open vSwitch.
Transmit offload is disabled on the veth device in the Linux bridge. The Linux bridge does not learn MAC
addresses, because the frames of a migrating VM arrive on both bridge ports.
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
    """Check whether a NIC on the userspace datapath needs a veth pair to complete its checksums.

    A NIC gets no veth pair if libvirt attached it to a Linux bridge that several VMs share. libvirtd would
    move the TAP device back into that bridge, where the device's interface group keeps it isolated.
    """
    return vif.host_checksum and vif.alone and not vif.ovs_bridge
