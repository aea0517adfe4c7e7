"""Encode rtnetlink requests.

This module uses the constants of pyroute2, but packs the messages itself for speed. pyroute2 needs 350
microseconds to encode the request for one veth pair, which would slow down the creation of a hundred
namespaces.
"""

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

from vswitchctl.model.state.resources import ROUTE_PROTOCOL, RouteSpec, VethState

# These constants are defined in linux/netlink.h.
NLMSG_ERROR = 2
NLMSG_DONE = 3
NLA_F_NESTED = 1 << 15
NLA_TYPE_MASK = 0x3FFF
NLM_F_CAPPED = 0x100
NLM_F_ACK_TLVS = 0x200
NLMSGERR_ATTR_MSG = 1

# These constants are defined in linux/if_link.h, linux/rtnetlink.h, linux/ip.h and linux/pkt_sched.h.
IFLA_INFO_KIND = 1
IFLA_INFO_DATA = 2
VETH_INFO_PEER = 1
IFLA_BR_AGEING_TIME = 4
IFLA_BR_STP_STATE = 5
IFLA_BR_MCAST_SNOOPING = 23
IF_OPER_DORMANT = 5
IF_OPER_UP = 6
IFLA_INET6_ADDR_GEN_MODE = 8
IN6_ADDR_GEN_MODE_NONE = 1
IFLA_INET_CONF = 1
IPV4_DEVCONF_PROMOTE_SECONDARIES = 20
RTEXT_FILTER_SKIP_STATS = 8
RT_TABLE_MAIN = 254
RT_SCOPE_UNIVERSE = 0
RT_SCOPE_LINK = 253
RTN_UNICAST = 1
RT_TABLE_LOCAL = 255
RT_SCOPE_HOST = 254
RTN_LOCAL = 2
TC_H_INGRESS = 0xFFFFFFF1
RTM_F_FIB_MATCH = 0x2000
RTM_F_CLONED = 0x200

UNFINISHED = 0x76000001
"""The Linux interface group (IFLA_GROUP) in which devices are created, and which they leave once configured.

After a crash, this group therefore contains the half-configured devices.
"""

HOST_SIDE = 0x76000005
"""The interface group of the devices of `host-port` nodes, which have addresses in the root namespace."""

EXIT = 0x76000006
"""The interface group of the devices on which the host forwards for routers with `through_host`."""

STATE_GROUPS: dict[VethState, int] = {"any": 0x76000007, "held": 0x76000008}
"""The interface groups that record the `state` of a veth device, unless it must simply be up."""

ANY_NSID = 0xFFFFFFFF
"""The special namespace ID NETNSA_NSID_NOT_ASSIGNED (linux/net_namespace.h).

In a request, it asks the kernel to choose an ID. In a reply, it means that the namespace has no ID.
"""

LO_INDEX = 1
"""The ifindex of the loopback device, which is the same in every network namespace."""

# struct nlmsghdr: length, type, flags, sequence number, port ID
HEADER = struct.Struct("=IHHII")
# struct ifinfomsg: family, type, ifindex, flags, mask of the flags to change
LINK = struct.Struct("=BxHiII")
# struct ifaddrmsg: family, prefix length, flags, scope, ifindex
ADDRESS = struct.Struct("=BBBBi")
# struct rtmsg: family, destination length, source length, TOS, table, protocol, scope, type, flags
ROUTE = struct.Struct("=BBBBBBBBI")
# struct tcmsg: family, ifindex, handle, parent, info
QDISC = struct.Struct("=BxxxiIII")
# struct nlattr: length, type
ATTRIBUTE = struct.Struct("=HH")

_EMPTY_LINK_HEADER = bytes(LINK.size)
"""The link header of a request that selects its devices by an attribute instead of an ifindex."""

_NSID_HEADER = bytes(4)
"""An empty `struct rtgenmsg`, padded to four bytes."""


def attribute_numbers(message: type) -> dict[str, int]:
    """Map the netlink attribute names of a pyroute2 message class to their numeric type codes."""
    return {row[0]: number for number, row in enumerate(message.nla_map)}  # type: ignore[attr-defined]


IFLA = attribute_numbers(ifinfmsg)
IFA = attribute_numbers(ifaddrmsg)
RTA = attribute_numbers(rtmsg)
NETNSA = attribute_numbers(nsidmsg)


def attribute(kind: int, payload: bytes) -> bytes:
    """Encode one netlink attribute, padded to a multiple of four bytes."""
    padding = bytes(-len(payload) % 4)
    return ATTRIBUTE.pack(ATTRIBUTE.size + len(payload), kind) + payload + padding


def _nested(kind: int, *attributes: bytes) -> bytes:
    return attribute(kind | NLA_F_NESTED, b"".join(attributes))


def _text(kind: int, text: str) -> bytes:
    return attribute(kind, text.encode() + b"\0")


def _u32(kind: int, value: int) -> bytes:
    return attribute(kind, struct.pack("=I", value))


def request(kind: int, flags: int, body: bytes) -> bytes:
    """Encode a netlink request. The sequence number is filled in when the request is sent."""
    return HEADER.pack(HEADER.size + len(body), kind, NLM_F_REQUEST | NLM_F_ACK | flags, 0, 0) + body


def mac_bytes(mac: str) -> bytes:
    return bytes.fromhex(mac.replace(":", ""))


@dataclass(frozen=True, slots=True)
class VethPeer:
    """The settings for the peer interface of a new veth pair.

    To create the peer in another network namespace, set `descriptor` to a file descriptor of that namespace.
    """

    name: str
    mtu: int
    mac: str | None
    descriptor: int | None


def _new_link_attributes(name: str, mtu: int) -> bytes:
    """Encode the name, MTU and interface group of a new device.

    The device starts in a reserved interface group, so that vswitchctl can find a half-configured device
    after a crash.
    """
    return (
        _EMPTY_LINK_HEADER
        + _text(IFLA["IFLA_IFNAME"], name)
        + _u32(IFLA["IFLA_MTU"], mtu)
        + _u32(IFLA["IFLA_GROUP"], UNFINISHED)
    )


def new_veth(name: str, mtu: int, mac: str | None, peer: VethPeer) -> bytes:
    """Return the netlink request that creates a veth pair with both interfaces down.

    The kernel cannot create the peer and bring it up in a single request (ENOTCONN).
    """
    peer_end = _new_link_attributes(peer.name, peer.mtu)
    if peer.mac is not None:
        peer_end += attribute(IFLA["IFLA_ADDRESS"], mac_bytes(peer.mac))
    if peer.descriptor is not None:
        peer_end += _u32(IFLA["IFLA_NET_NS_FD"], peer.descriptor)
    info = _nested(
        IFLA["IFLA_LINKINFO"],
        attribute(IFLA_INFO_KIND, b"veth\0"),
        _nested(IFLA_INFO_DATA, _nested(VETH_INFO_PEER, peer_end)),
    )
    first_end = _new_link_attributes(name, mtu)
    if mac is not None:
        first_end += attribute(IFLA["IFLA_ADDRESS"], mac_bytes(mac))
    return request(rtnl.RTM_NEWLINK, NLM_F_CREATE | NLM_F_EXCL, first_end + info)


_PLAIN_BRIDGE = _nested(
    IFLA["IFLA_LINKINFO"],
    attribute(IFLA_INFO_KIND, b"bridge\0"),
    _nested(IFLA_INFO_DATA, _u32(IFLA_BR_STP_STATE, 0), attribute(IFLA_BR_MCAST_SNOOPING, b"\0")),
)


def set_stp(index: int, *, enabled: bool) -> bytes:
    """Return the request that turns the spanning tree protocol of a Linux bridge on or off."""
    options = _nested(IFLA_INFO_DATA, _u32(IFLA_BR_STP_STATE, enabled))
    info = _nested(IFLA["IFLA_LINKINFO"], attribute(IFLA_INFO_KIND, b"bridge\0"), options)
    return request(rtnl.RTM_NEWLINK, 0, LINK.pack(0, 0, index, 0, 0) + info)


def new_bridge(name: str, mtu: int) -> bytes:
    """Return the netlink request that creates a Linux bridge without STP and multicast snooping.

    The bridge is deliberately created with an MTU that is off by one. The caller must correct the MTU and
    bring the bridge up. This explicit MTU change stops the kernel from adjusting the MTU automatically
    (br_mtu_auto_adjust).
    """
    mtu_off_by_one = mtu ^ 1
    body = _new_link_attributes(name, mtu_off_by_one) + _PLAIN_BRIDGE
    return request(rtnl.RTM_NEWLINK, NLM_F_CREATE | NLM_F_EXCL, body)


def disable_stp_and_snooping(name: str) -> bytes:
    """Return the netlink request that turns off STP and multicast snooping on a Linux bridge.

    Without snooping, the bridge floods multicast frames to all ports.
    """
    body = _EMPTY_LINK_HEADER + _text(IFLA["IFLA_IFNAME"], name) + _PLAIN_BRIDGE
    return request(rtnl.RTM_NEWLINK, 0, body)


def disable_learning(name: str) -> bytes:
    """Return the request that turns off MAC learning on a Linux bridge.

    The request sets the ageing time to 0 (see br_fdb_update in net/bridge of Linux).
    """
    ageing = _nested(IFLA_INFO_DATA, _u32(IFLA_BR_AGEING_TIME, 0))
    info = _nested(IFLA["IFLA_LINKINFO"], attribute(IFLA_INFO_KIND, b"bridge\0"), ageing)
    return request(rtnl.RTM_NEWLINK, 0, _EMPTY_LINK_HEADER + _text(IFLA["IFLA_IFNAME"], name) + info)


def set_link(
    name: str,
    *,
    alias: str | None = None,
    up: bool | None = None,
    mtu: int | None = None,
    mac: str | None = None,
    master: int | None = None,
    group: int | None = None,
    index: int = 0,
) -> bytes:
    """Return the netlink request that changes the settings of a device.

    The device is identified by its ifindex if `index` is given, and otherwise by its name. `master` is the
    ifindex of the bridge to join, or 0 to leave the current bridge.
    """
    flags = IFF_UP if up else 0
    flags_to_change = 0 if up is None else IFF_UP
    body = LINK.pack(0, 0, index, flags, flags_to_change)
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
    return request(rtnl.RTM_NEWLINK, 0, body)


def set_dormant(name: str, dormant: bool) -> bytes:
    """Return the request that makes a device report no link even while it is up, or that ends this mode.

    Ending the mode does not change the operational state, so the request sets that too. See operstates.rst in
    the documentation of Linux.
    """
    state = IF_OPER_DORMANT if dormant else IF_OPER_UP
    body = _EMPTY_LINK_HEADER + _text(IFLA["IFLA_IFNAME"], name)
    body += attribute(IFLA["IFLA_OPERSTATE"], bytes([state]))
    body += attribute(IFLA["IFLA_LINKMODE"], bytes([dormant]))
    return request(rtnl.RTM_NEWLINK, 0, body)


def disable_link_local(name: str) -> bytes:
    """Return the request that turns off a device's automatic IPv6 link-local address.

    A device that only forwards frames needs no address.
    """
    inner = _nested(socket.AF_INET6, attribute(IFLA_INET6_ADDR_GEN_MODE, bytes([IN6_ADDR_GEN_MODE_NONE])))
    body = _EMPTY_LINK_HEADER + _text(IFLA["IFLA_IFNAME"], name) + _nested(IFLA["IFLA_AF_SPEC"], inner)
    return request(rtnl.RTM_NEWLINK, 0, body)


def promote_secondaries(index: int) -> bytes:
    """Return the request that enables the sysctl promote_secondaries on a device.

    Without this setting, deleting a primary IPv4 address also deletes the secondary addresses in its subnet
    (see ip-sysctl in the Linux docs).
    """
    setting = _nested(IFLA_INET_CONF, _u32(IPV4_DEVCONF_PROMOTE_SECONDARIES, 1))
    inner = _nested(IFLA["IFLA_AF_SPEC"], _nested(socket.AF_INET, setting))
    return request(rtnl.RTM_NEWLINK, 0, LINK.pack(0, 0, index, 0, 0) + inner)


def delete_group(group: int) -> bytes:
    """Return the request that deletes all devices of a device group.

    The kernel then waits for only one RCU grace period (31 ms) in total, instead of once per device.
    """
    return request(rtnl.RTM_DELLINK, 0, _EMPTY_LINK_HEADER + _u32(IFLA["IFLA_GROUP"], group))


def address(index: int, text: str, *, add: bool, routed: bool = True) -> bytes:
    """Return the netlink request that adds or deletes an IP address.

    The attribute IFA_PROTO tags the address as added by vswitchctl, even if the address already exists. IPv6
    duplicate address detection is skipped. If `routed` is true, the kernel adds a connected route for the
    subnet.
    """
    interface = ip_interface(text)
    family = socket.AF_INET if interface.version == 4 else socket.AF_INET6
    body = ADDRESS.pack(family, interface.network.prefixlen, 0, RT_SCOPE_UNIVERSE, index)
    packed = interface.ip.packed
    body += attribute(IFA["IFA_LOCAL"], packed) + attribute(IFA["IFA_ADDRESS"], packed)
    if not add:
        return request(rtnl.RTM_DELADDR, 0, body)
    flags = IFA_F_NODAD if interface.version == 6 else 0
    if not routed:
        flags |= IFA_F_NOPREFIXROUTE
    if flags:
        body += _u32(IFA["IFA_FLAGS"], flags)
    body += attribute(IFA["IFA_PROTO"], bytes([ROUTE_PROTOCOL]))
    return request(rtnl.RTM_NEWADDR, NLM_F_CREATE | NLM_F_REPLACE, body)


def route(spec: RouteSpec, *, add: bool, device: int = 0, replace: bool = False) -> bytes:
    """Return the request that adds or deletes a route in the main routing table.

    The route carries the protocol number of vswitchctl. `device` is the ifindex of the output device for a
    route without a gateway. If `replace` is true, the route replaces an existing route to the same
    destination.
    """
    target = ip_network(spec.to)
    family = socket.AF_INET if target.version == 4 else socket.AF_INET6
    scope = RT_SCOPE_UNIVERSE if spec.via else RT_SCOPE_LINK
    body = _route_header(family, target.prefixlen, protocol=ROUTE_PROTOCOL, scope=scope)
    if spec.via:
        body += attribute(RTA["RTA_GATEWAY"], ip_address(spec.via).packed)
    if device:
        body += _u32(RTA["RTA_OIF"], device)
    if target.prefixlen:
        body += attribute(RTA["RTA_DST"], target.network_address.packed)
    if add:
        return request(rtnl.RTM_NEWROUTE, NLM_F_CREATE | (NLM_F_REPLACE if replace else NLM_F_EXCL), body)
    return request(rtnl.RTM_DELROUTE, 0, body)


def _route_header(family: int, prefix_length: int, *, protocol: int, scope: int) -> bytes:
    """Encode the header of a unicast route in the main table, without a source prefix, a TOS or flags."""
    return ROUTE.pack(family, prefix_length, 0, 0, RT_TABLE_MAIN, protocol, scope, RTN_UNICAST, 0)


def delete_advertised_default_route(device: int) -> bytes:
    """Return the request that deletes an IPv6 default route that a device learned from an advertisement."""
    head = _route_header(socket.AF_INET6, 0, protocol=rtnl.rt_proto["ra"], scope=RT_SCOPE_UNIVERSE)
    return request(rtnl.RTM_DELROUTE, 0, head + _u32(RTA["RTA_OIF"], device))


def new_nsid(descriptor: int) -> bytes:
    """Return the netlink request that assigns an ID (nsid) to a network namespace.

    The ID is valid only in the namespace from which the request is sent.
    """
    body = _NSID_HEADER + _u32(NETNSA["NETNSA_FD"], descriptor)
    return request(rtnl.RTM_NEWNSID, 0, body + _u32(NETNSA["NETNSA_NSID"], ANY_NSID))


def get_nsid(descriptor: int) -> bytes:
    """Return the request that reads the ID (nsid) of a namespace. `parse_nsid` decodes the reply."""
    return request(rtnl.RTM_GETNSID, 0, _NSID_HEADER + _u32(NETNSA["NETNSA_FD"], descriptor))


def get_link(index: int) -> bytes:
    """Return the request that reads one device. `parse_link` decodes the reply."""
    body = LINK.pack(0, 0, index, 0, 0) + _u32(IFLA["IFLA_EXT_MASK"], RTEXT_FILTER_SKIP_STATS)
    return request(rtnl.RTM_GETLINK, 0, body)


def dump(kind: int) -> bytes:
    """Return the request that lists all links, addresses, routes or qdiscs.

    `kind` is RTM_GETLINK, RTM_GETADDR, RTM_GETROUTE or RTM_GETQDISC.
    """
    body = bytes(QDISC.size if kind == rtnl.RTM_GETQDISC else LINK.size)
    if kind == rtnl.RTM_GETLINK:
        body += _u32(IFLA["IFLA_EXT_MASK"], RTEXT_FILTER_SKIP_STATS)
    return HEADER.pack(HEADER.size + len(body), kind, NLM_F_REQUEST | NLM_F_DUMP, 0, 0) + body
