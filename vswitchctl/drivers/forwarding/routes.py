"""Find the devices that lead to the outside, and set the host's routes and proxy entries for the routers.

All functions may raise OSError and ApplyError.
"""

from __future__ import annotations

import errno
import socket
import struct
from collections.abc import Iterator, Mapping, Set
from contextlib import closing
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address, ip_network
from typing import Final, NamedTuple

from pyroute2.netlink import NLM_F_CREATE, NLM_F_DUMP, NLM_F_EXCL, NLM_F_REPLACE, NLM_F_REQUEST, rtnl

from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.message import (
    HEADER,
    NLA_F_NESTED,
    RT_SCOPE_UNIVERSE,
    RT_TABLE_MAIN,
    RTM_F_FIB_MATCH,
    RTN_UNICAST,
    attribute,
    request,
)
from vswitchctl.drivers.netlink.parse import attributes, parse_address
from vswitchctl.model.identifiers import strip_prefix_length

Address = IPv4Address | IPv6Address

PROTOCOL: Final = 119
"""The protocol number of these routes and proxy entries, by which a routing daemon can import the routes."""

# The structures and constants of linux/rtnetlink.h and linux/neighbour.h.
RTMSG = struct.Struct("=8BI")
NEXT_HOP = struct.Struct("=HBBi")
NDMSG = struct.Struct("=BxxxiHBB")
RTA_DST = 1
RTA_OIF = 4
RTA_GATEWAY = 5
RTA_PREFSRC = 7
RTA_METRICS = 8
RTA_MULTIPATH = 9
RTAX_LOCK = 1
RTAX_MTU = 2
NDA_DST = 1
NDA_PROTOCOL = 12
NTF_PROXY = 0x08
NUD_PERMANENT = 0x80

FAMILIES: Final = {4: socket.AF_INET, 6: socket.AF_INET6}
_U32: Final = struct.Struct("=I")


class WayOut(NamedTuple):
    """The devices through which the host sends to the internet, and its addresses there."""

    devices: frozenset[str] = frozenset()
    addresses: frozenset[Address] = frozenset()


class Route(NamedTuple):
    """A route to a router. Linux enforces `mtu` for forwarded packets, unless it is 0."""

    to: IPv4Network | IPv6Network
    via: Address
    ifindex: int
    mtu: int = 0


def find_way_out(destination: Address) -> WayOut:
    """Return where the host would send a packet for an address, following its routing rules too."""
    header = RTMSG.pack(FAMILIES[destination.version], destination.max_prefixlen, *bytes(6), RTM_F_FIB_MATCH)
    with closing(Channel(0)) as channel:
        try:
            body = channel.ask(request(rtnl.RTM_GETROUTE, 0, header + attribute(RTA_DST, destination.packed)))
        except OSError as error:
            if error.errno in _NO_ROUTE:
                return WayOut()
            raise
        fields = attributes(body, RTMSG.size)
        indexes = set(_device_indexes(fields)) if RTMSG.unpack_from(body)[7] == RTN_UNICAST else set()
        addresses = {
            ip_address(strip_prefix_length(address.text))
            for address in map(parse_address, channel.dump(rtnl.RTM_GETADDR))
            if address.index in indexes and address.scope == RT_SCOPE_UNIVERSE
        }
    if RTA_PREFSRC in fields:
        addresses.add(ip_address(fields[RTA_PREFSRC]))
    return WayOut(
        frozenset(map(socket.if_indextoname, indexes)),
        frozenset(address for address in addresses if address.version == destination.version),
    )


_NO_ROUTE: Final = (errno.ENETUNREACH, errno.EHOSTUNREACH, errno.EACCES, errno.EINVAL, errno.EOPNOTSUPP)
"""The results for a missing, unreachable, prohibited or blackhole route, and for a kernel without IPv6."""


def _device_indexes(fields: Mapping[int, bytes]) -> Iterator[int]:
    if RTA_OIF in fields:
        yield _U32.unpack(fields[RTA_OIF])[0]
    hops = fields.get(RTA_MULTIPATH, b"")
    while hops:
        length, _, _, index = NEXT_HOP.unpack_from(hops)
        yield index
        hops = hops[length + 3 & ~3 :]


def set_routes(wanted: Set[Route]) -> dict[Route, OSError]:
    """Make these the only routes with vswitchctl's protocol number, and return those that were refused."""
    with closing(Channel(0)) as channel:
        channel.filter_dumps()
        present = {route for family in FAMILIES.values() for route in _read_routes(channel, family)}
        channel.run([_route_request(rtnl.RTM_DELROUTE, 0, route) for route in present - wanted])
        missing = list(wanted - present)
        errors = channel.run(
            [_route_request(rtnl.RTM_NEWROUTE, NLM_F_CREATE | NLM_F_EXCL, one) for one in missing]
        )
    return {route: error for route, error in zip(missing, errors, strict=True) if error is not None}


def _read_routes(channel: Channel, family: int) -> Iterator[Route]:
    selector = RTMSG.pack(family, 0, 0, 0, 0, PROTOCOL, 0, 0, 0)
    for body in channel.dump_by(_dump_request(rtnl.RTM_GETROUTE, selector)):
        found_family, length, _, _, table, protocol, *_ = RTMSG.unpack_from(body)
        fields = attributes(body, RTMSG.size)
        is_ours = (found_family, table, protocol) == (family, RT_TABLE_MAIN, PROTOCOL)
        if is_ours and fields.keys() >= {RTA_DST, RTA_GATEWAY, RTA_OIF}:
            mtu = attributes(fields.get(RTA_METRICS, b""), 0).get(RTAX_MTU, bytes(4))
            yield Route(
                ip_network((fields[RTA_DST], length)),
                ip_address(fields[RTA_GATEWAY]),
                _U32.unpack(fields[RTA_OIF])[0],
                _U32.unpack(mtu)[0],
            )


def _route_request(kind: int, flags: int, route: Route) -> bytes:
    family = FAMILIES[route.to.version]
    length = route.to.prefixlen
    body = RTMSG.pack(family, length, 0, 0, RT_TABLE_MAIN, PROTOCOL, RT_SCOPE_UNIVERSE, RTN_UNICAST, 0)
    body += attribute(RTA_DST, route.to.network_address.packed) + attribute(RTA_GATEWAY, route.via.packed)
    body += attribute(RTA_OIF, _U32.pack(route.ifindex))
    if route.mtu:
        metrics = attribute(RTAX_LOCK, _U32.pack(1 << RTAX_MTU)) + attribute(RTAX_MTU, _U32.pack(route.mtu))
        body += attribute(RTA_METRICS | NLA_F_NESTED, metrics)
    return request(kind, flags, body)


def set_proxies(wanted: Set[tuple[int, Address]]) -> None:
    """Let the host reply to ARP and neighbour discovery for these addresses, each with an ifindex."""
    with closing(Channel(0)) as channel:
        entries = channel.dump_by(_dump_request(rtnl.RTM_GETNEIGH, NDMSG.pack(0, 0, 0, NTF_PROXY, 0)))
        is_ours: dict[tuple[int, Address], bool] = {}
        for body in entries:
            fields = attributes(body, NDMSG.size)
            _, index, _, _, _ = NDMSG.unpack_from(body)
            address = ip_address(fields[NDA_DST])
            is_ours[index, address] = fields.get(NDA_PROTOCOL) == bytes([PROTOCOL])
        stale = [entry for entry, ours in is_ours.items() if ours and entry not in wanted]
        channel.run([_proxy_request(rtnl.RTM_DELNEIGH, 0, *entry) for entry in stale])
        flags = NLM_F_CREATE | NLM_F_REPLACE
        additions = [_proxy_request(rtnl.RTM_NEWNEIGH, flags, *entry) for entry in wanted - is_ours.keys()]
        for error in channel.run(additions):
            if error is not None:
                raise error


def _proxy_request(kind: int, flags: int, index: int, address: Address) -> bytes:
    body = NDMSG.pack(FAMILIES[address.version], index, NUD_PERMANENT, NTF_PROXY, 0)
    return request(
        kind, flags, body + attribute(NDA_DST, address.packed) + attribute(NDA_PROTOCOL, bytes([PROTOCOL]))
    )


def _dump_request(kind: int, selector: bytes) -> bytes:
    return HEADER.pack(HEADER.size + len(selector), kind, NLM_F_REQUEST | NLM_F_DUMP, 0, 0) + selector
