"""Keep dnsmasq able to reach its clients after their IP addresses have changed."""

import errno
import socket
from pathlib import Path

from pyroute2 import IPRoute, NetlinkError

from vswitchctl.drivers.dnsmasq.namespace_netlink import with_iproute_in


def prepare_for_changed_addresses(namespace: str) -> None:
    """Prepare dnsmasq's network namespace for changed DHCP reservations or subnets.

    Turn off reverse path filtering and flush the neighbour cache, so that dnsmasq can still talk to its
    clients. Raises OSError.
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
            if error.code != errno.ENOENT:  # Ignore a neighbour entry that has already expired.
                raise


def _accept_former_subnets() -> None:
    """Turn off reverse path filtering, which the current namespace may have inherited from the host.

    After a subnet is deleted, clients still send DHCP renewals from their old addresses. There is no route
    back to these addresses, so reverse path filtering would drop the renewals.
    """
    for setting in Path("/proc/sys/net/ipv4/conf").glob("*/rp_filter"):
        setting.write_text("0")
