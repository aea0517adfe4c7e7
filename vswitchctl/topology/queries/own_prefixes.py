"""Find the /64 that an interface has for itself, in which it may choose any address (RFC 8273).

A network with `dhcp` *divides* each IPv6 subnet that is larger than a /64 and has no `range`. An interface
owns the /64 in which its address lies, so nothing else is stored, and the prefix follows the address through
a migration or a rollback. The first /64 and the gateway's /64 are *shared*, and an address in them stands
only for itself.

The whole subnet stays on the link, and every address keeps the prefix length of the subnet. Neighbours
therefore need no router, and the models need no further kind of way.
"""

from collections.abc import Iterable
from ipaddress import IPv6Address
from typing import Final, NamedTuple

from vswitchctl.model.document.address_ranges import bounds
from vswitchctl.model.document.networks import Network
from vswitchctl.model.identifiers import strip_prefix_length
from vswitchctl.model.ip_numbers import parse_ip_address, parse_prefix
from vswitchctl.runtime.memo import function_cache

HOST_BITS: Final = 64
"""SLAAC works only in a /64, because interface identifiers have 64 bits (RFC 4291 section 2.5.1)."""


class Division(NamedTuple):
    """The divided subnets of a network, and its shared /64s. The number of a /64 is its first 64 bits."""

    subnets: tuple[range, ...] = ()
    shared: frozenset[int] = frozenset()

    def find_number(self, address: str) -> int | None:
        """Return the number of the /64 that comes with an address, or None if none does."""
        if not self.subnets or ":" not in address:
            return None
        number = prefix_number(address)
        is_own = number not in self.shared and any(number in subnet for subnet in self.subnets)
        return number if is_own else None

    def find_prefix(self, address: str) -> str:
        """Return the /64 that comes with an address, or ''."""
        number = self.find_number(address)
        return "" if number is None else _prefix_text(number)

    def claim(self, address: str) -> str:
        """Return what an address takes from all other interfaces: its /64, or else only itself."""
        return self.find_prefix(address) or strip_prefix_length(address)

    def divides(self, subnet: str) -> bool:
        return bool(self.subnets) and _numbers_in(subnet) in self.subnets

    def list_prefixes(self, addresses: Iterable[str]) -> tuple[str, ...]:
        if not self.subnets:
            return ()
        return tuple(dict.fromkeys(filter(None, map(self.find_prefix, addresses))))


UNDIVIDED: Final = Division()


def division_of(network: Network | None) -> Division:
    if network is None or network.dhcp is None or network.adopted is not None:
        return UNDIVIDED
    return _divide(network.subnets, network.gateway, network.range)


@function_cache(maxsize=4096)
def _divide(subnets: tuple[str, ...], gateways: tuple[str, ...], ranges: tuple[str, ...]) -> Division:
    with_range = [int(first) >> HOST_BITS for first, _ in map(bounds, ranges) if first.version == 6]
    divided = []
    for numbers in map(_numbers_in, subnets):
        is_large = numbers.stop - numbers.start > 1
        if is_large and not any(number in numbers for number in with_range):
            divided.append(numbers)
    if not divided:
        return UNDIVIDED
    shared = {numbers.start for numbers in divided}
    shared.update(prefix_number(gateway) for gateway in gateways if ":" in gateway)
    return Division(tuple(divided), frozenset(shared))


def _numbers_in(subnet: str) -> range:
    """Return the numbers of the /64s in a subnet, of which an IPv4 subnet has none."""
    _, addresses = parse_prefix(subnet)
    return range(addresses.start >> HOST_BITS, addresses.stop >> HOST_BITS)


@function_cache(maxsize=1 << 16)
def prefix_number(address: str) -> int:
    """Return the number of the /64 of an IPv6 address, which may have a prefix length."""
    _, number = parse_ip_address(strip_prefix_length(address))
    return number >> HOST_BITS


@function_cache(maxsize=1 << 16)
def _prefix_text(number: int) -> str:
    return f"{IPv6Address(number << HOST_BITS)}/64"
