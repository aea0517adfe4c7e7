"""Find the devices that lead to the outside, and set the host's routes and proxy entries for the routers.

All functions may raise OSError and ApplyError.
"""

import errno
import socket
import struct
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Set
from contextlib import closing
from functools import cached_property
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address, ip_network
from itertools import islice
from typing import Final, NamedTuple, Self

from pyroute2.netlink import NLM_F_CREATE, NLM_F_DUMP, NLM_F_EXCL, NLM_F_REPLACE, NLM_F_REQUEST, rtnl

from vswitchctl.drivers.netlink.channel import EVENTS, Channel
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
from vswitchctl.drivers.through_host import sysctls
from vswitchctl.model.identifiers import strip_prefix_length

Address = IPv4Address | IPv6Address
Prefixes = Collection[IPv4Network | IPv6Network]

MAX_ROUTES: Final = 5000
"""A host with more routes of one IP version is taken for a router, which may have a million from BGP."""

PROTOCOL: Final = 119
"""The protocol number of these routes and proxy entries, by which a routing daemon can import the routes."""

# The structures and constants of linux/rtnetlink.h and linux/neighbour.h.
RTMSG = struct.Struct("=8BI")
NEXT_HOP = struct.Struct("=HBBi")
NDMSG = struct.Struct("=BxxxiHBB")
RTA_DST = 1
RTA_SRC = 2
RTA_IIF = 3
RTA_OIF = 4
RTA_GATEWAY = 5
RTA_PREFSRC = 7
RTA_METRICS = 8
RTA_MULTIPATH = 9
RTA_TABLE = 15
RTM_F_CLONED = 0x200
RTM_F_LOOKUP_TABLE = 0x1000
RTPROT_KERNEL = 2
RTPROT_RA = 9
RTPROT_BOOT = 3
RTPROT_STATIC = 4
RTPROT_RA = 9
RTPROT_DHCP = 16
RT_TABLE_LOCAL = 255
RTAX_LOCK = 1
RTAX_MTU = 2
NDA_DST = 1
NDA_PROTOCOL = 12
NTF_PROXY = 0x08
NUD_PERMANENT = 0x80
RTNLGRP_IPV4_RULE = 8
RTNLGRP_IPV6_RULE = 19
RTNLGRP_IPV4_NETCONF = 24
RTNLGRP_IPV6_NETCONF = 25
RTNLGRP_NEXTHOP = 32

FAMILIES: Final = {4: socket.AF_INET, 6: socket.AF_INET6}
_U32: Final = struct.Struct("=I")


class _RouteHeader(NamedTuple):
    """The fields of struct rtmsg, with which each message about a route begins."""

    family: int
    prefix_length: int = 0
    source_length: int = 0
    tos: int = 0
    table: int = 0
    protocol: int = 0
    scope: int = 0
    kind: int = 0
    flags: int = 0

    def pack(self) -> bytes:
        return RTMSG.pack(*self)


def _parse_header(route: bytes) -> _RouteHeader:
    return _RouteHeader._make(RTMSG.unpack_from(route))


class Sender(NamedTuple):
    """The source address of a forwarded packet, and the device on which it arrives."""

    address: Address
    device: str


class WayOut(NamedTuple):
    """The devices through which the host sends a packet, and its addresses there.

    `sources` has the addresses that the host prefers on these devices, and `table` is the routing table.
    """

    devices: frozenset[str] = frozenset()
    addresses: frozenset[Address] = frozenset()
    sources: frozenset[Address] = frozenset()
    table: int = 0

    def joined(self, other: WayOut) -> WayOut:
        devices = self.devices | other.devices
        return WayOut(devices, self.addresses | other.addresses, self.sources | other.sources)


class ListedRoute(NamedTuple):
    """A route of any program. It has no devices if it drops the packets or ends the search in its table.

    `is_of_address` is true if the kernel created the route, as it does for the subnet of an address.
    """

    to: IPv4Network | IPv6Network
    devices: frozenset[str]
    table: int
    is_of_address: bool

    def overlaps(self, prefix: IPv4Network | IPv6Network) -> bool:
        return self.to.version == prefix.version and self.to.overlaps(prefix)

    def __str__(self) -> str:
        table = "" if self.table == RT_TABLE_MAIN else f" in table {self.table}"
        return f"to {self.to} through {' and '.join(sorted(self.devices))}{table}"


class Route(NamedTuple):
    """A route to a router. Linux enforces `mtu` for forwarded packets, unless it is 0."""

    to: IPv4Network | IPv6Network
    via: Address
    ifindex: int
    mtu: int = 0


class NextHop(NamedTuple):
    """`device` is empty unless a route leads out through one device, and `via` if it has no gateway."""

    device: str = ""
    via: str = ""
    is_advertised: bool = False


class RouteLookup:
    """Asks the kernel for routes. It reads the host's addresses only once, so use it for a moment only."""

    def __init__(self) -> None:
        self._channel = Channel(0)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._channel.close()

    @cached_property
    def addresses(self) -> dict[int, set[Address]]:
        """Return the global addresses of each device, by its ifindex."""
        found = defaultdict[int, set[Address]](set)
        for address in map(parse_address, self._channel.dump(rtnl.RTM_GETADDR)):
            if address.scope == RT_SCOPE_UNIVERSE:
                found[address.index].add(ip_address(strip_prefix_length(address.text)))
        return found

    def devices_with(self, address: Address) -> set[str]:
        return {socket.if_indextoname(index) for index, own in self.addresses.items() if address in own}

    def way(self, destination: Address, sender: Sender | None = None) -> WayOut:
        """Return the way out that the host's routing rules choose for a forwarded or a local packet."""
        flags = RTM_F_FIB_MATCH | (RTM_F_LOOKUP_TABLE if destination.version == 4 else 0)
        body = self._ask(destination, flags, self._origin(sender))
        if not body:
            return WayOut()
        fields = attributes(body, RTMSG.size)
        indexes = set(_device_indexes(fields)) if _parse_header(body).kind == RTN_UNICAST else set()
        addresses = set(_preferred_source(body))
        sources = set[Address]()
        for index in indexes:
            addresses |= self.addresses[index]
            own_route = self._ask(destination, 0, attribute(RTA_OIF, _U32.pack(index)))
            sources.update(_preferred_source(own_route))
        return WayOut(
            frozenset(map(socket.if_indextoname, indexes)),
            frozenset(address for address in addresses if address.version == destination.version),
            frozenset(sources),
            _U32.unpack(fields[RTA_TABLE])[0],
        )

    def next_hop(self, destination: Address, source: Address | None) -> NextHop | None:
        """Return where a local packet goes, or None without a route. A foreign `source` is ignored."""
        selectors = attribute(RTA_SRC, source.packed) if source and self.devices_with(source) else b""
        try:
            body = self._channel.ask(_lookup_request(destination, RTM_F_FIB_MATCH, selectors))
        except OSError as error:
            if error.errno not in _NO_ROUTE:
                raise
            return None if error.errno in (errno.ENETUNREACH, errno.EOPNOTSUPP) else NextHop()
        header = _parse_header(body)
        fields = attributes(body, RTMSG.size)
        if header.kind != RTN_UNICAST or RTA_OIF not in fields:
            return NextHop()
        (index,) = _U32.unpack(fields[RTA_OIF])
        via = str(ip_address(fields[RTA_GATEWAY])) if RTA_GATEWAY in fields else ""
        return NextHop(socket.if_indextoname(index), via, header.protocol == RTPROT_RA)

    def _origin(self, sender: Sender | None) -> bytes:
        """Return the attributes of a forwarded packet, or none while its device cannot forward."""
        if sender is None or not sender.device:
            return b""
        if sender.address.version == 4 and not sysctls.read(4, sender.device):
            return b""
        try:
            index = self._channel.index(sender.device)
        except OSError:
            return b""
        return attribute(RTA_SRC, sender.address.packed) + attribute(RTA_IIF, _U32.pack(index))

    def _ask(self, destination: Address, flags: int, selectors: bytes) -> bytes:
        try:
            return self._channel.ask(_lookup_request(destination, flags, selectors))
        except OSError as error:
            if error.errno in _NO_ROUTE:
                return b""
            raise


def _lookup_request(destination: Address, flags: int, selectors: bytes) -> bytes:
    header = _RouteHeader(FAMILIES[destination.version], destination.max_prefixlen, flags=flags).pack()
    return request(rtnl.RTM_GETROUTE, 0, header + attribute(RTA_DST, destination.packed) + selectors)


_NO_ROUTE: Final = (
    errno.ENETUNREACH,
    errno.EHOSTUNREACH,
    errno.EACCES,
    errno.EINVAL,
    errno.EXDEV,
    errno.ENODEV,
    errno.EOPNOTSUPP,
)
"""A route is missing or drops, the reverse path filter drops, a device is gone, or the kernel lacks IPv6."""


def _preferred_source(route: bytes) -> list[Address]:
    packed = attributes(route, RTMSG.size).get(RTA_PREFSRC) if route else None
    return [ip_address(packed)] if packed else []


def find_way_out(destination: Address) -> WayOut:
    """Return where the host would send a packet of its own."""
    with RouteLookup() as lookup:
        return lookup.way(destination)


def list_routes(prefixes: Prefixes) -> list[ListedRoute]:
    """Return the routes of all tables that overlap a prefix, except for local routes and vswitchctl's own.

    Above `MAX_ROUTES`, the routes of routing daemons are left out too.
    """
    names = dict(socket.if_nameindex())
    routes = []
    for version in {prefix.version for prefix in prefixes}:
        for body in dump_affordable_routes(FAMILIES[version]):
            family, length, _, _, table, protocol, _, kind, flags = RTMSG.unpack_from(body)
            is_cached = flags & RTM_F_CLONED
            if family != FAMILIES[version] or not length or is_cached:
                continue
            if table == RT_TABLE_LOCAL or protocol == PROTOCOL or not _overlaps(body, prefixes):
                continue
            fields = attributes(body, RTMSG.size)
            indexes = _device_indexes(fields) if kind == RTN_UNICAST else ()
            route = ListedRoute(
                ip_network((fields[RTA_DST], length)),
                frozenset(names[index] for index in indexes if index in names),
                _U32.unpack(fields[RTA_TABLE])[0],
                protocol == RTPROT_KERNEL,
            )
            routes.append(route)
    return routes


def dump_affordable_routes(family: int) -> list[bytes]:
    with closing(Channel(0)) as channel:
        everything = dump_request(rtnl.RTM_GETROUTE, _RouteHeader(family).pack())
        bodies = list(islice(channel.stream(everything, "routes"), MAX_ROUTES + 1))
    if len(bodies) <= MAX_ROUTES:
        return bodies
    # The kernel can select the routes of one protocol, but cannot leave them out.
    bodies = []
    with closing(Channel(0)) as channel:
        channel.filter_dumps()
        for protocol in (RTPROT_KERNEL, RTPROT_BOOT, RTPROT_STATIC, RTPROT_RA, RTPROT_DHCP):
            bodies += channel.stream(_protocol_dump(family, protocol), "routes")
    return bodies


def _protocol_dump(family: int, protocol: int) -> bytes:
    return dump_request(rtnl.RTM_GETROUTE, _RouteHeader(family, protocol=protocol).pack())


def _overlaps(route: bytes, prefixes: Prefixes) -> bool:
    _family, length, *_ = RTMSG.unpack_from(route)
    if not length:  # A default route overlaps every prefix.
        return True
    to = ip_network((attributes(route, RTMSG.size)[RTA_DST], length), strict=False)
    return any(to.version == prefix.version and to.overlaps(prefix) for prefix in prefixes)


class RoutingEvents:
    """Notices each change of the devices, addresses, routes, routing rules and forwarding switches."""

    def __init__(self) -> None:
        groups = (
            RTNLGRP_IPV4_RULE,
            RTNLGRP_IPV6_RULE,
            RTNLGRP_IPV4_NETCONF,
            RTNLGRP_IPV6_NETCONF,
            RTNLGRP_NEXTHOP,
        )
        group_mask = sum(1 << (group - 1) for group in groups)
        self._channel = Channel(EVENTS | group_mask)

    def have_arrived(self, prefixes: Prefixes) -> bool:
        """Check whether anything has changed since the last call, apart from foreign routes to elsewhere."""
        has_changed = False

        def note(kind: int, body: bytes) -> None:
            nonlocal has_changed
            is_route = kind in (rtnl.RTM_NEWROUTE, rtnl.RTM_DELROUTE)
            if not is_route or _parse_header(body).protocol == PROTOCOL or _overlaps(body, prefixes):
                has_changed = True

        has_overflowed = self._channel.drain(note)
        return has_overflowed or has_changed

    def close(self) -> None:
        self._channel.close()


def _device_indexes(fields: Mapping[int, bytes]) -> Iterator[int]:
    return (index for index, _ in _hops(fields))


def _hops(fields: Mapping[int, bytes]) -> Iterator[tuple[int, Mapping[int, bytes]]]:
    """Yield the ifindex and the attributes of each path of a route."""
    if RTA_OIF in fields:
        yield _U32.unpack(fields[RTA_OIF])[0], fields
    hops = fields.get(RTA_MULTIPATH, b"")
    while hops:
        length, _, _, index = NEXT_HOP.unpack_from(hops)
        yield index, attributes(hops[:length], NEXT_HOP.size)
        padded_length = (length + 3) & ~3  # Each hop is padded to a multiple of 4 bytes.
        hops = hops[padded_length:]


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
    for body in channel.dump_by(_protocol_dump(family, PROTOCOL)):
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
    body = _RouteHeader(
        family, length, table=RT_TABLE_MAIN, protocol=PROTOCOL, scope=RT_SCOPE_UNIVERSE, kind=RTN_UNICAST
    ).pack()
    body += attribute(RTA_DST, route.to.network_address.packed) + attribute(RTA_GATEWAY, route.via.packed)
    body += attribute(RTA_OIF, _U32.pack(route.ifindex))
    if route.mtu:
        metrics = attribute(RTAX_LOCK, _U32.pack(1 << RTAX_MTU)) + attribute(RTAX_MTU, _U32.pack(route.mtu))
        body += attribute(RTA_METRICS | NLA_F_NESTED, metrics)
    return request(kind, flags, body)


def set_proxies(wanted: Set[tuple[int, Address]]) -> None:
    """Let the host reply to ARP and neighbour discovery for these addresses, each with an ifindex."""
    with closing(Channel(0)) as channel:
        entries = channel.dump_by(dump_request(rtnl.RTM_GETNEIGH, NDMSG.pack(0, 0, 0, NTF_PROXY, 0)))
        protocols: dict[tuple[int, Address], bytes | None] = {}
        for body in entries:
            fields = attributes(body, NDMSG.size)
            _, index, _, _, _ = NDMSG.unpack_from(body)
            address = ip_address(fields[NDA_DST])
            protocols[index, address] = fields.get(NDA_PROTOCOL)
        ours = [entry for entry, protocol in protocols.items() if protocol == bytes([PROTOCOL])]
        stale = [entry for entry in ours if entry not in wanted]
        channel.run([_proxy_request(rtnl.RTM_DELNEIGH, 0, *entry) for entry in stale])
        flags = NLM_F_CREATE | NLM_F_REPLACE
        additions = [_proxy_request(rtnl.RTM_NEWNEIGH, flags, *entry) for entry in wanted - protocols.keys()]
        for error in channel.run(additions):
            if error is not None:
                raise error


def _proxy_request(kind: int, flags: int, index: int, address: Address) -> bytes:
    body = NDMSG.pack(FAMILIES[address.version], index, NUD_PERMANENT, NTF_PROXY, 0)
    return request(
        kind, flags, body + attribute(NDA_DST, address.packed) + attribute(NDA_PROTOCOL, bytes([PROTOCOL]))
    )


def dump_request(kind: int, selector: bytes) -> bytes:
    return HEADER.pack(HEADER.size + len(selector), kind, NLM_F_REQUEST | NLM_F_DUMP, 0, 0) + selector


def list_next_hops() -> set[NextHop]:
    """Return the gateways of the routes in all tables, except for vswitchctl's own routes."""
    names = dict(socket.if_nameindex())
    hops = set()
    for family in FAMILIES.values():
        for body in dump_affordable_routes(family):
            header = _parse_header(body)
            if header.family != family or header.protocol == PROTOCOL:
                continue
            for index, gateway in _gateways(attributes(body, RTMSG.size)):
                hops.add(NextHop(names.get(index, ""), str(ip_address(gateway))))
    return hops


def _gateways(fields: Mapping[int, bytes]) -> Iterator[tuple[int, bytes]]:
    for index, of_hop in _hops(fields):
        if RTA_GATEWAY in of_hop:
            yield index, of_hop[RTA_GATEWAY]
