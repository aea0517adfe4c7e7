"""Read the host's addresses and routes, and build them again on stand-in devices. Raises OSError."""

import errno
import fcntl
import os
import socket
import struct
import sys
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, suppress
from ipaddress import ip_interface
from pathlib import Path
from typing import Final, NamedTuple

from pyroute2.netlink import NLM_F_APPEND, NLM_F_CREATE, rtnl
from pyroute2.netlink.rtnl.ifinfmsg import IFF_MULTICAST, IFF_NOARP

from vswitchctl.drivers.netlink import kernel, message
from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.message import RT_SCOPE_LINK, RTA, attribute, request
from vswitchctl.drivers.netlink.parse import TAP, Link, attributes, parse_address, parse_link
from vswitchctl.drivers.through_host import routes
from vswitchctl.drivers.through_host.routes import FAMILIES, NEXT_HOP, RTMSG, dump_request

IFF_TAP: Final = 2  # From linux/if_tun.h.
RTNH_F_ONLINK: Final = 4  # From linux/rtnetlink.h. The other flags report a state, and are refused.

DEFAULT_MAC: Final = "02:00:00:00:00:01"

_ROUTE_FIELDS: Final = [
    RTA[f"RTA_{name}"]
    for name in ("DST", "SRC", "OIF", "GATEWAY", "VIA", "PRIORITY", "PREFSRC", "MULTIPATH", "FLOW", "TABLE")
]
"""The attributes that choose a way. The others have timers, or refer to objects that the copy lacks."""

_ON_EVERY_LINK: Final = (b"\xfe\x80", b"\xff\x00")  # The link-local and the multicast addresses.

_COPIED_SYSCTLS: Final = ("bridge/bridge-nf-call-iptables", "bridge/bridge-nf-call-ip6tables")


class Route(NamedTuple):
    header: bytes
    fields: tuple[tuple[int, bytes], ...]

    def list_devices(self) -> Iterator[int]:
        fields = dict(self.fields)
        if routes.RTA_OIF in fields:
            yield int.from_bytes(fields[routes.RTA_OIF], sys.byteorder)
        yield from (index for index, _, _ in _split_next_hops(fields.get(routes.RTA_MULTIPATH, b"")))


class Routing(NamedTuple):
    """How the host routes one IP version. Two readings are equal while nothing changes."""

    version: int
    addresses: tuple[tuple[int, str], ...]
    routes: tuple[Route, ...]
    rules: tuple[bytes, ...]


class Device(NamedTuple):
    """A stand-in. `ifindex` identifies the host's device, and `port` is set only for a bridge."""

    name: str
    mac: str
    group: int
    ifindex: int = 0
    port: str = ""


def read_routing(version: int) -> Routing:
    family = FAMILIES[version]
    with closing(Channel(0)) as channel:
        listed = [parse_address(body) for body in channel.dump(rtnl.RTM_GETADDR) if body[0] == family]
        rules = channel.dump_by(dump_request(rtnl.RTM_GETRULE, bytes(RTMSG.size)))
    addresses = [(one.index, one.text) for one in listed if version == 4 or one.scope != RT_SCOPE_LINK]
    own_routes = filter(None, (_read_route(body, family) for body in routes.dump_affordable_routes(family)))
    own_rules = (rule for rule in rules if rule[0] == family)
    return Routing(version, tuple(addresses), tuple(own_routes), tuple(own_rules))


def _read_route(body: bytes, family: int) -> Route | None:
    """Return a route, unless it comes with each device or address."""
    *header, flags = RTMSG.unpack_from(body)
    route_family, _, _, _, table, protocol, _, _ = header
    fields = attributes(body, RTMSG.size)
    is_local = table == routes.RT_TABLE_LOCAL and protocol == routes.RTPROT_KERNEL
    is_link_local = family == socket.AF_INET6 and fields.get(routes.RTA_DST, b"")[:2] in _ON_EVERY_LINK
    if route_family != family or is_local or is_link_local or flags & routes.RTM_F_CLONED:
        return None
    kept = tuple((kind, fields[kind]) for kind in _ROUTE_FIELDS if kind in fields)
    return Route(RTMSG.pack(*header, flags & RTNH_F_ONLINK), kept)


def _split_next_hops(data: bytes) -> Iterator[tuple[int, int, bytes]]:
    """Yield the device, the flags and the attributes of each next hop of a route with several."""
    while data:
        length, flags, _, index = NEXT_HOP.unpack_from(data)
        yield index, flags, data[NEXT_HOP.size : length]
        data = data[length:]


def read_devices(routing: Routing, names: Collection[str]) -> list[Device]:
    """Return the devices that have an address, a route or one of the names."""
    with closing(Channel(0)) as channel:
        links = [parse_link(body) for body in channel.dump(rtnl.RTM_GETLINK)]
    if any(link.kind == "vrf" for link in links):
        raise OSError(errno.EOPNOTSUPP, "the host has a VRF")
    used = {index for index, _ in routing.addresses}
    for route in routing.routes:
        used.update(route.list_devices())
    return [_describe(link, links) for link in links if link.index in used or link.name in names]


def _describe(link: Link, links: Iterable[Link]) -> Device:
    is_ethernet = len(link.mac) == len(DEFAULT_MAC) and any(message.mac_bytes(link.mac))
    port = ""
    if link.kind == "bridge":
        # Rules may name the port through which the outside is reached, which is rarely a veth device.
        ports = [one for one in links if one.master == link.index and one.kind != TAP]
        ports.sort(key=lambda one: one.kind == "veth")
        port = ports[0].name if ports else f"stand-in{link.index}"
    return Device(link.name, link.mac if is_ethernet else DEFAULT_MAC, link.group, link.index, port)


def read_sysctls(version: int) -> dict[str, str]:
    """Return the settings of the copy. It forwards everything, so that only a rule can stop a packet."""
    settings = {
        "ipv4/ip_forward": "1",
        "ipv4/conf/all/rp_filter": "0",
        "ipv4/conf/default/rp_filter": "0",
        "ipv6/conf/all/forwarding": "1",
        "ipv6/conf/all/disable_ipv6": str(int(version == 4)),
    }
    for name in _COPIED_SYSCTLS:
        with suppress(FileNotFoundError):  # The module br_netfilter is not loaded.
            settings[name] = Path("/proc/sys/net", name).read_text()
    return settings


def write_sysctls(settings: Mapping[str, str]) -> None:
    for name, value in settings.items():
        with suppress(FileNotFoundError):  # The kernel has no IPv6.
            Path("/proc/sys/net", name).write_text(value)


def create_devices(devices: Sequence[Device], stack: ExitStack) -> dict[str, int]:
    """Create the stand-ins, and return the descriptor through which the frames of each pass."""
    present = {name for _, name in socket.if_nameindex()}  # Each namespace has lo, and maybe sit0 or tunl0.
    ports = {device.port for device in devices}
    created = [device for device in devices if device.name not in present | ports]
    taps = {device.name: _open_tap(device.port or device.name, stack) for device in created}
    send([message.new_bridge(device.name, 1500) for device in created if device.port])
    requests = []
    for device in created:
        index = socket.if_nametoindex(device.name)
        if device.port:
            requests.append(message.set_link(device.port, master=index, up=True))
        # Without neighbour discovery, a packet leaves at once, and the copy sends none of its own.
        flags = message.LINK.pack(0, 0, index, IFF_NOARP, IFF_NOARP | IFF_MULTICAST)
        requests.append(request(rtnl.RTM_NEWLINK, 0, flags))
        requests.append(message.set_link(device.name, mac=device.mac, group=device.group))
    requests += [message.set_link(device.name, up=True) for device in devices]
    send(requests)
    return taps


def _open_tap(name: str, stack: ExitStack) -> int:
    tap = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    stack.callback(os.close, tap)
    fcntl.ioctl(tap, kernel.TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TAP | kernel.IFF_NO_PI))
    fcntl.ioctl(tap, kernel.TUNSETPERSIST, 1)  # The kernel deletes a namespace's devices faster all at once.
    return tap


def restore_routing(routing: Routing, devices: Iterable[Device]) -> None:
    indexes = {device.ifindex: socket.if_nametoindex(device.name) for device in devices}
    requests = []
    for index, text in routing.addresses:
        if index in indexes and not ip_interface(text).is_loopback:
            requests.append(message.address(indexes[index], text, add=True, routed=False))
    # A gateway must be reachable when its route is added.
    for route in sorted(routing.routes, key=_has_gateway):
        if all(index in indexes for index in route.list_devices()):
            requests.append(_add_route(route, indexes))
    # A gateway outlasts the route that has led to it, and only the routes behind it are then missing.
    send(requests, errno.EEXIST, errno.ENETUNREACH, errno.EHOSTUNREACH)
    with closing(Channel(0)) as channel:
        initial = channel.dump_by(dump_request(rtnl.RTM_GETRULE, bytes(RTMSG.size)))
    requests = [
        request(rtnl.RTM_DELRULE, 0, rule) for rule in initial if rule[0] == FAMILIES[routing.version]
    ]
    send([*requests, *(request(rtnl.RTM_NEWRULE, NLM_F_CREATE, rule) for rule in routing.rules)])


def _has_gateway(route: Route) -> bool:
    return any(kind in (routes.RTA_GATEWAY, routes.RTA_MULTIPATH) for kind, _ in route.fields)


def _add_route(route: Route, indexes: Mapping[int, int]) -> bytes:
    fields = dict(route.fields)
    if routes.RTA_OIF in fields:
        index = indexes[int.from_bytes(fields[routes.RTA_OIF], sys.byteorder)]
        fields[routes.RTA_OIF] = index.to_bytes(4, sys.byteorder)
    if routes.RTA_MULTIPATH in fields:
        fields[routes.RTA_MULTIPATH] = b"".join(
            NEXT_HOP.pack(NEXT_HOP.size + len(rest), flags & RTNH_F_ONLINK, 0, indexes[index]) + rest
            for index, flags, rest in _split_next_hops(fields[routes.RTA_MULTIPATH])
        )
    body = route.header + b"".join(attribute(kind, value) for kind, value in fields.items())
    return request(rtnl.RTM_NEWROUTE, NLM_F_CREATE | NLM_F_APPEND, body)


def send(requests: Sequence[bytes], *harmless: int) -> None:
    with closing(Channel(0)) as channel:
        for error in channel.run(requests):
            if error is not None and error.errno not in harmless:
                raise error
