"""Remove learned entries from the neighbour cache, which holds the results of ARP and of IPv6's ND."""

from __future__ import annotations

import errno
import socket
from collections.abc import Collection

from pyroute2 import IPRoute, NetlinkError
from pyroute2.netlink.rtnl.ndmsg import NUD_NOARP, NUD_PERMANENT


def forget_neighbours(device: str, addresses: Collection[str]) -> None:
    """Forget what a device of the thread's namespace has learned about the addresses. Raises OSError.

    Static entries stay, because the user has configured them.
    """
    index = socket.if_nametoindex(device)
    try:
        with IPRoute() as iproute:
            for entry in list(iproute.get_neighbours(ifindex=index)):
                is_static = entry["state"] & (NUD_PERMANENT | NUD_NOARP)
                if entry.get("NDA_DST") in addresses and not is_static:
                    _delete(iproute, entry["family"], index, entry.get("NDA_DST"))
    except NetlinkError as error:
        raise OSError(error.code, str(error)) from error


def _delete(iproute: IPRoute, family: int, index: int, address: str) -> None:
    try:
        iproute.neigh("del", family=family, ifindex=index, dst=address)
    except NetlinkError as error:
        if error.code != errno.ENOENT:  # The entry has just expired.
            raise
