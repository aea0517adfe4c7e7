"""Encode rtnetlink requests. Numbers come from pyroute2.

Packing is done here, since it is on the hot path: pyroute2 takes 350 us for the message that creates a veth
pair, which would delay a hundred namespaces.
"""

from __future__ import annotations

import socket
import struct
from dataclasses import dataclass
from ipaddress import ip_address, ip_interface, ip_network

from pyroute2.netlink import (
    NLM_F_ACK,
    NLM_F_CREATE,
    NLM_F_DUMP,
    NLM_F_EXCL,
    NLM_F_REPLACE,
    NLM_F_REQUEST,
    rtnl,
)
from pyroute2.netlink.rtnl.ifaddrmsg import IFA_F_NODAD, IFA_F_NOPREFIXROUTE, ifaddrmsg
from pyroute2.netlink.rtnl.ifinfmsg import IFF_UP, ifinfmsg
from pyroute2.netlink.rtnl.nsidmsg import nsidmsg
from pyroute2.netlink.rtnl.rtmsg import rtmsg

from vswitchctl.model.state.resources import ROUTE_PROTOCOL, RouteSpec

NLMSG_ERROR, NLMSG_DONE, NLMSG_OVERRUN = 2, 3, 4
NLA_F_NESTED, NLA_TYPE_MASK = 1 << 15, 0x3FFF
NLM_F_CAPPED, NLM_F_ACK_TLVS = 0x100, 0x200
NLMSGERR_ATTR_MSG = 1
"""linux/netlink.h."""

IFLA_INFO_KIND, IFLA_INFO_DATA, VETH_INFO_PEER = 1, 2, 1
IFLA_BR_AGEING_TIME, IFLA_BR_STP_STATE, IFLA_BR_MCAST_SNOOPING = 4, 5, 23
IFLA_INET6_ADDR_GEN_MODE, IN6_ADDR_GEN_MODE_NONE = 8, 1
IFLA_INET_CONF, IPV4_DEVCONF_PROMOTE_SECONDARIES = 1, 20
RTEXT_FILTER_SKIP_STATS = 8
RT_TABLE_MAIN, RT_SCOPE_UNIVERSE, RT_SCOPE_LINK, RTN_UNICAST = 254, 0, 253, 1
RT_TABLE_LOCAL, RT_SCOPE_HOST, RTN_LOCAL = 255, 254, 2
TC_H_INGRESS, RTM_F_FIB_MATCH, RTM_F_CLONED = 0xFFFFFFF1, 0x2000, 0x200
"""linux/if_link.h, linux/rtnetlink.h, linux/ip.h, linux/pkt_sched.h."""

UNFINISHED, DOOMED = 0x76000001, 0x76000002
"""Device groups (IFLA_GROUP): created and not marked yet; about to be deleted. Marking clears the group."""

ANY_NSID = 0xFFFFFFFF
"""NETNSA_NSID_NOT_ASSIGNED of linux/net_namespace.h: allocate an id; in an answer, the namespace has none."""

LO_INDEX = 1
"""Loopback is the first device of every network namespace."""

HEADER = struct.Struct("=IHHII")
LINK = struct.Struct("=BxHiII")
ADDRESS = struct.Struct("=BBBBi")
ROUTE = struct.Struct("=BBBBBBBBI")
QDISC = struct.Struct("=BxxxiIII")
ATTRIBUTE = struct.Struct("=HH")


def numbers(message: type) -> dict[str, int]:
    """Attributes of one of pyroute2's messages: name -> number."""
    return {row[0]: number for number, row in enumerate(message.nla_map)}  # type: ignore[attr-defined]


IFLA, IFA, RTA, NETNSA = (numbers(kind) for kind in (ifinfmsg, ifaddrmsg, rtmsg, nsidmsg))


def attribute(kind: int, payload: bytes) -> bytes:
    """One attribute, padded to four bytes."""
    return ATTRIBUTE.pack(4 + len(payload), kind) + payload + bytes(-len(payload) % 4)


def _nested(kind: int, *attributes: bytes) -> bytes:
    return attribute(kind | NLA_F_NESTED, b"".join(attributes))


def _text(kind: int, text: str) -> bytes:
    return attribute(kind, text.encode() + b"\0")


def _u32(kind: int, value: int) -> bytes:
    return attribute(kind, struct.pack("=I", value))


def _message(kind: int, flags: int, body: bytes) -> bytes:
    """A request without a sequence number, which `Channel` fills in."""
    return HEADER.pack(16 + len(body), kind, NLM_F_REQUEST | NLM_F_ACK | flags, 0, 0) + body


request = _message
"""A request of any kind: its type, flags and body."""


def mac_bytes(mac: str) -> bytes:
    return bytes.fromhex(mac.replace(":", ""))


@dataclass(frozen=True, slots=True)
class VethPeer:
    """The far end of a new veth pair. descriptor: of its namespace, None for that of the near end."""

    name: str
    mtu: int
    mac: str | None
    descriptor: int | None


def _new(name: str, mtu: int) -> bytes:
    """Attributes of every new device. It has no alias yet, so its group marks it as owned."""
    return (
        LINK.pack(0, 0, 0, 0, 0)
        + _text(IFLA["IFLA_IFNAME"], name)
        + _u32(IFLA["IFLA_MTU"], mtu)
        + _u32(IFLA["IFLA_GROUP"], UNFINISHED)
    )


def new_veth(name: str, mtu: int, mac: str | None, peer: VethPeer) -> bytes:
    """Create a veth pair, both ends down: a peer that is created up fails with ENOTCONN."""
    inner = _new(peer.name, peer.mtu)
    if peer.mac is not None:
        inner += attribute(IFLA["IFLA_ADDRESS"], mac_bytes(peer.mac))
    if peer.descriptor is not None:
        inner += _u32(IFLA["IFLA_NET_NS_FD"], peer.descriptor)
    info = _nested(
        IFLA["IFLA_LINKINFO"],
        attribute(IFLA_INFO_KIND, b"veth\0"),
        _nested(IFLA_INFO_DATA, _nested(VETH_INFO_PEER, inner)),
    )
    outer = _new(name, mtu)
    if mac is not None:
        outer += attribute(IFLA["IFLA_ADDRESS"], mac_bytes(mac))
    return _message(rtnl.RTM_NEWLINK, NLM_F_CREATE | NLM_F_EXCL, outer + info)


def new_bridge(name: str, mtu: int) -> bytes:
    """Create a Linux bridge with the settings of `plain_bridge`, down, with an MTU other than `mtu`.

    Setting the MTU to `mtu` later is then a change, and only that turns off the kernel's br_mtu_auto_adjust.
    """
    return _message(rtnl.RTM_NEWLINK, NLM_F_CREATE | NLM_F_EXCL, _new(name, mtu ^ 1) + _PLAIN_BRIDGE)


def plain_bridge(name: str) -> bytes:
    """Turn off STP and multicast snooping of a bridge, so that it floods unknown destinations."""
    body = LINK.pack(0, 0, 0, 0, 0) + _text(IFLA["IFLA_IFNAME"], name) + _PLAIN_BRIDGE
    return _message(rtnl.RTM_NEWLINK, 0, body)


_PLAIN_BRIDGE = _nested(
    IFLA["IFLA_LINKINFO"],
    attribute(IFLA_INFO_KIND, b"bridge\0"),
    _nested(IFLA_INFO_DATA, _u32(IFLA_BR_STP_STATE, 0), attribute(IFLA_BR_MCAST_SNOOPING, b"\0")),
)


def no_learning(name: str) -> bytes:
    """Turn off MAC learning of a bridge by an ageing time of 0: br_fdb_update in Linux' net/bridge."""
    ageing = _nested(IFLA_INFO_DATA, _u32(IFLA_BR_AGEING_TIME, 0))
    info = _nested(IFLA["IFLA_LINKINFO"], attribute(IFLA_INFO_KIND, b"bridge\0"), ageing)
    return _message(rtnl.RTM_NEWLINK, 0, LINK.pack(0, 0, 0, 0, 0) + _text(IFLA["IFLA_IFNAME"], name) + info)


def set_link(
    name: str,
    *,
    alias: str | None = None,
    up: bool = False,
    mtu: int | None = None,
    mac: str | None = None,
    master: int | None = None,
    group: int | None = None,
    index: int = 0,
) -> bytes:
    """Change a device by name (or by index). master: an ifindex, 0 for none."""
    flags = IFF_UP if up else 0
    body = LINK.pack(0, 0, index, flags, flags)
    if not index:
        body += _text(IFLA["IFLA_IFNAME"], name)
    if alias is not None:
        body += attribute(IFLA["IFLA_IFALIAS"], alias.encode())
    if mtu is not None:
        body += _u32(IFLA["IFLA_MTU"], mtu)
    if mac is not None:
        body += attribute(IFLA["IFLA_ADDRESS"], mac_bytes(mac))
    if master is not None:
        body += _u32(IFLA["IFLA_MASTER"], master)
    if group is not None:
        body += _u32(IFLA["IFLA_GROUP"], group)
    return _message(rtnl.RTM_NEWLINK, 0, body)


def no_link_local(name: str) -> bytes:
    """Turn off the automatic IPv6 link-local address: the device only forwards frames."""
    inner = _nested(socket.AF_INET6, attribute(IFLA_INET6_ADDR_GEN_MODE, bytes([IN6_ADDR_GEN_MODE_NONE])))
    body = LINK.pack(0, 0, 0, 0, 0) + _text(IFLA["IFLA_IFNAME"], name) + _nested(IFLA["IFLA_AF_SPEC"], inner)
    return _message(rtnl.RTM_NEWLINK, 0, body)


def promote_secondaries(index: int) -> bytes:
    """Set promote_secondaries (ip-sysctl): else an IPv4 address takes the later ones of its subnet along."""
    setting = _nested(IFLA_INET_CONF, _u32(IPV4_DEVCONF_PROMOTE_SECONDARIES, 1))
    inner = _nested(IFLA["IFLA_AF_SPEC"], _nested(socket.AF_INET, setting))
    return _message(rtnl.RTM_NEWLINK, 0, LINK.pack(0, 0, index, 0, 0) + inner)


def delete_group(group: int) -> bytes:
    """Delete all devices of a group at once: one RCU grace period for all instead of 31 ms for each."""
    return _message(rtnl.RTM_DELLINK, 0, LINK.pack(0, 0, 0, 0, 0) + _u32(IFLA["IFLA_GROUP"], group))


def address(index: int, text: str, *, add: bool, routed: bool = True) -> bytes:
    """Add or delete an address with our protocol number, without duplicate address detection (DAD) for IPv6.

    An existing address without that number gets it. routed: the kernel adds the subnet's connected route.
    """
    interface = ip_interface(text)
    family = socket.AF_INET if interface.version == 4 else socket.AF_INET6
    body = ADDRESS.pack(family, interface.network.prefixlen, 0, RT_SCOPE_UNIVERSE, index)
    packed = interface.ip.packed
    body += attribute(IFA["IFA_LOCAL"], packed) + attribute(IFA["IFA_ADDRESS"], packed)
    if not add:
        return _message(rtnl.RTM_DELADDR, 0, body)
    flags = (IFA_F_NODAD if interface.version == 6 else 0) | (0 if routed else IFA_F_NOPREFIXROUTE)
    if flags:
        body += _u32(IFA["IFA_FLAGS"], flags)
    body += attribute(IFA["IFA_PROTO"], bytes([ROUTE_PROTOCOL]))
    return _message(rtnl.RTM_NEWADDR, NLM_F_CREATE | NLM_F_REPLACE, body)


def route(spec: RouteSpec, *, add: bool, device: int = 0, replace: bool = False) -> bytes:
    """Add or delete a route with our protocol number in the main table.

    device: the output device's ifindex, for a route without a gateway. replace: replace an existing route to
    the same destination.
    """
    target = ip_network(spec.to)
    family = socket.AF_INET if target.version == 4 else socket.AF_INET6
    scope = RT_SCOPE_UNIVERSE if spec.via else RT_SCOPE_LINK
    head = (family, target.prefixlen, 0, 0, RT_TABLE_MAIN, ROUTE_PROTOCOL, scope, RTN_UNICAST, 0)
    body = ROUTE.pack(*head)
    if spec.via:
        body += attribute(RTA["RTA_GATEWAY"], ip_address(spec.via).packed)
    if device:
        body += _u32(RTA["RTA_OIF"], device)
    if target.prefixlen:
        body += attribute(RTA["RTA_DST"], target.network_address.packed)
    if add:
        return _message(rtnl.RTM_NEWROUTE, NLM_F_CREATE | (NLM_F_REPLACE if replace else NLM_F_EXCL), body)
    return _message(rtnl.RTM_DELROUTE, 0, body)


def delete_advertised_default_route() -> bytes:
    """Delete one IPv6 default route that the kernel has learned from a router advertisement."""
    protocol = rtnl.rt_proto["ra"]
    head = ROUTE.pack(socket.AF_INET6, 0, 0, 0, RT_TABLE_MAIN, protocol, RT_SCOPE_UNIVERSE, RTN_UNICAST, 0)
    return _message(rtnl.RTM_DELROUTE, 0, head)


def new_nsid(descriptor: int) -> bytes:
    """Assign a namespace an id (nsid) in the caller's namespace."""
    body = bytes(4) + _u32(NETNSA["NETNSA_FD"], descriptor)
    return _message(rtnl.RTM_NEWNSID, 0, body + _u32(NETNSA["NETNSA_NSID"], ANY_NSID))


def get_nsid(descriptor: int) -> bytes:
    """Ask for that id; `parse_nsid` reads the answer."""
    return _message(rtnl.RTM_GETNSID, 0, bytes(4) + _u32(NETNSA["NETNSA_FD"], descriptor))


def get_link(index: int) -> bytes:
    """Ask for one device; `parse_link` reads the answer."""
    body = LINK.pack(0, 0, index, 0, 0) + _u32(IFLA["IFLA_EXT_MASK"], RTEXT_FILTER_SKIP_STATS)
    return _message(rtnl.RTM_GETLINK, 0, body)


def dump(kind: int) -> bytes:
    """Ask for every link (RTM_GETLINK), address, route or qdisc (RTM_GETADDR, RTM_GETROUTE, RTM_GETQDISC)."""
    body = bytes(QDISC.size if kind == rtnl.RTM_GETQDISC else LINK.size)
    if kind == rtnl.RTM_GETLINK:
        body += _u32(IFLA["IFLA_EXT_MASK"], RTEXT_FILTER_SKIP_STATS)
    return HEADER.pack(16 + len(body), kind, NLM_F_REQUEST | NLM_F_DUMP, 0, 0) + body
