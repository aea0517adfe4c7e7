"""Lets the namespace of a DHCP and DNS service talk to endpoints whose addresses have changed."""

from __future__ import annotations

import errno
import socket
from pathlib import Path

from pyroute2 import IPRoute, NetlinkError

from vswitchctl.drivers.dnsmasq.namespace_netlink import with_iproute_in


def prepare_for_changed_addresses(namespace: str) -> None:
    """Prepare a namespace whose reservations or subnets may have changed. Raises OSError."""

    def prepare(iproute: IPRoute) -> None:
        _accept_former_subnets()
        _forget_neighbours(iproute)

    with_iproute_in(namespace, prepare)


def _forget_neighbours(iproute: IPRoute) -> None:
    """Empty the neighbour cache, so that no reply goes to the MAC address of an address's former owner."""
    for entry in list(iproute.get_neighbours()):
        if entry["family"] not in (socket.AF_INET, socket.AF_INET6):
            continue
        try:
            iproute.neigh("del", family=entry["family"], ifindex=entry["ifindex"], dst=entry.get("NDA_DST"))
        except NetlinkError as error:
            if error.code != errno.ENOENT:  # ENOENT means that the entry has expired in the meantime.
                raise


def _accept_former_subnets() -> None:
    """Turn off reverse path filtering in the calling thread's namespace, which inherits it from the host.

    The namespace has no route to a former subnet, so Linux would drop a renewal from such a subnet.
    """
    for setting in Path("/proc/sys/net/ipv4/conf").glob("*/rp_filter"):
        setting.write_text("0")
