"""Set the IP addresses of an owned device: add those missing, delete stale ones."""

from __future__ import annotations

import errno

from vswitchctl.drivers.netlink import message
from vswitchctl.drivers.netlink.requests import Batch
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
    """Add before deleting: with its last address a device loses all its routes, foreign ones too.

    routed: the kernel adds the connected routes of the subnets (no IFA_F_NOPREFIXROUTE).
    """
    stale, new = present - wanted, wanted - present
    # Except for IPv6, where a device has an address only once, whatever its prefix length.
    hosts = {text.partition("/")[0] for text in new}
    first = {text for text in stale if ":" in text and text.partition("/")[0] in hosts}
    if stale:
        batch.add(change, message.promote_secondaries(index))
    for add, texts in ((False, first), (True, new), (False, stale - first)):
        for text in sorted(texts):
            tolerated = () if add else (errno.EADDRNOTAVAIL,)
            batch.add(
                change, message.address(index, text, add=add, routed=routed), tolerated, f"address {text}"
            )
