"""Set the IP addresses of a device by adding the missing addresses and deleting the stale addresses."""

import errno

from vswitchctl.drivers.netlink import message
from vswitchctl.drivers.netlink.requests import Batch
from vswitchctl.model.identifiers import strip_prefix_length
from vswitchctl.model.state.changes import Change


def set_addresses(
    change: Change,
    index: int,
    wanted: frozenset[str],
    present: frozenset[str],
    batch: Batch,
    *,
    routed: bool = True,
) -> None:
    """Add netlink requests to `batch` that change a device's IP addresses from `present` to `wanted`.

    New addresses are added first, because Linux deletes all routes of a device that loses its last address.
    If `routed` is true, the kernel adds a connected route for each subnet.
    """
    stale = present - wanted
    new = wanted - present
    # A device cannot have the same IPv6 address with two prefix lengths.
    # To change the prefix length of an IPv6 address, the old address must be deleted first.
    new_ips = {strip_prefix_length(address) for address in new}
    delete_first = {
        address for address in stale if ":" in address and strip_prefix_length(address) in new_ips
    }
    if stale:
        batch.add(change, message.promote_secondaries(index))
    # The three steps are: delete the conflicting addresses, add the new ones, and delete the rest.
    for add, addresses in ((False, delete_first), (True, new), (False, stale - delete_first)):
        for address in sorted(addresses):
            tolerated = () if add else (errno.EADDRNOTAVAIL,)
            batch.add(
                change,
                message.address(index, address, add=add, routed=routed),
                tolerated,
                f"address {address}",
            )
