"""Read the learned MAC addresses from the forwarding databases (FDB) of Linux bridges."""

from __future__ import annotations

import socket
import struct
import sys
from collections import defaultdict
from collections.abc import Collection, Mapping
from contextlib import closing, suppress
from typing import Final

from pyroute2.netlink import NLM_F_DUMP, NLM_F_REQUEST, rtnl
from pyroute2.netlink.rtnl.ndmsg import NUD_PERMANENT, ndmsg

from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.message import HEADER, attribute_numbers
from vswitchctl.drivers.netlink.parse import attributes

_NEIGHBOUR: Final = struct.Struct("=BxxxiHBB")
"""The family, ifindex, state, flags and type in `struct ndmsg` of linux/neighbour.h."""

_NDA: Final = attribute_numbers(ndmsg)

_ALL_BRIDGES: Final = _NEIGHBOUR.pack(socket.AF_BRIDGE, 0, 0, 0, 0)
_DUMP_HEADER: Final = HEADER.pack(
    HEADER.size + _NEIGHBOUR.size, rtnl.RTM_GETNEIGH, NLM_F_REQUEST | NLM_F_DUMP, 0, 0
)
_LIST_ENTRIES: Final = _DUMP_HEADER + _ALL_BRIDGES
"""The request for the FDB entries of all bridges. The channel fills in its sequence number."""


def read_learned_macs(owned: Collection[str]) -> Mapping[str, Mapping[str, str]]:
    """Return the learned MAC addresses of each Linux bridge as {bridge: {MAC address: port}}.

    Bridge ports whose names are listed in `owned` are skipped. Raises ApplyError.
    """
    with closing(Channel(0)) as channel:
        entries = channel.dump_by(_LIST_ENTRIES)
    macs: dict[str, dict[str, str]] = defaultdict(dict)
    for entry in entries:
        _, index, state, _, _ = _NEIGHBOUR.unpack_from(entry)
        # Permanent entries are the addresses of the devices themselves, and every device has several.
        if state & NUD_PERMANENT:
            continue
        fields = attributes(entry, _NEIGHBOUR.size)
        master = fields.get(_NDA["NDA_MASTER"])
        mac = fields.get(_NDA["NDA_LLADDR"])
        if master and mac:
            with suppress(OSError):  # The device has just been deleted.
                port = socket.if_indextoname(index)
                bridge = socket.if_indextoname(int.from_bytes(master, sys.byteorder))
                if port not in owned:
                    macs[bridge][mac.hex(":")] = port
    return macs
