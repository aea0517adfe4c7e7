"""Read the learned MAC addresses from the forwarding databases (FDB) of Linux bridges."""

from __future__ import annotations

import socket
import sys
from collections import defaultdict
from collections.abc import Collection, Mapping
from contextlib import closing, suppress

from pyroute2.netlink.rtnl.ndmsg import NUD_PERMANENT

from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.neighbours import NDA, NEIGHBOUR, list_neighbours
from vswitchctl.drivers.netlink.parse import attributes


def read_learned_macs(owned: Collection[str]) -> Mapping[str, Mapping[str, str]]:
    """Return the learned MAC addresses of each Linux bridge as {bridge: {MAC address: port}}.

    Bridge ports whose names are listed in `owned` are skipped. Raises ApplyError.
    """
    with closing(Channel(0)) as channel:
        entries = list_neighbours(channel, socket.AF_BRIDGE)
    macs: dict[str, dict[str, str]] = defaultdict(dict)
    for entry in entries:
        _, index, state, _, _ = NEIGHBOUR.unpack_from(entry)
        # Permanent entries are the addresses of the devices themselves, and every device has several.
        if state & NUD_PERMANENT:
            continue
        fields = attributes(entry, NEIGHBOUR.size)
        master = fields.get(NDA["NDA_MASTER"])
        mac = fields.get(NDA["NDA_LLADDR"])
        if master and mac:
            with suppress(OSError):  # The device has just been deleted.
                port = socket.if_indextoname(index)
                bridge = socket.if_indextoname(int.from_bytes(master, sys.byteorder))
                if port not in owned:
                    macs[bridge][mac.hex(":")] = port
    return macs
