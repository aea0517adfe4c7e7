"""The quota of addresses that one host may assign to its VMs, unless it is a member of the cluster."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from ipaddress import ip_address, ip_network
from typing import Final

SHARE: Final = 3, 4
"""A host may use this fraction of a subnet's addresses, so that the rest remains for the other hosts."""

MIN_QUOTA: Final = 16
"""A host may use this many addresses of even the smallest subnet."""

MAX_PUBLISHED_ADDRESSES = 256
"""A host publishes at most this many of its own IP addresses."""


def find_exceeded_quota(
    subnets: Iterable[str], ranges: Collection[str], held: Collection[str], new: Collection[str]
) -> str:
    """Describe the quota that a host would exceed by taking `new` addresses, or return '' if there is none.

    `subnets` and `ranges` are the keys of the network. `held` are the addresses that only this host uses.
    """
    if len(held) + len(new) <= MIN_QUOTA:
        return ""
    kept = _parse(held)
    added = _parse(new)
    spans = [sorted(_parse(text.split("-"))) for text in ranges]
    for subnet in (ip_network(text, strict=False) for text in subnets):
        first = subnet.version, int(subnet.network_address)
        last = subnet.version, int(subnet.broadcast_address)
        inside = (span[-1][1] - span[0][1] + 1 for span in spans if span and first <= span[0] <= last)
        quota = max(MIN_QUOTA, (sum(inside) or subnet.num_addresses) * SHARE[0] // SHARE[1])
        grows = any(first <= address <= last for address in added)
        if grows and sum(first <= address <= last for address in kept | added) > quota:
            return f"a host that is not a member may assign only {quota} addresses of subnet {subnet}"
    return ""


def _parse(addresses: Iterable[str]) -> set[tuple[int, int]]:
    """Return the IP version and the number of each address. A host may report any text, which is skipped."""
    parsed = set[tuple[int, int]]()
    for text in addresses:
        try:
            address = ip_address(text.partition("/")[0])
        except ValueError:
            continue
        parsed.add((address.version, int(address)))
    return parsed
