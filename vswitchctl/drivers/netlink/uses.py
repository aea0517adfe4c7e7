"""How the host itself uses a device: addresses, default route, master (bridge, bond), devices on top of it.

Those are VLAN or macvlan devices. Read when a device is about to become a port, so never cached.
"""

from __future__ import annotations

import sys
from collections.abc import Collection, Iterable, Iterator
from struct import unpack_from
from typing import Final

from pyroute2.netlink import rtnl

from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.message import (
    ATTRIBUTE,
    IFLA,
    IFLA_INFO_DATA,
    IFLA_INFO_KIND,
    LINK,
    ROUTE,
    RT_SCOPE_UNIVERSE,
    RTA,
    get_route,
)
from vswitchctl.drivers.netlink.parse import Address, attributes, parse_address, parse_link
from vswitchctl.model.state.host_device import DeviceUse

IFLA_VLAN_ID: Final = 1
"""linux/if_link.h."""

IFLA_PROP_LIST: Final = 52
"""linux/if_link.h: a list of IFLA_ALT_IFNAME, since Linux 5.5."""

ANYWHERE: Final = ("240.0.0.1", "3fff::1")
"""Addresses that no route but the default one leads to: RFC 1112 section 4 (class E), RFC 9637."""

ON_TOP: Final = frozenset({"vlan", "macvlan", "macvtap", "ipvlan", "ipvtap"})
"""Kinds of devices on top of another one; they report its index as IFLA_LINK."""

RTNH: Final = 8
"""sizeof(struct rtnexthop); its last four bytes are an ifindex: linux/rtnetlink.h."""


def device_uses(channel: Channel, names: Collection[str]) -> dict[str, DeviceUse]:
    """Name -> use, of those devices that exist. Raises ApplyError."""
    bodies = channel.dump(rtnl.RTM_GETLINK)
    links = {link.index: link for link in map(parse_link, bodies)}
    vlans = {parse_link(body).index: vlan for body in bodies if (vlan := _vlan(body)) is not None}
    addresses = [parse_address(body) for body in channel.dump(rtnl.RTM_GETADDR)]
    default = {index for address in ANYWHERE for index in _way_to(channel, address)}
    uses = {}
    for link, name in ((links[parse_link(body).index], name) for body in bodies for name in _names(body)):
        if name in names:
            master = links.get(link.master)
            above = [
                candidate
                for candidate in links.values()
                if candidate.peer == link.index and candidate.kind in ON_TOP
            ]
            uses[name] = DeviceUse(
                name="" if name == link.name else link.name,
                addresses=_global(addresses, link.index),
                default_route=link.index in default,
                master="" if master is None else master.name,
                master_kind="" if master is None else master.kind,
                above={candidate.name: candidate.kind for candidate in above if candidate.peer_nsid is None},
                vlans={
                    candidate.name: vlans[candidate.index] for candidate in above if candidate.index in vlans
                },
            )
    return uses


def _names(body: bytes) -> Iterator[str]:
    """The name of a device, and its alternative ones."""
    yield parse_link(body).name
    listed = attributes(body, LINK.size).get(IFLA_PROP_LIST, b"")
    at = 0
    while at + 4 <= len(listed):
        length, _ = ATTRIBUTE.unpack_from(listed, at)
        yield listed[at + 4 : at + length].rstrip(b"\0").decode()
        at += max(4, length + 3 & ~3)


def _global(addresses: Iterable[Address], index: int) -> tuple[str, ...]:
    return tuple(
        address.text for address in addresses if address.index == index and address.scope == RT_SCOPE_UNIVERSE
    )


def _vlan(body: bytes) -> int | None:
    info = attributes(attributes(body, LINK.size).get(IFLA["IFLA_LINKINFO"], b""), 0)
    if info.get(IFLA_INFO_KIND, b"").rstrip(b"\0") != b"vlan":
        return None
    return int.from_bytes(attributes(info.get(IFLA_INFO_DATA, b""), 0).get(IFLA_VLAN_ID, b""), sys.byteorder)


def _way_to(channel: Channel, address: str) -> Iterator[int]:
    """The output devices of the route to an address; none where there is no route."""
    try:
        route = attributes(channel.ask(get_route(address)), ROUTE.size)
    except OSError:
        return
    hops = route.get(RTA["RTA_MULTIPATH"], b"")
    offset = 0
    while offset + RTNH <= len(hops):
        length, index = unpack_from("=H2xi", hops, offset)
        yield index
        offset += max(RTNH, length + 3 & ~3)
    if RTA["RTA_OIF"] in route:
        yield int.from_bytes(route[RTA["RTA_OIF"]], sys.byteorder)
