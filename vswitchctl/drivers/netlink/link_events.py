"""Decide which netlink events about devices, addresses and routes invalidate the driver's cache."""

from __future__ import annotations

import socket

from pyroute2.netlink import rtnl

from vswitchctl.drivers.netlink.host import Contents
from vswitchctl.drivers.netlink.message import LO_INDEX, RT_SCOPE_UNIVERSE
from vswitchctl.drivers.netlink.parse import (
    TAP,
    Address,
    Link,
    is_foreign_route,
    parse_address,
    parse_link,
    parse_link_header,
)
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


def _is_relevant_link_event(contents: Contents, kind: int, body: bytes) -> bool:
    family, index = parse_link_header(body)
    before = contents.by_index.get(index)
    if before is not None and (before.owner is not None or before.index == LO_INDEX):
        return True
    if before is not None and before.tun and before.marked:
        return True
    if family == socket.AF_UNSPEC and kind == rtnl.RTM_NEWLINK:
        if before is None:
            return True
        return _watched_attributes(before, contents) != _watched_attributes(parse_link(body), contents)
    # Ignore AF_BRIDGE events. They report changes to bridge ports, and not deleted devices.
    return family == socket.AF_UNSPEC and before is not None


def _watched_attributes(link: Link, contents: Contents) -> tuple[object, ...]:
    """Return the attributes of an unmanaged device that the driver monitors for changes.

    The MAC address and the MTU matter only on devices that carry tunnel traffic. A device is assumed to carry
    tunnels if it is promiscuous or has an IP address from vswitchctl.
    """
    if link.kind == TAP:
        return link.name, link.alias, link.promiscuous, link.master, link.up
    return (
        link.name,
        link.alias,
        link.promiscuous,
        *(_link_settings(link) if link.promiscuous or link.index in contents.added_addresses else ()),
    )


def _link_settings(link: Link) -> tuple[object, ...]:
    return link.mac, link.mtu, link.up, link.master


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
    differs_from_cache = not is_cached if kind == rtnl.RTM_NEWADDR else is_cached
    return contents.root and address.scope == RT_SCOPE_UNIVERSE and differs_from_cache
