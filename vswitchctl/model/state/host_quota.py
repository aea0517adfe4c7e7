"""The quota of addresses that one host may assign to its VMs, unless it is a member of the cluster."""

from collections.abc import Collection, Iterable
from ipaddress import ip_address, ip_network
from typing import Final, NamedTuple

from vswitchctl.model.identifiers import strip_prefix_length

SHARE: Final = 3, 4
"""A host may use this fraction of a subnet's addresses, so that the rest remains for the other hosts."""

MIN_QUOTA: Final = 16
"""A host may use this many addresses of even the smallest subnet."""

MAX_PUBLISHED_ADDRESSES = 256
"""A host publishes at most this many of its own IP addresses."""


class _Address(NamedTuple):
    """An IP address in a form that can be compared with addresses of the other IP version."""

    version: int
    number: int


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
    # A span has the first and the last address of a range, or only one item for a single address.
    spans = [sorted(_parse(text.split("-"))) for text in ranges]
    for subnet in (ip_network(text, strict=False) for text in subnets):
        first = _Address(subnet.version, int(subnet.network_address))
        last = _Address(subnet.version, int(subnet.broadcast_address))
        in_ranges = 0
        for span in spans:
            if span and first <= span[0] <= last:
                in_ranges += span[-1].number - span[0].number + 1
        assignable = in_ranges or subnet.num_addresses
        numerator, denominator = SHARE
        quota = max(MIN_QUOTA, assignable * numerator // denominator)
        grows = any(first <= address <= last for address in added)
        if grows and sum(first <= address <= last for address in kept | added) > quota:
            return f"a host that is not a member may assign only {quota} addresses of subnet {subnet}"
    return ""


def _parse(addresses: Iterable[str]) -> set[_Address]:
    """Return the IP version and the number of each address. A host may report any text, which is skipped."""
    parsed = set[_Address]()
    for text in addresses:
        try:
            address = ip_address(strip_prefix_length(text))
        except ValueError:
            continue
        parsed.add(_Address(address.version, int(address)))
    return parsed
