"""Read the forwarding databases (FDB) of Linux bridges, and encode requests for their static entries."""

import socket
import sys
from collections import defaultdict
from collections.abc import Collection, Mapping
from contextlib import closing, suppress

from pyroute2.netlink import NLM_F_CREATE, NLM_F_REPLACE, rtnl
from pyroute2.netlink.rtnl.ndmsg import NTF_MASTER, NUD_NOARP, NUD_PERMANENT

from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.message import attribute, mac_bytes, request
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


def read_static_macs(channel: Channel, port: int) -> set[str]:
    """Return the addresses of the static entries for the bridge port with an ifindex. Raises ApplyError."""
    macs = set()
    for entry in list_neighbours(channel, socket.AF_BRIDGE):
        _, index, state, _, _ = NEIGHBOUR.unpack_from(entry)
        if index == port and state == NUD_NOARP:
            fields = attributes(entry, NEIGHBOUR.size)
            macs.add(fields[NDA["NDA_LLADDR"]].hex(":"))
    return macs


def add_static_mac(port: int, mac: str) -> bytes:
    """Return the request for an entry that never ages, and that ends when its port leaves the bridge.

    It is not sticky, so a frame from another port moves it there (br_fdb_update in net/bridge/br_fdb.c).
    """
    return request(rtnl.RTM_NEWNEIGH, NLM_F_CREATE | NLM_F_REPLACE, _static_entry(port, mac))


def delete_static_mac(port: int, mac: str) -> bytes:
    """Return the request that deletes an entry. The kernel replies ENOENT if it has moved to another port."""
    return request(rtnl.RTM_DELNEIGH, 0, _static_entry(port, mac))


def _static_entry(port: int, mac: str) -> bytes:
    header = NEIGHBOUR.pack(socket.AF_BRIDGE, port, NUD_NOARP, NTF_MASTER, 0)
    return header + attribute(NDA["NDA_LLADDR"], mac_bytes(mac))
