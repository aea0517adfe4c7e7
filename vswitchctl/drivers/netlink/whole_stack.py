"""Read all devices, addresses and routes of the thread's network namespace, including the foreign ones."""

import socket
import struct
import sys
from collections.abc import Mapping
from contextlib import closing
from dataclasses import replace
from typing import Final, NamedTuple

from pyroute2.netlink import rtnl

from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.message import ROUTE, RT_SCOPE_UNIVERSE, RT_TABLE_MAIN, RTA
from vswitchctl.drivers.netlink.parse import Link, attributes, parse_address, parse_link, route_spec
from vswitchctl.model.state.resources import RouteSpec

# From linux/rtnetlink.h and linux/pkt_sched.h.
_TCA_KIND: Final = 1
_TCA_OPTIONS: Final = 2
_QDISC_INDEX: Final = struct.Struct("=4xi12x")
_NETEM_LOSS: Final = slice(8, 12)


class Stack(NamedTuple):
    """`addresses` has the global ones, `routes` the main table, and `lossy` the devices with netem's loss."""

    links: dict[str, Link]
    addresses: dict[str, tuple[str, ...]]
    routes: list[RouteSpec]
    lossy: list[str]


def read_stack() -> Stack:
    """Raise OSError and ApplyError."""
    with closing(Channel(0)) as channel:
        links = {link.name: link for link in map(parse_link, channel.dump(rtnl.RTM_GETLINK))}
        found = map(parse_address, channel.dump(rtnl.RTM_GETADDR))
        global_addresses = [address for address in found if address.scope == RT_SCOPE_UNIVERSE]
        names = {link.index: name for name, link in links.items()}
        routes = [_parse_main_route(body, names) for body in channel.dump(rtnl.RTM_GETROUTE)]
        lossy = set(map(_find_lossy_index, channel.dump(rtnl.RTM_GETQDISC)))
    addresses = {
        name: tuple(address.text for address in global_addresses if address.index == link.index)
        for name, link in links.items()
    }
    lossy_names = [name for index, name in names.items() if index in lossy]
    return Stack(links, addresses, list(filter(None, routes)), lossy_names)


def _parse_main_route(body: bytes, names: Mapping[int, str]) -> RouteSpec | None:
    family, length, _, _, table, *_ = ROUTE.unpack_from(body)
    if table != RT_TABLE_MAIN or family not in (socket.AF_INET, socket.AF_INET6):
        return None
    fields = attributes(body, ROUTE.size)
    index = int.from_bytes(fields.get(RTA["RTA_OIF"], b""), sys.byteorder)
    return replace(route_spec(family, length, fields), device=names.get(index, ""))


def _find_lossy_index(qdisc: bytes) -> int | None:
    fields = attributes(qdisc, _QDISC_INDEX.size)
    if fields.get(_TCA_KIND) != b"netem\0" or not any(fields[_TCA_OPTIONS][_NETEM_LOSS]):
        return None
    return int(_QDISC_INDEX.unpack_from(qdisc)[0])
