"""Read the host's network devices, routes and neighbours without root privileges."""

import socket
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing
from ipaddress import IPv4Address, IPv4Interface, IPv4Network
from pathlib import Path
from typing import Any, Final

from pyroute2 import IPRoute, NetlinkError
from pyroute2.netlink.rtnl import RTM_GETADDR, RTM_GETLINK
from pyroute2.netlink.rtnl.ifaddrmsg import IFA_F_PERMANENT, ifaddrmsg
from pyroute2.netlink.rtnl.ifinfmsg import IFF_LOWER_UP, IFF_UP, ifinfmsg

from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.device_usage import UPPER_DEVICE_KINDS
from vswitchctl.drivers.netlink.message import RT_SCOPE_UNIVERSE, RT_TABLE_MAIN
from vswitchctl.drivers.netlink.pyroute2_calls import decode_reply
from vswitchctl.model.state.host_network import HostInterface, HostNetwork, HostRoute
from vswitchctl.model.state.link_state import LinkState
from vswitchctl.model.state.resources import parse_alias
from vswitchctl.runtime.grouping import group_by

ARPHRD_ETHER: Final = 1
"""This is the hardware type of Ethernet devices (linux/if_arp.h)."""

RT_TABLE_LOCAL: Final = 255
"""This is the ID of the kernel's local routing table (linux/rtnetlink.h)."""

RTN_UNICAST: Final = 1
"""This is the type of a route that forwards packets, unlike a blackhole (linux/rtnetlink.h)."""

_VLAN_FILTERING: Final = ("IFLA_LINKINFO", "IFLA_INFO_DATA", "IFLA_BR_VLAN_FILTERING")


def read_host_network() -> HostNetwork:
    """Return the configuration of this process's network namespace. Raises OSError or ApplyError."""
    # A device that comes or goes interrupts these two dumps. A Channel repeats them, whereas IPRoute fails.
    with closing(Channel(0)) as channel:
        links = [decode_reply(ifinfmsg, body) for body in channel.dump(RTM_GETLINK)]
        addresses = [decode_reply(ifaddrmsg, body) for body in channel.dump(RTM_GETADDR)]
    addresses = [row for row in addresses if row["scope"] == RT_SCOPE_UNIVERSE]
    try:
        with IPRoute() as netlink:
            routes = list(netlink.get_routes(family=socket.AF_INET))
            ipv6_routes = list(netlink.get_routes(family=socket.AF_INET6))
            neighbours = list(netlink.get_neighbours(family=socket.AF_INET))
    except NetlinkError as error:
        raise OSError(error.code, "cannot read the host's routes and neighbours") from error
    names = {link["index"]: _text(link.get("IFLA_IFNAME")) for link in links}
    # Put the routes of the main table first, and sort by metric within both groups.
    routes.sort(key=lambda route: (route["table"] != RT_TABLE_MAIN, route.get("RTA_PRIORITY") or 0))
    uppers = group_by(links, _linked_index)
    return HostNetwork(
        interfaces=tuple(
            _parse_interface(link, uppers.get(link["index"], ()), addresses, names) for link in links
        ),
        routes=tuple(path for route in routes for path in _expand_next_hops(route, names)),
        neighbours=frozenset(IPv4Address(row.get("NDA_DST")) for row in neighbours if row.get("NDA_LLADDR")),
        has_ipv6_default_route=any(map(_is_ipv6_default, ipv6_routes)),
    )


def _is_ipv6_default(route: Any) -> bool:
    """Check the family too, because a kernel without IPv6 answers the request with all other routes."""
    return bool(route["family"] == socket.AF_INET6 and route["dst_len"] == 0 and route["type"] == RTN_UNICAST)


def _text(value: str | bytes | None) -> str:
    """Return an attribute as text. pyroute2 returns bytes if the attribute is not UTF-8."""
    return value.decode(errors="surrogateescape") if isinstance(value, bytes) else value or ""


def _kind(link: Any) -> str:
    return _text(link.get(("IFLA_LINKINFO", "IFLA_INFO_KIND")))


def _linked_index(link: Any) -> int | None:
    """Return the ifindex of a device's veth peer or parent device (IFLA_LINK).

    Return None if the peer or parent is in another network namespace.
    """
    return link.get("IFLA_LINK") if link.get("IFLA_LINK_NETNSID") is None else None


def _state(flags: int) -> LinkState:
    if not flags & IFF_UP:
        return LinkState.DISABLED
    return LinkState.UP if flags & IFF_LOWER_UP else LinkState.NO_CARRIER


def _parse_interface(
    link: Any, uppers: Sequence[Any], addresses: Sequence[Any], names: Mapping[int | None, str]
) -> HostInterface:
    index = link["index"]
    kind = _kind(link)
    own_addresses = [address for address in addresses if address["index"] == index]
    leases = [address for address in own_addresses if not address["flags"] & IFA_F_PERMANENT]
    return HostInterface(
        name=names[index],
        kind=kind,
        state=_state(link["flags"]),
        ethernet=link["ifi_type"] == ARPHRD_ETHER,
        wireless=Path("/sys/class/net", names[index], "phy80211").exists(),
        owned=parse_alias(_text(link.get("IFLA_IFALIAS"))) is not None,
        promiscuous=bool(link.get("IFLA_PROMISCUITY")),
        master=names.get(link.get("IFLA_MASTER"), ""),
        peer=names.get(_linked_index(link), "") if kind == "veth" else "",
        upper_kinds=UPPER_DEVICE_KINDS & set(map(_kind, uppers)),
        addresses=tuple(
            IPv4Interface((address.get("IFA_LOCAL"), address["prefixlen"]))
            for address in own_addresses
            if address["family"] == socket.AF_INET
        ),
        has_ipv6=any(address["family"] == socket.AF_INET6 for address in own_addresses),
        leased=bool(leases),
        filters_vlans=kind == "bridge" and bool(link.get(_VLAN_FILTERING)),
        has_ipv4_lease=any(address["family"] == socket.AF_INET for address in leases),
    )


def _expand_next_hops(route: Any, names: Mapping[int | None, str]) -> Iterator[HostRoute]:
    """Yield a route once for each of its next hops."""
    if route["table"] == RT_TABLE_LOCAL:
        return
    destination = IPv4Network((route.get("RTA_DST") or 0, route["dst_len"]))
    hops = [(hop["oif"], hop.get("RTA_GATEWAY")) for hop in route.get("RTA_MULTIPATH") or ()]
    for index, gateway in hops or [(route.get("RTA_OIF"), route.get("RTA_GATEWAY"))]:
        yield HostRoute(destination, names.get(index, ""), IPv4Address(gateway) if gateway else None)
