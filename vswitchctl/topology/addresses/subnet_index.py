"""Finds the subnet that contains an address, at a cost that does not depend on the number of subnets."""

from collections.abc import Iterable, Iterator
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_network

from vswitchctl.runtime.memo import function_cache


class SubnetIndex:
    """A list of subnets, with one hash table for each prefix length. The subnets may overlap."""

    def __init__(self, subnets: Iterable[IPv4Network | IPv6Network]) -> None:
        self.subnets = tuple(subnets)
        # Maps (IP version, host mask) to a table from network address to position in `subnets`.
        self._positions: dict[tuple[int, int], dict[int, int]] = {}
        for position, subnet in enumerate(self.subnets):
            table = self._positions.setdefault((subnet.version, int(subnet.hostmask)), {})
            table.setdefault(int(subnet.network_address), position)

    def positions(self, version: int, first: int, last: int) -> Iterator[int]:
        """Yield the list position of each subnet that contains all addresses from `first` to `last`."""
        for (table_version, host_mask), table in self._positions.items():
            last_in_subnet = first | host_mask
            if table_version == version and last <= last_in_subnet:
                position = table.get(first & ~host_mask)
                if position is not None:
                    yield position

    def find(self, address: IPv4Address | IPv6Address) -> IPv4Network | IPv6Network | None:
        """Return the first subnet of the list that contains the address, or None."""
        position = min(self.positions(address.version, int(address), int(address)), default=None)
        return None if position is None else self.subnets[position]


@function_cache(maxsize=4096)
def index_subnets(subnets: tuple[str, ...]) -> SubnetIndex:
    """Return a cached lookup table that finds which of the subnets contains an IP address."""
    return SubnetIndex(map(ip_network, subnets))
