"""Number all IPv4 and IPv6 addresses in one sequence, so that one `Ranges` can hold both."""

from collections import defaultdict
from collections.abc import Iterable
from ipaddress import IPv4Address, IPv6Address
from typing import Final

from vswitchctl.model.identifiers import strip_prefix_length
from vswitchctl.model.ip_numbers import parse_ip_address, parse_prefix
from vswitchctl.reachability.ranges import NOTHING, Ranges
from vswitchctl.runtime.memo import function_cache

_FIRST_NUMBER: Final = {4: 0, 6: 1 << 128}
"""The number of the first address of each IP version."""


def number_of(version: int, address: int) -> int:
    return _FIRST_NUMBER[version] + address


def version_of(number: int) -> int:
    return 6 if number >= _FIRST_NUMBER[6] else 4


def address_text(number: int) -> str:
    return str(IPv6Address(number - _FIRST_NUMBER[6]) if version_of(number) == 6 else IPv4Address(number))


def range_text(addresses: Ranges) -> str:
    """Return a NAT address, or the first and the last address of a pool."""
    if not addresses:
        return ""
    first = address_text(addresses.edges[0])
    last = address_text(addresses.edges[-1] - 1)  # The end of a range is exclusive.
    return first if first == last else f"{first}-{last}"


@function_cache(maxsize=1 << 14)
def parse_address(text: str) -> int:
    """Return the number of an address. A prefix length is ignored."""
    return number_of(*parse_ip_address(strip_prefix_length(text)))


def single_addresses(texts: Iterable[str]) -> Ranges:
    return Ranges.of((number, number + 1) for number in map(parse_address, texts))


def subnets(texts: Iterable[object]) -> Ranges:
    """Return all addresses of some subnets. An address without a prefix length stands for itself."""
    return Ranges.of(map(_parse_subnet, map(str, texts)))


@function_cache(maxsize=1 << 14)
def _parse_subnet(text: str) -> tuple[int, int]:
    version, numbers = parse_prefix(text)
    return number_of(version, numbers.start), number_of(version, numbers.stop)


def longest_matches[T](routes: Iterable[tuple[Ranges, T]]) -> dict[T, Ranges]:
    """Return the addresses that a routing table sends to each target. A repeated prefix is ignored."""
    by_size = defaultdict[int, dict[Ranges, T]](dict)
    for prefix, target in routes:
        start, stop = prefix.edges[:2]
        by_size[stop - start].setdefault(prefix, target)
    # The smallest prefixes are the longest matches, so they take their addresses first.
    taken = NOTHING
    pieces_by_target = defaultdict[T, list[Ranges]](list)
    for size in sorted(by_size):
        free = EVERY_ADDRESS - taken
        for prefix, target in by_size[size].items():
            pieces_by_target[target].append(prefix & free)
        taken |= Ranges.union(by_size[size].keys())
    return {target: Ranges.union(pieces) for target, pieces in pieces_by_target.items()}


VERSIONS: Final = {4: subnets(["0.0.0.0/0"]), 6: subnets(["::/0"])}
EVERY_ADDRESS: Final = VERSIONS[4] | VERSIONS[6]

LINK_LOCAL: Final = subnets(["fe80::/10"])
OWN_LINK_LOCAL: Final = subnets(["fe80::/64"]) - subnets(["fe80::/96"])
"""Port security lets an endpoint choose any of these link-local addresses."""

MULTICAST: Final = subnets(["224.0.0.0/4", "255.255.255.255", "ff00::/8"])

ROUTABLE: Final = EVERY_ADDRESS - subnets(
    ["0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "224.0.0.0/3", "::/127", "fe80::/10", "ff00::/8"]
)
"""A router drops each packet that has another source or destination (RFC 1812 section 5.3.7)."""
