"""Decide which netlink events about devices, addresses and routes invalidate the driver's cache."""

import socket
import struct
import time
from collections.abc import Iterator

from pyroute2.netlink import rtnl

from vswitchctl.drivers.netlink.message import IFLA, LINK, LO_INDEX, RT_SCOPE_UNIVERSE
from vswitchctl.drivers.netlink.namespace_cache import Contents
from vswitchctl.drivers.netlink.parse import (
    TAP,
    Address,
    Link,
    attributes,
    is_foreign_route,
    parse_address,
    parse_link,
    parse_link_header,
)
from vswitchctl.model.state.counters import FinalCount, PortCounts
from vswitchctl.model.state.resources import ROUTE_PROTOCOL


def is_relevant_event(contents: Contents | None, kind: int, body: bytes) -> bool:
    """Return whether the driver must react to a netlink event about a device, address or route.

    The driver ignores most events about unmanaged devices.
    """
    if contents is None:
        return True
    if kind in (rtnl.RTM_NEWLINK, rtnl.RTM_DELLINK):
        return _is_relevant_link_event(contents, kind, body)
    if kind in (rtnl.RTM_NEWADDR, rtnl.RTM_DELADDR):
        return _is_relevant_address_event(contents, kind, body)
    return kind in (rtnl.RTM_NEWROUTE, rtnl.RTM_DELROUTE) and not is_foreign_route(body)


def parse_final_counts(body: bytes) -> Iterator[FinalCount]:
    """Yield the packets and bytes of a deleted device (struct rtnl_link_stats64), if the event has them.

    A veth device reports zero, because what it has received is kept by its peer, which is already detached
    (veth_get_stats64 and veth_dellink in drivers/net/veth.c).
    """
    stats = attributes(body, LINK.size).get(IFLA["IFLA_STATS64"])
    if stats:
        link = parse_link(body)
        values = () if link.kind == "veth" else struct.unpack_from("=4Q", stats)
        yield FinalCount(link.name, PortCounts(*values), time.monotonic())


def _is_relevant_link_event(contents: Contents, kind: int, body: bytes) -> bool:
    family, index = parse_link_header(body)
    before = contents.by_index.get(index)
    if before is not None and _is_always_watched(before):
        return True
    if family != socket.AF_UNSPEC:  # AF_BRIDGE events describe a bridge port, and not the device itself.
        return False
    if kind == rtnl.RTM_DELLINK:
        return before is not None
    if before is None:  # The device is new.
        return True
    return _watched_attributes(before, contents) != _watched_attributes(parse_link(body), contents)


def _is_always_watched(link: Link) -> bool:
    """Return whether this is the loopback device, or a veth interface, bridge or TUN device of vswitchctl."""
    is_our_tun = link.tun is not None and link.marked is not None
    return link.owner is not None or link.index == LO_INDEX or is_our_tun


def _watched_attributes(link: Link, contents: Contents) -> tuple[object, ...]:
    """Return the attributes of an unmanaged device that the driver monitors for changes.

    The MAC address and the MTU matter only on devices that carry tunnel traffic. A device is assumed to carry
    tunnels if it is promiscuous or has an IP address from vswitchctl.
    """
    if link.kind == TAP:
        return link.name, link.alias, link.promiscuous, link.master, link.up
    watched = (link.name, link.alias, link.promiscuous)
    carries_tunnels = link.promiscuous or link.index in contents.added_addresses
    if carries_tunnels:
        return watched + _link_settings(link)
    return watched


def _link_settings(link: Link) -> tuple[object, ...]:
    return link.mac, link.mtu, link.up, link.master, link.kernel_stp


def outdates_cache(contents: Contents, kind: int, body: bytes) -> bool:
    """Return whether a netlink event changes a cached setting of an unmanaged device, such as the MTU.

    These events only invalidate the cache. They do not trigger a reconciliation.
    """
    if kind == rtnl.RTM_NEWLINK:
        family, index = parse_link_header(body)
        if family != socket.AF_UNSPEC:  # The event describes a bridge port, and not the device itself.
            return False
        before = contents.by_index.get(index)
        # Ignore changes to the MAC address or MTU of a TAP device, because the driver needs neither.
        if before is None or before.kind == TAP:
            return False
        return _link_settings(before) != _link_settings(parse_link(body))
    if kind in (rtnl.RTM_NEWADDR, rtnl.RTM_DELADDR):
        return _changes_addresses(contents, kind, parse_address(body))
    return False


def _is_relevant_address_event(contents: Contents, kind: int, body: bytes) -> bool:
    address = parse_address(body)
    link = contents.by_index.get(address.index)
    # On vswitchctl's devices, ignore addresses that the kernel manages itself, such as link-local addresses.
    if link is not None and link.marked is not None:
        return address.protocol in (None, ROUTE_PROTOCOL)
    # An address of the host can be a tunnel endpoint, or be in the way of a host port.
    return link is not None and _changes_addresses(contents, kind, address)


def _changes_addresses(contents: Contents, kind: int, address: Address) -> bool:
    """Return whether a netlink event really adds or removes a global IP address of the host.

    The check is needed because the kernel sends repeated events for an unchanged SLAAC address.
    """
    is_cached = address.text in contents.global_addresses.get(address.index, frozenset())
    exists_now = kind == rtnl.RTM_NEWADDR
    differs_from_cache = exists_now != is_cached
    return contents.root and address.scope == RT_SCOPE_UNIVERSE and differs_from_cache
