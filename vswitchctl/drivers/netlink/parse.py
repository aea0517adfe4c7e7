"""Decode the attributes of rtnetlink messages that the driver uses.

pyroute2 is too slow for this task. It needs 590 microseconds to decode one device, and a host has hundreds of
devices.
"""

import errno
import os
import socket
import struct
import sys
from collections.abc import Container, Iterable, Iterator
from dataclasses import dataclass, field
from ipaddress import ip_address

from pyroute2.netlink.rtnl.ifinfmsg import IFF_UP

from vswitchctl.drivers.netlink.message import (
    ADDRESS,
    ANY_NSID,
    ATTRIBUTE,
    EXIT,
    HEADER,
    HOST_SIDE,
    IFA,
    IFLA,
    IFLA_BR_MCAST_SNOOPING,
    IFLA_BR_STP_STATE,
    IFLA_INFO_DATA,
    IFLA_INFO_KIND,
    LINK,
    NETNSA,
    NLA_TYPE_MASK,
    NLM_F_ACK_TLVS,
    NLM_F_CAPPED,
    NLMSGERR_ATTR_MSG,
    QDISC,
    ROUTE,
    RT_SCOPE_UNIVERSE,
    RT_TABLE_MAIN,
    RTA,
    RTM_F_CLONED,
    TC_H_INGRESS,
    UNFINISHED,
)
from vswitchctl.model.document.releases import parse_version
from vswitchctl.model.state.resources import ROUTE_PROTOCOL, Owner, RouteSpec, parse_alias
from vswitchctl.runtime.memo import function_cache

CREATED_KINDS = ("veth", "bridge")
"""The driver creates devices of these kinds."""

# These attributes are defined in linux/if_link.h since Linux 4.16.
IFLA_TUN_OWNER = 1
IFLA_TUN_TYPE = 3
IFLA_TUN_PERSIST = 6

# These are defined in linux/if_link.h and linux/if_bridge.h.
IFLA_INFO_SLAVE_KIND = 4
IFLA_INFO_SLAVE_DATA = 5
IFLA_BRPORT_STATE = 1
BR_STATE_FORWARDING = 3
BR_STATE_BLOCKING = 4
BR_KERNEL_STP = 1

TAP = "tun"
"""The kernel reports this link kind for both TUN and TAP devices (drivers/net/tun.c)."""


def attributes(data: bytes, at: int) -> dict[int, bytes]:
    """Decode the netlink attributes that start at offset `at`, and return their payloads by type."""
    payloads: dict[int, bytes] = {}
    end = len(data)
    while at + 4 <= end:
        length, kind = ATTRIBUTE.unpack_from(data, at)
        if length < 4:
            break
        payloads[kind & NLA_TYPE_MASK] = data[at + 4 : at + length]
        at += (length + 3) & ~3  # Skip the padding to a multiple of 4 bytes.
    return payloads


def list_attributes(data: bytes) -> Iterator[bytes]:
    """Yield the payloads of a list, whose attributes all have the same type."""
    at = 0
    while at < len(data):
        length, _ = ATTRIBUTE.unpack_from(data, at)
        yield data[at + 4 : at + length]
        at += (length + 3) & ~3


@dataclass(frozen=True, slots=True)
class Tun:
    """Holds the settings of a TUN device.

    `user` is the user ID that may open the device, or None for root. `kept` is true if the device is
    persistent.
    """

    user: int | None
    kept: bool


def _parse_tun(data: bytes) -> Tun | None:
    fields = attributes(data, 0)
    if fields.get(IFLA_TUN_TYPE) != b"\x01":  # Type 1 is IFF_TUN and type 2 is IFF_TAP (linux/if_tun.h).
        return None
    user = fields.get(IFLA_TUN_OWNER)
    return Tun(
        user=None if user is None else int.from_bytes(user, sys.byteorder),
        kept=any(fields.get(IFLA_TUN_PERSIST, b"")),
    )


@dataclass(frozen=True, slots=True)
class Link:
    """Describes a network device as the kernel reports it.

    - `kind` is the link kind, such as 'veth' or 'bridge', and may be empty.
    - `peer` is the ifindex of a veth interface's peer, or 0 if there is no peer.
    - `peer_nsid` is the ID of the peer's namespace, or None if both interfaces share a namespace.
    - `stp` and `multicast_snooping` apply only to bridges. `kernel_stp` is false if a program runs STP.
    - `is_settled` is true for a bridge port that forwards, or that STP blocks in favour of another path.
    - `promiscuous` is true if a program or a switch receives all frames of the device.
    - `qdisc` is the kind of the root qdisc. A change causes a tc event, and no event of the device.
    - `tun` holds the settings of a TUN device, and is None for a TAP device.
    - `owner` is the object that the alias of a veth interface or bridge names, such as the node 'nodes/web1'.
    - `marked` is the same, but also for a TUN or TAP device.
    """

    index: int
    name: str
    up: bool
    mtu: int
    mac: str
    alias: str
    master: int
    peer: int
    kind: str
    group: int
    peer_nsid: int | None = None
    stp: bool = False
    multicast_snooping: bool = False
    promiscuous: bool = False
    qdisc: str = ""
    tun: Tun | None = None
    kernel_stp: bool = False
    is_settled: bool = False
    owner: Owner | None = field(init=False, compare=False)
    marked: Owner | None = field(init=False, compare=False)

    def __post_init__(self) -> None:
        owner = parse_alias(self.alias) if self.kind in CREATED_KINDS else None
        marked = owner
        if tap_mark := self.tap_mark:
            marked, _ = tap_mark
        object.__setattr__(self, "owner", owner)
        object.__setattr__(self, "marked", marked)

    @property
    def tap_mark(self) -> tuple[Owner, str] | None:
        """Parse the interface alias of a managed TAP device into (owner, original bridge).

        The owner is the topology object, such as a VM, that uses the device. The original bridge is the Linux
        bridge that libvirt chose, or '' if there was none. Return None for all other devices.
        """
        return parse_tap_mark(self.alias) if self.kind == TAP else None

    @property
    def is_host_side(self) -> bool:
        """Check whether this is the device of a `host-port` node, or the host's end of an exit."""
        return self.group in (HOST_SIDE, EXIT) and self.owner is not None

    @property
    def unfinished(self) -> bool:
        """Return whether the daemon created this device but crashed before configuring it."""
        return self.group == UNFINISHED and not self.alias and self.kind in CREATED_KINDS


def parse_tap_mark(alias: str) -> tuple[Owner, str] | None:
    """Parse the alias of a TAP device as `Link.tap_mark` describes."""
    owner_alias, _, original_bridge = alias.partition(" ")
    owner = parse_alias(owner_alias)
    return None if owner is None else (owner, original_bridge)


def parse_ingress_index(body: bytes) -> int | None:
    """Return the device's ifindex if an RTM_NEWQDISC message describes an ingress qdisc, or else None."""
    _, index, _, parent, _ = QDISC.unpack_from(body)
    return index if parent == TC_H_INGRESS else None


def parse_link(body: bytes) -> Link:
    """Decode the body of an RTM_NEWLINK message."""
    _, _, index, flags, _ = LINK.unpack_from(body)
    fields = attributes(body, LINK.size)

    def number(name: str) -> int:
        return int.from_bytes(fields.get(IFLA[name], b""), sys.byteorder)

    def text(name: str) -> str:
        return fields.get(IFLA[name], b"").rstrip(b"\0").decode(errors="replace")

    info = attributes(fields.get(IFLA["IFLA_LINKINFO"], b""), 0)
    kind = info.get(IFLA_INFO_KIND, b"").rstrip(b"\0").decode(errors="replace")
    options = attributes(info.get(IFLA_INFO_DATA, b""), 0) if kind == "bridge" else {}
    is_bridge_port = info.get(IFLA_INFO_SLAVE_KIND) == b"bridge\0"
    port = attributes(info.get(IFLA_INFO_SLAVE_DATA, b""), 0) if is_bridge_port else {}
    # A bridge option is an integer, so it is on if any of its bytes is not zero.
    return Link(
        index=index,
        name=text("IFLA_IFNAME"),
        up=bool(flags & IFF_UP),
        mtu=number("IFLA_MTU"),
        mac=fields.get(IFLA["IFLA_ADDRESS"], b"").hex(":"),
        alias=text("IFLA_IFALIAS"),
        master=number("IFLA_MASTER"),
        peer=number("IFLA_LINK"),
        group=number("IFLA_GROUP"),
        promiscuous=number("IFLA_PROMISCUITY") > 0,
        qdisc=text("IFLA_QDISC"),
        kind=kind,
        peer_nsid=number("IFLA_LINK_NETNSID") if IFLA["IFLA_LINK_NETNSID"] in fields else None,
        stp=any(options.get(IFLA_BR_STP_STATE, b"")),
        multicast_snooping=any(options.get(IFLA_BR_MCAST_SNOOPING, b"")),
        tun=_parse_tun(info.get(IFLA_INFO_DATA, b"")) if kind == TAP else None,
        kernel_stp=int.from_bytes(options.get(IFLA_BR_STP_STATE, b""), sys.byteorder) == BR_KERNEL_STP,
        is_settled=int.from_bytes(port.get(IFLA_BRPORT_STATE, b""))
        in (BR_STATE_FORWARDING, BR_STATE_BLOCKING),
    )


def parse_nsid(body: bytes) -> int | None:
    """Decode the namespace ID in the reply to `get_nsid`. Return None if the namespace has no ID."""
    number = int.from_bytes(attributes(body, 4).get(NETNSA["NETNSA_NSID"], b""), sys.byteorder)
    return None if number == ANY_NSID else number


@dataclass(frozen=True, slots=True)
class Address:
    """Describes an IP address of a device, such as '10.1.0.11/24'.

    `protocol` identifies what added the address (IFA_PROTO), and is None if the kernel does not report it.
    """

    index: int
    text: str
    scope: int
    protocol: int | None


def parse_address(body: bytes) -> Address:
    """Decode the body of an RTM_NEWADDR or RTM_DELADDR message."""
    _, length, _, scope, index = ADDRESS.unpack_from(body)
    fields = attributes(body, ADDRESS.size)
    packed = fields.get(IFA["IFA_LOCAL"]) or fields.get(IFA["IFA_ADDRESS"]) or bytes(4)
    protocol = fields.get(IFA["IFA_PROTO"])
    return Address(index, f"{_format_address(packed)}/{length}", scope, protocol[0] if protocol else None)


@function_cache(maxsize=16384)
def _format_address(packed: bytes) -> str:
    """Format a packed IP address as text.

    The result is cached, because all namespaces have the same loopback addresses and each address is read
    several times.
    """
    return str(ip_address(packed))


def marked_addresses(bodies: Iterable[bytes]) -> Iterator[Address]:
    """Parse a netlink address dump, and yield the IP addresses that vswitchctl added.

    vswitchctl tags its addresses with the attribute IFA_PROTO, which requires Linux 5.18 or a backport. The
    kernel tags only its IPv6 addresses, so a namespace without IPv6 may have no tag at all. With an older
    kernel and without any tag, yield all global addresses.
    """
    addresses = [parse_address(body) for body in bodies]
    is_new_kernel = parse_version(os.uname().release) >= (5, 18)
    if is_new_kernel or any(address.protocol is not None for address in addresses):
        yield from (address for address in addresses if address.protocol == ROUTE_PROTOCOL)
    else:
        yield from (address for address in addresses if address.scope == RT_SCOPE_UNIVERSE)


def parse_link_header(body: bytes) -> tuple[int, int]:
    """Return the address family and the ifindex from the header of a link message."""
    family, _, index, _, _ = LINK.unpack_from(body)
    return family, index


def is_foreign_route(body: bytes) -> bool:
    protocol = body[5]  # The field rtm_protocol of struct rtmsg.
    return protocol != ROUTE_PROTOCOL


def parse_route(body: bytes, devices: Container[int] | None = None) -> RouteSpec | None:
    """Decode a route that vswitchctl has added to the main table. Return None for other routes.

    Cached copies of a route (RTM_F_CLONED) are ignored too. The kernel creates such copies, for example to
    store an IPv6 path MTU. If `devices` is given, a route counts only if it uses one of these ifindexes.
    """
    family, length, _, _, table, protocol, _, _, flags = ROUTE.unpack_from(body)
    if protocol != ROUTE_PROTOCOL or table != RT_TABLE_MAIN or flags & RTM_F_CLONED:
        return None
    fields = attributes(body, ROUTE.size)
    device = int.from_bytes(fields.get(RTA["RTA_OIF"], b""), sys.byteorder)
    if devices is not None and device not in devices:
        return None
    return route_spec(family, length, fields)


def route_spec(family: int, length: int, fields: dict[int, bytes]) -> RouteSpec:
    """Decode the destination and the gateway of a route, whose prefix has `length` bits."""
    gateway = fields.get(RTA["RTA_GATEWAY"])
    zero_address = bytes(4 if family == socket.AF_INET else 16)
    target = ip_address(fields.get(RTA["RTA_DST"], zero_address))
    return RouteSpec(f"{target}/{length}", "" if gateway is None else str(ip_address(gateway)))


def messages(data: bytes) -> Iterator[tuple[int, int, int, bytes]]:
    """Yield the type, flags, sequence number and body of each netlink message in a datagram."""
    # A header has 16 bytes. The literal is faster than `HEADER.size` in this loop.
    at = 0
    while at + 16 <= len(data):
        length, kind, flags, sequence, _ = HEADER.unpack_from(data, at)
        if length < 16:
            break
        yield kind, flags, sequence, data[at + 16 : at + length]
        at += (length + 3) & ~3  # Skip the padding to a multiple of 4 bytes.


def parse_error(flags: int, body: bytes) -> OSError | None:
    """Decode an NLMSG_ERROR message. Return None if the message is an acknowledgement.

    The error includes the kernel's extended error text, if the message has such a text.
    """
    (negative_errno,) = struct.unpack_from("=i", body)
    number = -negative_errno
    if number == 0:
        return None
    explanation = _parse_explanation(flags, body) if flags & NLM_F_ACK_TLVS else ""
    return kernel_error(number, explanation)


def _parse_explanation(flags: int, body: bytes) -> str:
    # The attributes follow the 4-byte error number and a copy of the request, or only of its header.
    request_length, *_ = HEADER.unpack_from(body, 4)
    padded_length = (request_length + 3) & ~3
    copy_length = HEADER.size if flags & NLM_F_CAPPED else padded_length
    text = attributes(body, 4 + copy_length).get(NLMSGERR_ATTR_MSG, b"")
    return text.rstrip(b"\0").decode(errors="replace")


def kernel_error(number: int, explanation: str) -> OSError:
    """Return the error for a refused request, with the errno's name and the kernel's explanation."""
    name = errno.errorcode.get(number, str(number))
    return OSError(number, f"{os.strerror(number)} ({name})" + (f": {explanation}" if explanation else ""))
