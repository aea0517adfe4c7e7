"""Move the host's own addresses and routes between an uplink NIC and the host's bridge port.

The move causes no downtime. Linux allows the same address on two devices, so each address is added to the new
device before it is deleted from the old device. Open connections keep their local address, and TCP looks up
the new route.

pyroute2 decodes and encodes the addresses. The attributes of a route are copied as bytes, because pyroute2
drops the values of attributes that it does not know, such as the metric `fastopen_no_cookie`.

When an uplink begins to share a NIC, the host's network manager still configures that NIC. The daemon does
not reconfigure the manager, because that would also remove the host's DNS servers, and a rollback would have
to restore them. It moves every address that appears on the NIC, and reports a manager that keeps adding one.

The link-local address is only copied, because deleting it would make NetworkManager restore all addresses.
Among the managers of Debian 13, systemd-networkd and dhclient also leave the NIC alone. dhcpcd asks for the
address again, but the host stays reachable.
"""

import errno
import socket
import struct
import sys
from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from pyroute2.netlink import NLM_F_ACK, NLM_F_APPEND, NLM_F_CREATE, NLM_F_REPLACE, rtnl
from pyroute2.netlink.rtnl.ifaddrmsg import IFA_F_MANAGETEMPADDR, IFA_F_NODAD, IFA_F_NOPREFIXROUTE, ifaddrmsg

from vswitchctl.drivers.netlink import message
from vswitchctl.drivers.netlink.message import IFA, ROUTE, RT_SCOPE_LINK, RTA, RTM_F_CLONED, attribute
from vswitchctl.drivers.netlink.parse import Link, attributes
from vswitchctl.drivers.netlink.pyroute2_calls import (
    decode_reply,
    encode_request,
)
from vswitchctl.drivers.netlink.reader import LocatedLink
from vswitchctl.drivers.netlink.requests import Batch, Work
from vswitchctl.model.document.device_names import IFNAME_MAX
from vswitchctl.model.state.changes import Action, Change, Kind
from vswitchctl.model.state.host_device import host_port
from vswitchctl.model.state.resources import ROOT, HostPortSpec

# These routing constants are defined in linux/rtnetlink.h.
RT_SCOPE_HOST = 254
RT_TABLE_LOCAL = 255
RTNH_F_ONLINK = 4
RTA_EXPIRES: Final = 23

_NEXT_HOP: Final = struct.Struct("=H2xi")
"""The length and the ifindex in `struct rtnexthop`."""

_NEXT_HOP_IFINDEX_OFFSET: Final = 4

_CACHE_EXPIRY: Final = struct.Struct("=8xi")
"""The remaining lifetime of a route in `struct rta_cacheinfo`."""

TICKS_PER_SECOND: Final = 100
"""The number of clock ticks per second (USER_HZ).

RTA_CACHEINFO reports times in ticks, whereas RTA_EXPIRES expects seconds (net/ipv6/route.c).
"""

COPIED_ADDRESS_FLAGS: Final = IFA_F_NODAD | IFA_F_NOPREFIXROUTE | IFA_F_MANAGETEMPADDR
"""The flags that an IP address keeps when it moves to another device. The kernel sets the other flags."""

COPIED_ROUTE_ATTRIBUTES: Final = tuple(
    RTA[name]
    for name in (
        *("RTA_DST", "RTA_SRC", "RTA_GATEWAY", "RTA_PRIORITY", "RTA_PREFSRC", "RTA_METRICS", "RTA_FLOW"),
        *("RTA_TABLE", "RTA_VIA", "RTA_PREF", "RTA_ENCAP_TYPE", "RTA_ENCAP"),
    )
)
"""The route attributes that are copied unchanged when a route moves to another device."""


def move_to_host_ports(work: Work, changes: Sequence[Change]) -> None:
    """Keep the host reachable when one of its NICs becomes the uplink of a bridge.

    The NIC's IP addresses and routes move to a veth interface that connects the host to the bridge. The veth
    interface also gets the NIC's MAC address.
    """
    for change in changes:
        device = work.host.link(ROOT, str(change.key))
        port = work.host.link(ROOT, change.desired.port)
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


def restore_host_addresses(
    work: Work, doomed: Mapping[LocatedLink, Change | None]
) -> dict[LocatedLink, Change | None]:
    """Move the host's IP addresses and routes from veth interfaces back to the physical NICs.

    The host uses a veth interface while its NIC is part of a bridge. Deleting that interface would delete the
    host's addresses. `doomed` holds the devices that the caller wants to delete. Return the devices that are
    now safe to delete.
    """
    deleted_by_name = _find_deleted_veths(work, doomed)
    retained_indexes = set[int]()
    devices = list(work.host.contents[ROOT].links.values()) if deleted_by_name else []
    for device in devices:
        port = deleted_by_name.get(host_port(device.name))
        if port is None or port.owner is None or device.owner is not None:
            continue
        spec = HostPortSpec(port.owner, port.name)
        change = Change(Kind.HOST_PORT, Action.REMOVE, device.name, port.owner, None, spec, "is deleted")
        _move(work, change, port, device)
        if work.has_failed(change):
            retained_indexes |= {port.index, port.peer}
    return {
        place: change
        for place, change in doomed.items()
        if place.namespace != ROOT or place.link.index not in retained_indexes
    }


def _find_deleted_veths(work: Work, doomed: Mapping[LocatedLink, Change | None]) -> dict[str, Link]:
    """Return the veth interfaces of the root namespace that disappear with the doomed devices, by name."""
    by_index = work.host.contents[ROOT].by_index
    indexes = {place.link.index for place in doomed if place.namespace == ROOT and place.link.kind == "veth"}
    # Deleting a veth interface also deletes its peer, which matters here if both are in this namespace.
    links = [by_index[index] for index in indexes if index in by_index]
    indexes |= {link.peer for link in links if link.peer_nsid is None}
    return {by_index[index].name: by_index[index] for index in indexes if index in by_index}


def _move(work: Work, change: Change, source: Link, target: Link) -> None:
    """Copy all addresses and routes to the target device, and on success delete them from the source."""
    channel = work.host.channels[ROOT]
    host_addresses = (decode_reply(ifaddrmsg, body) for body in channel.dump(rtnl.RTM_GETADDR))
    addresses = [
        address
        for address in host_addresses
        if address["index"] == source.index and address["scope"] != RT_SCOPE_HOST
    ]
    routes = sorted(_select_routes(channel.dump(rtnl.RTM_GETROUTE), source.index), key=_has_gateway)
    added = Batch()
    deleted = Batch()
    for address in addresses:
        added.add(change, _copy_address(address, source, target), part="an address of the host")
    for body in routes:
        request = message.request(
            rtnl.RTM_NEWROUTE, NLM_F_CREATE | NLM_F_APPEND, _copy_route(body, source, target)
        )
        # EEXIST is expected, because the kernel has already added a subnet route for each address.
        added.add(change, request, (errno.EEXIST,), "a route")
    work.send(ROOT, added)
    if work.has_failed(change):
        return
    for body in reversed(routes):
        request = message.request(rtnl.RTM_DELROUTE, 0, _copy_route(body, source, source))
        deleted.add(change, request, (errno.ESRCH,), "a route")
    deleted.add(change, message.promote_secondaries(source.index))
    for address in addresses:
        if not _stays_on_source(address):
            request = _delete_address(address)
            deleted.add(change, request, (errno.EADDRNOTAVAIL,), "an address of the host")
    work.send(ROOT, deleted)


def _stays_on_source(address: ifaddrmsg) -> bool:
    """Check for a link-local IPv6 address, which belongs to its device and so draws no traffic from another.

    NetworkManager adds a deleted one again at once (_check in src/core/nm-l3-ipv6ll.c), and since its commit
    7ca95cee15 restores all other addresses and routes with it.
    """
    return bool(address["family"] == socket.AF_INET6 and address["scope"] == RT_SCOPE_LINK)


def _delete_address(address: ifaddrmsg) -> bytes:
    """Return the request that deletes an address from its device."""
    fields = {name: address[name] for name in ("family", "prefixlen", "flags", "scope", "index")}
    values = {name: value for name, value in address["attrs"] if name in ("IFA_LOCAL", "IFA_ADDRESS")}
    return encode_request(ifaddrmsg, rtnl.RTM_DELADDR, fields, values)


def _copy_address(address: ifaddrmsg, source: Link, target: Link) -> bytes:
    """Return the netlink request that copies an IP address to another device.

    The address's lifetime, label, metric and protocol are copied too.
    """
    values = {name: value for name, value in address["attrs"] if name in IFA}
    values["IFA_FLAGS"] = values.get("IFA_FLAGS", address["flags"]) & COPIED_ADDRESS_FLAGS
    if address["family"] == socket.AF_INET6:
        # Duplicate address detection is unnecessary, because the host already uses the address on this link.
        values["IFA_FLAGS"] |= IFA_F_NODAD
    label = values.pop("IFA_LABEL", "")
    if label:
        values["IFA_LABEL"] = (target.name + label.removeprefix(source.name))[:IFNAME_MAX]
    lifetimes = values.get("IFA_CACHEINFO")
    if lifetimes:
        values["IFA_CACHEINFO"] = {name: lifetimes[name] for name in ("ifa_preferred", "ifa_valid")}
    fields = {name: address[name] for name in ("family", "prefixlen", "scope")} | {"index": target.index}
    flags = NLM_F_ACK | NLM_F_CREATE | NLM_F_REPLACE
    return encode_request(ifaddrmsg, rtnl.RTM_NEWADDR, fields, values, flags)


def _select_routes(bodies: Sequence[bytes], index: int) -> Iterator[bytes]:
    """Yield the routes through the device `index`, except cached routes and routes in the local table."""
    for body in bodies:
        family, _, _, _, table, _, _, _, flags = ROUTE.unpack_from(body)
        if family in (socket.AF_INET, socket.AF_INET6) and table != RT_TABLE_LOCAL:
            route_attributes = attributes(body, ROUTE.size)
            if not flags & RTM_F_CLONED and index in _output_devices(route_attributes):
                yield body


def _output_devices(route: dict[int, bytes]) -> Iterator[int]:
    """Yield the index of each output device of a route."""
    if RTA["RTA_OIF"] in route:
        yield int.from_bytes(route[RTA["RTA_OIF"]], sys.byteorder)
    for _, index, _ in _hops(route.get(RTA["RTA_MULTIPATH"], b"")):
        yield index


class _NextHop(NamedTuple):
    """A next hop is a `struct rtnexthop` in the attribute RTA_MULTIPATH. `ifindex` is its output device."""

    offset: int
    ifindex: int
    length: int


def _hops(multipath: bytes) -> Iterator[_NextHop]:
    offset = 0
    while offset + _NEXT_HOP.size <= len(multipath):
        length, index = _NEXT_HOP.unpack_from(multipath, offset)
        yield _NextHop(offset, index, length)
        padded_length = (length + 3) & ~3  # Each next hop starts at a multiple of 4 bytes.
        offset += max(_NEXT_HOP.size, padded_length)


def _has_gateway(body: bytes) -> bool:
    """Return whether a route has a gateway.

    Such routes are sorted last, because the route to the gateway's subnet must be added first.
    """
    route_attributes = attributes(body, ROUTE.size)
    return any(RTA[name] in route_attributes for name in ("RTA_GATEWAY", "RTA_VIA", "RTA_MULTIPATH"))


def _copy_route(body: bytes, source: Link, target: Link) -> bytes:
    """Return a copy of an encoded route that uses the device `target` instead of `source`."""
    family, *other_fields, flags = ROUTE.unpack_from(body)
    route_attributes = attributes(body, ROUTE.size)
    payload = b"".join(
        attribute(kind, route_attributes[kind])
        for kind in COPIED_ROUTE_ATTRIBUTES
        if kind in route_attributes
    )
    multipath = _copy_hops(route_attributes.get(RTA["RTA_MULTIPATH"], b""), family, source, target)
    if multipath:
        payload += attribute(RTA["RTA_MULTIPATH"], multipath)
    else:
        payload += attribute(RTA["RTA_OIF"], struct.pack("=i", target.index))
    expires = _remaining_seconds(route_attributes.get(RTA["RTA_CACHEINFO"], b""))
    if expires > 0:
        payload += attribute(RTA_EXPIRES, struct.pack("=I", expires))
    return ROUTE.pack(family, *other_fields, flags & RTNH_F_ONLINK) + payload


def _copy_hops(multipath: bytes, family: int, source: Link, target: Link) -> bytes:
    """Return the next hops of a multipath route, with the device `target` instead of `source`."""
    if family == socket.AF_INET6:
        # Linux adds and deletes each next hop of an IPv6 route separately (see net/ipv6/route.c), so copy
        # only the source device's hops. This also skips any hop that an interrupted attempt has moved.
        source_hops = [hop for hop in _hops(multipath) if hop.ifindex == source.index]
        multipath = b"".join(multipath[hop.offset : hop.offset + hop.length] for hop in source_hops)
    copy = bytearray(multipath)
    for hop in _hops(multipath):
        if hop.ifindex == source.index:
            struct.pack_into("=i", copy, hop.offset + _NEXT_HOP_IFINDEX_OFFSET, target.index)
    return bytes(copy)


def _remaining_seconds(cache_info: bytes) -> int:
    """Return the remaining lifetime of a route, or 0 if it has none."""
    if len(cache_info) < _CACHE_EXPIRY.size:
        return 0
    (ticks,) = _CACHE_EXPIRY.unpack_from(cache_info)
    return int(ticks) // TICKS_PER_SECOND
