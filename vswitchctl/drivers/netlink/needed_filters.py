"""Decide which tc ingress filter each device needs to keep tenants out of the host's IP stack.

The decision depends only on where a device is currently attached. It therefore also works for devices from an
earlier vswitchctl release, and for devices that are moving between bridges.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final, NamedTuple

from vswitchctl.drivers.netlink.bridge_guard import PLUGGED
from vswitchctl.drivers.netlink.device_usage import UPPER_DEVICE_KINDS
from vswitchctl.drivers.netlink.host import Contents
from vswitchctl.drivers.netlink.parse import TAP, Link
from vswitchctl.model.state.host_protection import ForeignDevices, HostFilter
from vswitchctl.model.state.resources import Owner

KERNEL_DATAPATH: Final = "openvswitch"
"""The link kind of `ovs-system`. That device represents the kernel datapath of Open vSwitch."""


class NeededFilter(NamedTuple):
    """A device and the tc ingress filter that vswitchctl must install on it.

    `kind` is None if the device must not have a filter from vswitchctl.
    """

    link: Link
    owner: Owner | None
    kind: HostFilter | None


def needed_filters(
    root: Contents, foreign: ForeignDevices, has_filter: Callable[[int], bool]
) -> Iterator[NeededFilter]:
    """Yield the devices of the root namespace together with the tc ingress filters that they need.

    Devices that vswitchctl never filters are skipped. The callback `has_filter` returns whether the device
    with a given ifindex currently has vswitchctl's filter.
    """
    for link in root.by_index.values():
        owner = _bridge_owner(link, foreign) if link.kind == "bridge" else link.owner
        if link.name in foreign.uplinks and link.marked is None:
            is_idle = not _is_used_by_host(root, link)
            yield (
                NeededFilter(link, foreign.uplinks[link.name], HostFilter.ALL)
                if is_idle
                else NeededFilter(link, None, None)
            )
        elif link.kind == TAP:
            yield _tap_need(root, link, foreign, has_filter)
        elif link.kind == "bridge":
            if owner is not None:
                yield NeededFilter(link, owner, HostFilter.ALL)
        elif owner is not None:
            if not is_host_port(owner):
                yield NeededFilter(link, owner, _veth_filter(root, link))
        elif has_filter(link.index) and (foreign.has_all_uplinks or _is_used_by_host(root, link)):
            yield NeededFilter(link, None, None)


def is_host_port(owner: Owner) -> bool:
    """Return whether a veth pair connects the host's own IP stack to a bridge.

    The uplink option `shared_with_host` creates these pairs. They are the only veth pairs whose ownership tag
    names a topology node instead of a link or network.
    """
    return owner.entity.startswith("nodes/")


def is_kernel_port(root: Contents, link: Link) -> bool:
    """Return whether a device is a port of the Open vSwitch kernel datapath.

    Frames from these ports never reach the host's IP stack, so no tc filter is needed. A filter would even
    drop the frames before Open vSwitch receives them.
    """
    master = root.by_index.get(link.master)
    return master is not None and master.kind == KERNEL_DATAPATH


def _is_used_by_host(root: Contents, link: Link) -> bool:
    """Return whether a device has an IP address, a master, or an upper device such as a VLAN."""
    return bool(root.everyones.get(link.index) or link.master) or any(
        upper.kind in UPPER_DEVICE_KINDS and upper.peer == link.index and upper.peer_nsid is None
        for upper in root.by_index.values()
    )


def _bridge_owner(bridge: Link, foreign: ForeignDevices) -> Owner | None:
    return bridge.owner or foreign.bridges.get(bridge.name)


def _linux_bridge_of(root: Contents, link: Link) -> Link | None:
    master = root.by_index.get(link.master)
    return master if master is not None and master.kind == "bridge" else None


def _veth_filter(root: Contents, link: Link) -> HostFilter | None:
    if is_kernel_port(root, link):
        return None
    return HostFilter.ALL if _linux_bridge_of(root, link) is None else HostFilter.LINK_LOCAL


def _tap_need(
    root: Contents, link: Link, foreign: ForeignDevices, has_filter: Callable[[int], bool]
) -> NeededFilter:
    owner, bridge = link.marked, _linux_bridge_of(root, link)
    if is_kernel_port(root, link):
        return NeededFilter(link, owner, None)
    # When libvirtd starts, it may move a TAP device from Open vSwitch to a Linux bridge.
    # The interface group PLUGGED identifies the TAP devices that should be attached to Open vSwitch.
    if owner is not None and (bridge is None or link.group == PLUGGED):
        return NeededFilter(link, owner, HostFilter.ALL)
    bridge_owner = None if bridge is None else _bridge_owner(bridge, foreign)
    if bridge_owner is not None and (
        owner is not None or link.name in foreign.taps or has_filter(link.index)
    ):
        return NeededFilter(link, owner or bridge_owner, HostFilter.LINK_LOCAL)
    return NeededFilter(link, None, None)
