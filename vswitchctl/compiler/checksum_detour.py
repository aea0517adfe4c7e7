"""Connect a VM to the userspace datapath through a veth pair, so that the kernel completes checksums.

A VM with a virtio NIC leaves TCP and UDP checksums and TCP segmentation to the host. The userspace datapath
reads frames from the TAP device with a packet socket, before the kernel has done this work.

The TAP device is therefore attached to a dedicated Linux bridge, together with one end of a veth pair. That
end has no transmit offload. The other end is the Open vSwitch port. The Linux bridge does not learn MAC
addresses, because the frames of a migrating VM arrive on both of its ports.
"""

from __future__ import annotations

from dataclasses import dataclass

from vswitchctl.model.state.domains import Vif
from vswitchctl.model.state.resources import ROOT, LinuxBridgeSpec, Owner, VethEnd, VethSpec
from vswitchctl.model.topology import device_name


@dataclass(frozen=True, slots=True)
class Detour:
    """The Linux bridge and the veth pair between a VM's TAP device and Open vSwitch.

    `port` is the veth device that becomes the Open vSwitch port. `bridge` is the name of the Linux bridge.
    """

    port: str
    bridge: str
    bridge_spec: LinuxBridgeSpec
    pair: VethSpec


def build_detour(topology: str, end: str, bridge: str, owner: Owner, mtu: int) -> Detour:
    """Return the devices that connect the TAP device of the NIC `end` to an Open vSwitch bridge.

    `owner` is the topology link to which the devices belong.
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

    A NIC gets no veth pair if libvirtd would put its TAP device back into a Linux bridge with other VMs. In
    such a bridge, the TAP device is isolated by its group.
    """
    return vif.host_checksum and vif.alone and not vif.ovs_bridge
