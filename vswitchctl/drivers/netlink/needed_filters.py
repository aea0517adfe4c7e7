"""Decide which tc ingress filter each device needs to protect the host from tenant traffic.

The decision is based on where a device is attached now, and needs no history. It is therefore correct even
after an upgrade of vswitchctl, or while a device moves between bridges.
"""

from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Final, NamedTuple

from vswitchctl.drivers.netlink.bridge_guard import PLUGGED
from vswitchctl.drivers.netlink.device_usage import UPPER_DEVICE_KINDS
from vswitchctl.drivers.netlink.message import EXIT
from vswitchctl.drivers.netlink.namespace_cache import Contents
from vswitchctl.drivers.netlink.own_addresses import own_addresses_program
from vswitchctl.drivers.netlink.parse import TAP, Link
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.host_protection import (
    ForeignDevices,
    HostFilter,
    IngressFilter,
    OwnAddresses,
    Redirect,
)
from vswitchctl.model.state.resources import Owner

KERNEL_DATAPATH: Final = "openvswitch"
"""The link kind of `ovs-system`. That device represents the kernel datapath of Open vSwitch."""

_UNTAGGED_UPPER_KINDS: Final = UPPER_DEVICE_KINDS - {"vlan"}
_GUEST_BRIDGES: Final = ("virbr", "docker")


class NeededFilter(NamedTuple):
    """Describes which tc ingress filter vswitchctl must install on a device.

    `kind` is the type of filter, or None for no filter. `owner` is the topology object under which the
    filter is reported. Without an owner, the device is left out of the reports.
    """

    link: Link
    owner: Owner | None
    kind: IngressFilter | None


def needed_filters(
    root: Contents,
    foreign: ForeignDevices,
    has_filter: Callable[[int], bool],
    has_default_route: Callable[[int], bool],
    links: Collection[Link],
) -> Iterator[NeededFilter]:
    """Decide which tc ingress filter each of the `links` needs, and yield the decisions.

    `links` must have either all devices with one ownership mark, or none of them.
    `has_filter(ifindex)` must return whether a device already has a `HostFilter` or a `Redirect`.
    """
    detours = dict(_detours(root, links))
    for link in links:
        need: NeededFilter | None
        if link.name in foreign.uplinks and link.marked is None:
            need = _uplink_need(root, link, foreign.uplinks[link.name], has_default_route)
        else:
            need = _need_of(root, link, foreign, detours, has_filter)
        if need is not None:
            yield need


def _need_of(
    root: Contents,
    link: Link,
    foreign: ForeignDevices,
    detours: Mapping[int, Redirect],
    has_filter: Callable[[int], bool],
) -> NeededFilter | None:
    """Decide which filter one device needs. Return None to leave the device as it is."""
    if link.is_host_side:
        return _host_side_need(root, link)
    if link.index in detours:
        return NeededFilter(link, link.marked, detours[link.index])
    if link.kind == TAP:
        return _tap_need(root, link, foreign, has_filter)
    return _other_device_need(root, link, foreign, has_filter)


def _host_side_need(root: Contents, link: Link) -> NeededFilter:
    if link.group == EXIT:
        # The host must route the packets of a router with `through_host`, so flows protect it instead.
        return NeededFilter(link, owner=None, kind=None)
    program = own_addresses_program(root.addresses.get(link.index, ()))
    return NeededFilter(link, link.owner, OwnAddresses(program))


def _other_device_need(
    root: Contents, link: Link, foreign: ForeignDevices, has_filter: Callable[[int], bool]
) -> NeededFilter | None:
    """Decide on a Linux bridge, a veth interface or an unmanaged device. None leaves the device as it is."""
    owner = _bridge_owner(link, foreign) if link.kind == "bridge" else link.owner
    if link.kind == "bridge":
        return None if owner is None else NeededFilter(link, owner, HostFilter.ALL)
    if owner is not None:  # The device is a veth interface of vswitchctl.
        return None if is_host_port(owner) else NeededFilter(link, owner, _veth_filter(root, link))
    # Remove the filter from an unmanaged device that is no longer an uplink, or that the host uses.
    if has_filter(link.index) and (foreign.has_all_uplinks or _is_used_by_host(root, link)):
        return NeededFilter(link, owner=None, kind=None)
    return None


def _detours(root: Contents, links: Collection[Link]) -> Iterator[tuple[int, Redirect]]:
    """Yield the two redirects of each checksum detour, with the ifindex of the device that needs each.

    A detour sends the frames of a TAP device through a veth pair that has checksum offload turned off. See
    `compiler/checksum_detour.py`.
    """
    veth_by_owner = {link.owner: link.index for link in links if link.index in root.unchecksummed}
    if not veth_by_owner:
        return
    for link in links:
        if link.kind == TAP and link.marked in veth_by_owner and not is_kernel_port(root, link):
            yield link.index, Redirect(veth_by_owner[link.marked])
            yield veth_by_owner[link.marked], Redirect(link.index)


def is_host_port(owner: Owner) -> bool:
    """Return whether the veth pair with this owner connects the host's IP stack to a bridge.

    These pairs exist for uplinks with the option `shared_with_host`, and their owner is a topology node. All
    other veth pairs are owned by a link or a network.
    """
    return Section.NODES.has(owner.entity)


def is_kernel_port(root: Contents, link: Link) -> bool:
    """Return whether a device is a port of the Open vSwitch kernel datapath.

    Frames from these ports never reach the host's IP stack, so no tc filter is needed. A filter would even
    drop the frames before Open vSwitch receives them.
    """
    master = root.by_index.get(link.master)
    return master is not None and master.kind == KERNEL_DATAPATH


def _is_used_by_host(root: Contents, link: Link) -> bool:
    """Return whether a device has an IP address, a master, or an upper device such as a macvlan.

    A VLAN device does not count, because the filter of an uplink passes tagged frames.
    """
    return bool(root.global_addresses.get(link.index) or link.master) or any(
        upper.kind in _UNTAGGED_UPPER_KINDS and upper.peer == link.index and upper.peer_nsid is None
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


def _uplink_need(
    root: Contents, link: Link, owner: Owner, has_default_route: Callable[[int], bool]
) -> NeededFilter:
    if _is_used_by_host(root, link) or has_default_route(link.index):
        return NeededFilter(link, owner=None, kind=None)
    return NeededFilter(
        link, owner, HostFilter.UNUSED_UPLINK if _has_address(root) else HostFilter.WAITING_UPLINK
    )


def _has_address(root: Contents) -> bool:
    """Check whether the host has an address, apart from those on the bridges of libvirt and Docker."""
    addressed = (root.by_index.get(index) for index, addresses in root.global_addresses.items() if addresses)
    return any(link and not link.name.startswith(_GUEST_BRIDGES) for link in addressed)


def _tap_need(
    root: Contents, link: Link, foreign: ForeignDevices, has_filter: Callable[[int], bool]
) -> NeededFilter:
    owner = link.marked
    bridge = _linux_bridge_of(root, link)
    if is_kernel_port(root, link):
        return NeededFilter(link, owner, kind=None)
    # vswitchctl puts the TAP devices that it attaches to Open vSwitch in the interface group PLUGGED.
    # Keep the drop filter on a PLUGGED device, even if a libvirtd restart moved it to a Linux bridge.
    if owner is not None and (bridge is None or link.group == PLUGGED):
        return NeededFilter(link, owner, HostFilter.ALL)
    bridge_owner = None if bridge is None else _bridge_owner(bridge, foreign)
    if bridge_owner is not None:
        # An unmarked device gets no filter until libvirt has set it up, or its VM could fail to start.
        is_ready = owner is not None or link.name in foreign.taps or has_filter(link.index)
        if is_ready:
            return NeededFilter(link, owner or bridge_owner, HostFilter.LINK_LOCAL)
    return NeededFilter(link, owner=None, kind=None)
