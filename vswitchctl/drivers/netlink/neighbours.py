"""Read and remove entries of the neighbour cache, which holds the results of ARP and of IPv6's ND."""

import errno
import socket
import struct
import sys
from collections.abc import Collection
from contextlib import closing
from ipaddress import ip_address
from typing import Final

from pyroute2.netlink import NLM_F_DUMP, NLM_F_REQUEST, rtnl
from pyroute2.netlink.rtnl.ndmsg import NUD_NOARP, NUD_PERMANENT, ndmsg

from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.message import HEADER, attribute_numbers, request
from vswitchctl.drivers.netlink.parse import attributes

NEIGHBOUR: Final = struct.Struct("=BxxxiHBB")
"""The family, ifindex, state, flags and type in `struct ndmsg` of linux/neighbour.h."""

NDA: Final = attribute_numbers(ndmsg)

# These are `struct ndtmsg` and one of its attributes, from linux/neighbour.h.
_TABLE: Final = struct.Struct("=Bxxx")
_NDTA_THRESH3: Final = 4


def list_neighbours(channel: Channel, family: int) -> list[bytes]:
    """Return the entries of an address family, where AF_UNSPEC means IPv4 and IPv6. Raises ApplyError."""
    header = HEADER.pack(HEADER.size + NEIGHBOUR.size, rtnl.RTM_GETNEIGH, NLM_F_REQUEST | NLM_F_DUMP, 0, 0)
    return channel.dump_by(header + NEIGHBOUR.pack(family, 0, 0, 0, 0))


def read_neighbour(device: str, own_mac: str, address: str) -> str:
    """Return the MAC address that a device of the thread's namespace knows for an address, or ''.

    Only a device with `own_mac` counts, because names repeat on other hosts. Raises OSError and ApplyError.
    """
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as probe:
        probe.bind((device, 0))
        if probe.getsockname()[-1].hex(":") != own_mac:
            return ""
    with closing(Channel(0)) as channel:
        wanted = channel.index(device), ip_address(address).packed
        for entry in list_neighbours(channel, socket.AF_UNSPEC):
            _, index, _, _, _ = NEIGHBOUR.unpack_from(entry)
            values = attributes(entry, NEIGHBOUR.size)
            if (index, values[NDA["NDA_DST"]]) == wanted:
                return values.get(NDA["NDA_LLADDR"], b"").hex(":")
    return ""


def read_permanent_neighbour(device: str, address: str) -> str:
    """Return the MAC address of a permanent entry in the thread's namespace, or '' if there is none."""
    with closing(Channel(0)) as channel:
        wanted = channel.index(device), ip_address(address).packed
        for entry in list_neighbours(channel, socket.AF_UNSPEC):
            _, index, state, _, _ = NEIGHBOUR.unpack_from(entry)
            values = attributes(entry, NEIGHBOUR.size)
            if state & NUD_PERMANENT and (index, values[NDA["NDA_DST"]]) == wanted:
                return values.get(NDA["NDA_LLADDR"], b"").hex(":")
    return ""


def forget_neighbours(device: str, addresses: Collection[str]) -> None:
    """Forget what a device of the thread's namespace has learned about the addresses.

    Static entries stay, because the user has configured them. Raises OSError and ApplyError.
    """
    packed = {ip_address(address).packed for address in addresses}
    with closing(Channel(0)) as channel:
        device_index = channel.index(device)
        deletions = []
        for entry in list_neighbours(channel, socket.AF_UNSPEC):
            _, index, state, _, _ = NEIGHBOUR.unpack_from(entry)
            is_learned = index == device_index and not state & (NUD_PERMANENT | NUD_NOARP)
            if is_learned and attributes(entry, NEIGHBOUR.size)[NDA["NDA_DST"]] in packed:
                deletions.append(request(rtnl.RTM_DELNEIGH, 0, entry))
        for error in channel.run(deletions):
            if error is not None and error.errno != errno.ENOENT:  # The entry may just have expired.
                raise error


def read_cache_limit() -> int:
    """Return how many IPv4 entries all namespaces can have together. Raises ApplyError.

    That is the sysctl gc_thresh3, whose file only the host's first namespace has.
    """
    body = _TABLE.pack(socket.AF_INET)
    header = HEADER.pack(HEADER.size + len(body), rtnl.RTM_GETNEIGHTBL, NLM_F_REQUEST | NLM_F_DUMP, 0, 0)
    with closing(Channel(0)) as channel:
        table = channel.dump_by(header + body)[0]  # The parameters of the devices follow it.
    return int.from_bytes(attributes(table, _TABLE.size)[_NDTA_THRESH3], sys.byteorder)
