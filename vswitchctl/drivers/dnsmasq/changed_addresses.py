"""Keep dnsmasq able to reach its clients after their IP addresses have changed."""

from __future__ import annotations

import errno
import socket
from pathlib import Path

from pyroute2 import IPRoute, NetlinkError

from vswitchctl.drivers.dnsmasq.namespace_netlink import with_iproute_in


def prepare_for_changed_addresses(namespace: str) -> None:
    """Let the DHCP service reach its clients after reservations or subnets have changed.

    The function turns off reverse path filtering and flushes the neighbour cache. Raises OSError.
    """

    def prepare(iproute: IPRoute) -> None:
        _accept_former_subnets()
        _forget_neighbours(iproute)

    with_iproute_in(namespace, prepare)


def _forget_neighbours(iproute: IPRoute) -> None:
    """Flush the neighbour cache, so that replies to a reassigned IP address reach the new client."""
    for entry in list(iproute.get_neighbours()):
        if entry["family"] not in (socket.AF_INET, socket.AF_INET6):
            continue
        try:
            iproute.neigh("del", family=entry["family"], ifindex=entry["ifindex"], dst=entry.get("NDA_DST"))
        except NetlinkError as error:
            if error.code != errno.ENOENT:  # ENOENT means that the entry has expired in the meantime.
                raise


def _accept_former_subnets() -> None:
    """Turn off reverse path filtering in the calling thread's namespace.

    A new namespace inherits this setting from the host. The namespace has no route to a deleted subnet, so
    the filter would drop a DHCP renewal from a client that still has an address in that subnet.
    """
    for setting in Path("/proc/sys/net/ipv4/conf").glob("*/rp_filter"):
        setting.write_text("0")
