"""Find out how the host itself uses a network device.

A device is in use if it has addresses, a default route, a master such as a bridge or bond, or upper devices
such as VLANs. The result is never cached, because it is needed just before the device becomes a bridge port.
"""

import errno
import os
import socket
from collections.abc import Collection, Iterable, Iterator
from ipaddress import ip_address
from typing import Final

from pyroute2.netlink import rtnl
from pyroute2.netlink.rtnl.ifinfmsg import ifinfmsg
from pyroute2.netlink.rtnl.rtmsg import rtmsg

from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.message import (
    RT_SCOPE_UNIVERSE,
    RTM_F_FIB_MATCH,
)
from vswitchctl.drivers.netlink.parse import Address, parse_address, parse_link
from vswitchctl.drivers.netlink.pyroute2_calls import (
    decode_reply,
    encode_request,
)
from vswitchctl.errors import ApplyError
from vswitchctl.model.document.device_names import IFNAME_MAX
from vswitchctl.model.state.host_device import DeviceUse

DEFAULT_ROUTE_PROBES: Final = ("240.0.0.1", "3fff::1")
"""To find the host's default routes, the driver asks the kernel for the routes to these addresses.

The addresses are reserved (RFC 1112 section 4 and RFC 9637), so no more specific route should match them.
"""

UPPER_DEVICE_KINDS: Final = frozenset({"vlan", "macvlan", "macvtap", "ipvlan", "ipvtap"})
"""Devices of these kinds are stacked on a parent device, and report the parent's index as IFLA_LINK."""

_NO_DEVICE: Final = 0  # No device has this ifindex.

_VLAN_ID: Final = ("IFLA_LINKINFO", "IFLA_INFO_DATA", "IFLA_VLAN_ID")


def device_uses(channel: Channel, names: Collection[str]) -> dict[str, DeviceUse]:
    """Return the addresses, default route, master and upper devices of each named device.

    Devices that do not exist are omitted. Raises ApplyError.
    """
    indexes = {name: _find_index(channel, name) for name in names}
    # A host can have thousands of links and addresses, so these dumps use vswitchctl's own fast parser.
    links = {}
    vlan_ids = {}
    for body in channel.dump(rtnl.RTM_GETLINK):
        link = parse_link(body)
        links[link.index] = link
        if link.kind == "vlan" and link.peer in indexes.values():
            vlan_ids[link.index] = decode_reply(ifinfmsg, body).get(_VLAN_ID)
    addresses = [parse_address(body) for body in channel.dump(rtnl.RTM_GETADDR)]
    default_devices = default_route_devices(channel)
    uses = {}
    existing = [(index, name) for name, index in indexes.items() if index in links]
    for index, name in sorted(existing):
        link = links[index]
        master = links.get(link.master)
        uppers = [
            upper for upper in links.values() if upper.peer == index and upper.kind in UPPER_DEVICE_KINDS
        ]
        uses[name] = DeviceUse(
            # The real name is reported only if the caller has used an alternative name.
            name="" if name == link.name else link.name,
            addresses=_global_addresses(addresses, index),
            default_route=index in default_devices,
            master="" if master is None else master.name,
            master_kind="" if master is None else master.kind,
            above={upper.name: upper.kind for upper in uppers if upper.peer_nsid is None},
            vlans={upper.name: vlan_ids[upper.index] for upper in uppers if upper.index in vlan_ids},
        )
    return uses


def default_route_devices(channel: Channel) -> set[int]:
    """Return the ifindexes of the devices through which the host's default routes lead."""
    return {index for address in DEFAULT_ROUTE_PROBES for index in _output_devices(channel, address)}


def _find_index(channel: Channel, name: str) -> int:
    """Return the index of the device with this name or alternative name, or else `_NO_DEVICE`."""
    encoded = os.fsencode(name)
    attribute = "IFLA_IFNAME" if len(encoded) <= IFNAME_MAX else "IFLA_ALT_IFNAME"
    try:
        return parse_link(
            channel.ask(encode_request(ifinfmsg, rtnl.RTM_GETLINK, {}, {attribute: encoded}))
        ).index
    except OSError as error:
        if error.errno in (errno.ENODEV, errno.ERANGE, errno.EINVAL):  # No device has this name.
            return _NO_DEVICE
        raise ApplyError(f"the kernel refused to list its network devices: {error.strerror}") from error


def _global_addresses(addresses: Iterable[Address], index: int) -> tuple[str, ...]:
    return tuple(
        address.text for address in addresses if address.index == index and address.scope == RT_SCOPE_UNIVERSE
    )


def _output_devices(channel: Channel, address: str) -> Iterator[int]:
    """Look up the route to an IP address, and yield the ifindex of each outgoing interface."""
    destination = ip_address(address)
    family = socket.AF_INET if destination.version == 4 else socket.AF_INET6
    # With RTM_F_FIB_MATCH, the kernel returns the route with all its next hops instead of choosing one.
    fields = {"family": family, "dst_len": destination.max_prefixlen, "flags": RTM_F_FIB_MATCH}
    request = encode_request(rtmsg, rtnl.RTM_GETROUTE, fields, {"RTA_DST": address})
    try:
        route = decode_reply(rtmsg, channel.ask(request))
    except OSError:
        return
    yield from (hop["oif"] for hop in route.get_attr("RTA_MULTIPATH") or ())
    yield from route.get_attrs("RTA_OIF")
