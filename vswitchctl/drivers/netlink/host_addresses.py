"""Move the host's own addresses and routes between an uplink's device and the host's port of the bridge.

The kernel needs no downtime for that: an address may be on two devices, so it is added before it is deleted,
and connections keep their local address all the time (TCP looks its route up anew).
"""

from __future__ import annotations

import errno
import socket
import struct
import sys
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from pyroute2.netlink import NLM_F_APPEND, NLM_F_CREATE, NLM_F_REPLACE, rtnl
from pyroute2.netlink.rtnl.ifaddrmsg import IFA_F_MANAGETEMPADDR, IFA_F_NODAD, IFA_F_NOPREFIXROUTE

from vswitchctl.drivers.netlink import message
from vswitchctl.drivers.netlink.message import ADDRESS, IFA, ROUTE, RTA, RTM_F_CLONED, attribute
from vswitchctl.drivers.netlink.parse import Link, attributes
from vswitchctl.drivers.netlink.reader import LinkPlace
from vswitchctl.drivers.netlink.requests import Batch, Work
from vswitchctl.model.kernel_limits import IFNAME_MAX
from vswitchctl.model.state.changes import Action, Change, Kind
from vswitchctl.model.state.host_device import host_port
from vswitchctl.model.state.resources import ROOT, HostPortSpec

RT_SCOPE_HOST, RT_TABLE_LOCAL, RTNH_F_ONLINK = 254, 255, 4
RTA_EXPIRES: Final = 23
"""linux/rtnetlink.h."""

TICKS: Final = 100
"""USER_HZ: RTA_CACHEINFO has times in these, RTA_EXPIRES in seconds (net/ipv6/route.c)."""

SETTABLE: Final = IFA_F_NODAD | IFA_F_NOPREFIXROUTE | IFA_F_MANAGETEMPADDR
"""Flags that a request may have; the others follow from what is stored."""

KEPT: Final = tuple(
    RTA[name]
    for name in (
        *("RTA_DST", "RTA_SRC", "RTA_GATEWAY", "RTA_PRIORITY", "RTA_PREFSRC", "RTA_METRICS", "RTA_FLOW"),
        *("RTA_TABLE", "RTA_VIA", "RTA_PREF", "RTA_ENCAP_TYPE", "RTA_ENCAP"),
    )
)
"""Attributes of a route that are the same on another device."""


def take_over(work: Work, changes: Sequence[Change]) -> None:
    """Move what the host has on the uplink's devices to its ports, which get the devices' MAC addresses."""
    for change in changes:
        device, port = work.host.link(ROOT, str(change.key)), work.host.link(ROOT, change.desired.port)
        if device is None or port is None:
            missing = change.key if device is None else change.desired.port
            work.fail(change, f"device '{missing}' does not exist yet")
            continue
        if port.mac != device.mac:
            batch = Batch()
            batch.add(change, message.set_link(port.name, mac=device.mac, up=True))
            work.send(ROOT, batch)
        _move(work, change, device, port)
    work.done(len(changes))


def rescued(work: Work, doomed: Mapping[LinkPlace, Change | None]) -> dict[LinkPlace, Change | None]:
    """Move what the host has on ports that are about to be deleted back to the uplinks' devices.

    Returns what may be deleted: a port stays if its addresses could not be moved.
    """
    inside = work.host.contents[ROOT]
    gone = {place.link.index for place in doomed if place.namespace == ROOT and place.link.kind == "veth"}
    gone |= {inside.by_index[one].peer for one in gone if one in inside.by_index}
    ports = {inside.by_index[one].name: one for one in gone if one in inside.by_index}
    kept = set[int]()
    for device in list(inside.links.values()) if ports else ():
        port = inside.by_index.get(ports.get(host_port(device.name), 0))
        if port is None or port.owner is None or device.owner is not None:
            continue
        spec = HostPortSpec(port.owner, port.name)
        change = Change(Kind.HOST_PORT, Action.REMOVE, device.name, port.owner, None, spec, "is deleted")
        _move(work, change, port, device)
        if not any(work.good([change])):
            kept |= {port.index, port.peer}
    return {place: change for place, change in doomed.items() if place.link.index not in kept}


def _move(work: Work, change: Change, source: Link, target: Link) -> None:
    """Add everything to the target, and only if that has succeeded delete it from the source."""
    channel = work.host.channels[ROOT]
    there = [body for body in channel.dump(rtnl.RTM_GETADDR) if _is_moved(body, source.index)]
    routes = sorted(_routes(channel.dump(rtnl.RTM_GETROUTE), source.index), key=_after_gateway)
    added, deleted = Batch(), Batch()
    for body in there:
        added.add(change, _address(body, source, target), part="an address of the host")
    for body in routes:
        request = message.request(
            rtnl.RTM_NEWROUTE, NLM_F_CREATE | NLM_F_APPEND, _route(body, source, target)
        )
        # The kernel itself has added the routes to the subnets of the addresses.
        added.add(change, request, (errno.EEXIST,), "a route")
    work.send(ROOT, added)
    if not any(work.good([change])):
        return
    for body in reversed(routes):
        request = message.request(rtnl.RTM_DELROUTE, 0, _route(body, source, source))
        deleted.add(change, request, (errno.ESRCH,), "a route")
    deleted.add(change, message.promote_secondaries(source.index))
    for body in there:
        request = message.request(rtnl.RTM_DELADDR, 0, _bare(body))
        deleted.add(change, request, (errno.EADDRNOTAVAIL,), "an address of the host")
    work.send(ROOT, deleted)


def _is_moved(body: bytes, index: int) -> bool:
    _, _, _, scope, device = ADDRESS.unpack_from(body)
    return bool(device == index and scope != RT_SCOPE_HOST)


def _bare(body: bytes) -> bytes:
    """The address alone, as a deletion names it."""
    found = attributes(body, ADDRESS.size)
    wanted = (IFA["IFA_LOCAL"], IFA["IFA_ADDRESS"])
    return body[: ADDRESS.size] + b"".join(attribute(kind, found[kind]) for kind in wanted if kind in found)


def _address(body: bytes, source: Link, target: Link) -> bytes:
    """The same address for another device: with its lifetime, label, metric and protocol."""
    family, length, low_flags, scope, _ = ADDRESS.unpack_from(body)
    found = attributes(body, ADDRESS.size)
    flags = int.from_bytes(found.pop(IFA["IFA_FLAGS"], bytes([low_flags])), sys.byteorder) & SETTABLE
    if family == socket.AF_INET6:
        flags |= IFA_F_NODAD  # it was on this link already
    label = found.pop(IFA["IFA_LABEL"], b"").rstrip(b"\0").decode()
    payload = b"".join(attribute(kind, value) for kind, value in found.items())
    payload += attribute(IFA["IFA_FLAGS"], struct.pack("=I", flags))
    if label:
        renamed = (target.name + label.removeprefix(source.name))[:IFNAME_MAX]
        payload += attribute(IFA["IFA_LABEL"], renamed.encode() + b"\0")
    head = ADDRESS.pack(family, length, 0, scope, target.index)
    return message.request(rtnl.RTM_NEWADDR, NLM_F_CREATE | NLM_F_REPLACE, head + payload)


def _routes(bodies: Sequence[bytes], index: int) -> Iterator[bytes]:
    """Routes by a device, but for those that the kernel derives from addresses (table local)."""
    for body in bodies:
        family, *_, table, _, _, _, flags = ROUTE.unpack_from(body)
        if family in (socket.AF_INET, socket.AF_INET6) and table != RT_TABLE_LOCAL:
            found = attributes(body, ROUTE.size)
            if not flags & RTM_F_CLONED and index in _devices(found):
                yield body


def _devices(route: dict[int, bytes]) -> Iterator[int]:
    """The output devices of a route."""
    if RTA["RTA_OIF"] in route:
        yield int.from_bytes(route[RTA["RTA_OIF"]], sys.byteorder)
    for _, index, _ in _hops(route.get(RTA["RTA_MULTIPATH"], b"")):
        yield index


def _hops(multipath: bytes) -> Iterator[tuple[int, int, int]]:
    """Of each struct rtnexthop: its place, ifindex and length."""
    at = 0
    while at + 8 <= len(multipath):
        length, index = struct.unpack_from("=H2xi", multipath, at)
        yield at, index, length
        at += max(8, length + 3 & ~3)


def _after_gateway(body: bytes) -> bool:
    """Sort key: a gateway is reached by the route to its subnet."""
    found = attributes(body, ROUTE.size)
    return any(RTA[name] in found for name in ("RTA_GATEWAY", "RTA_VIA", "RTA_MULTIPATH"))


def _route(body: bytes, source: Link, target: Link) -> bytes:
    """The same route, by another device."""
    *head, flags = ROUTE.unpack_from(body)
    found = attributes(body, ROUTE.size)
    payload = b"".join(attribute(kind, found[kind]) for kind in KEPT if kind in found)
    multipath = bytearray(found.get(RTA["RTA_MULTIPATH"], b""))
    if head[0] == socket.AF_INET6:
        # The hops of an IPv6 route are added and deleted one by one (ip6_route_multipath_add and _del in
        # net/ipv6/route.c). Hops on other devices must stay, including those that an interrupted move added.
        hops = _hops(bytes(multipath))
        multipath = bytearray().join(
            multipath[at : at + length] for at, index, length in hops if index == source.index
        )
    for at, index, _ in list(_hops(bytes(multipath))):
        if index == source.index:
            struct.pack_into("=i", multipath, at + 4, target.index)
    if multipath:
        payload += attribute(RTA["RTA_MULTIPATH"], bytes(multipath))
    else:
        payload += attribute(RTA["RTA_OIF"], struct.pack("=i", target.index))
    cache = found.get(RTA["RTA_CACHEINFO"], b"")
    expires = struct.unpack_from("=i", cache, 8)[0] // TICKS if len(cache) >= 12 else 0
    if expires > 0:
        payload += attribute(RTA_EXPIRES, struct.pack("=I", expires))
    return ROUTE.pack(*head, flags & RTNH_F_ONLINK) + payload
