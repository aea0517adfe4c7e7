"""Uplinks that would cut the host off from a device that it uses itself. Pure.

A port of the kernel's datapath passes all that it receives to its bridge, so the host's IP address on that
device stops answering (openvswitch/ovs, Documentation/faq/issues.rst), and with it the SSH session in which
`apply` may be typed. The userspace datapath takes copies.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Final, NamedTuple

from vswitchctl.model.state.host_device import DeviceUse, host_port
from vswitchctl.model.state.resources import ObservedOvs
from vswitchctl.model.topology import Uplink

MANUAL: Final = "docs/how-to/connect-the-host.md in the manual"

HANDLED = ("macvlan", "macvtap", "ipvlan", "ipvtap")
"""Devices that receive by the rx_handler of the one below, of which there is one (linux/netdevice.h)."""


class KernelUplink(NamedTuple):
    """A device of an uplink on a bridge of the kernel's datapath. name: of its node."""

    name: str
    uplink: Uplink
    bridge: str
    device: str


class Hindrance(NamedTuple):
    """Why a device cannot become a port. remedy: what to do."""

    what: str
    remedy: str


def coming(devices: Iterable[str], ovs: ObservedOvs) -> frozenset[str]:
    """Those of the devices that are not ports of the kernel's datapath yet: what is one loses nothing."""
    devices = frozenset(devices)
    if not devices:
        return devices
    bridges = {name for name, spec in ovs.owned.bridges.items() if spec.datapath_type == "system"}
    ports = (item for item in ovs.owned.ports.items() if item[0].bridge in bridges)
    return devices.difference(*(spec.devices(key.name) for key, spec in ports))


def hindrance(port: KernelUplink, use: DeviceUse) -> Hindrance | None:
    """Why the device cannot become a port, by the host's own use of it; None where it can."""
    device = port.device
    if use.name:
        return Hindrance(
            f"'{device}' is an alternative name of interface '{use.name}'", f"write 'interface: {use.name}'"
        )
    if use.awaited is not None:
        return Hindrance(
            (
                f"the daemon is waiting for the host to configure interface '{device}', which had "
                f"{' and '.join(use.awaited.configuration)} before the daemon started"
            ),
            f"if the host no longer needs that configuration, delete the file {use.awaited.record}",
        )
    if use.master:
        return _of_member(device, use)
    handled = [f"{name} ({kind})" for name, kind in use.above.items() if kind in HANDLED]
    if handled:
        return Hindrance(
            (
                f"interface '{device}' cannot become a bridge port, because it already passes its received "
                f"frames to these devices: {', '.join(handled)}"
            ),
            (
                "use another interface. Alternatively, delete the macvlan, macvtap, ipvlan or ipvtap "
                "devices and link their VMs or containers to the bridge"
            ),
        )
    if (use.addresses or use.default_route) and not port.uplink.shared_with_host:
        own = [f"the IP address {', '.join(use.addresses)}"] if use.addresses else []
        own += ["the default route"] if use.default_route else []
        return Hindrance(
            (
                f"this host uses interface '{device}' for its own traffic (the interface has "
                f"{' and '.join(own)}). Adding the interface to bridge '{port.bridge}' would stop that "
                "traffic. Connections to this host, such as SSH, would be lost"
            ),
            (
                "choose an interface without an IP address, or write 'shared_with_host: true' to let "
                f"the host keep using this interface. For details, see {MANUAL}"
            ),
        )
    return _of_vlans(port, use)


def abandoned(port: KernelUplink, moved: Collection[str]) -> Hindrance | None:
    """Why an uplink has to stay shared with the host. moved: devices that it uses a port of ours for."""
    device = port.device
    if device not in moved or port.uplink.shared_with_host:
        return None
    return Hindrance(
        (
            f"this host uses interface '{device}' through port '{host_port(device)}' of bridge "
            f"'{port.bridge}'. If that port were deleted, connections to this host, such as SSH, would be "
            "lost"
        ),
        (
            "keep 'shared_with_host: true', or first move the host's addresses to another interface (see "
            f"{MANUAL})"
        ),
    )


def _of_member(device: str, use: DeviceUse) -> Hindrance:
    found = (
        f"interface '{device}' cannot become a bridge port, because it is a member of the {use.master_kind} "
        f"device '{use.master}'"
    )
    if use.master_kind in ("bond", "team"):
        return Hindrance(found, f"write 'interface: {use.master}'")
    if use.master_kind == "bridge":
        remedy = (
            "use the Linux bridge in the topology, and not its member interface. To do so, declare the "
            f"node '{use.master}: {{kind: linux-bridge, external: true, network: ...}}'. Alternatively, "
            f"detach the interface with: ip link set {device} nomaster"
        )
        return Hindrance(found, remedy)
    return Hindrance(
        found,
        (
            "use another interface, or detach this interface from its master device with: ip link set "
            f"{device} nomaster"
        ),
    )


def _of_vlans(port: KernelUplink, use: DeviceUse) -> Hindrance | None:
    """The kernel gives frames to a VLAN device before any other receiver: net/core/dev.c."""
    taken = {vlan: name for name, vlan in use.vlans.items()}
    for network, tag in port.uplink.trunk.items():
        if tag in taken:
            return Hindrance(
                (
                    f"the host's VLAN device '{taken[tag]}' receives all frames with VLAN tag {tag}, so "
                    f"network '{network}' would receive none of them"
                ),
                f"use another VLAN tag, or delete the VLAN device with: ip link del {taken[tag]}",
            )
    return None
