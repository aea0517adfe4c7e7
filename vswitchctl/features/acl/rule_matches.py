"""Represent the packets that an ACL rule matches as integer ranges, so rules can be compared.

For one IP version, a rule matches every combination of its remote addresses ("peers") and its services. A
service is an IP protocol together with a destination port or an ICMP type.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Iterable, Iterator
from functools import lru_cache
from operator import itemgetter
from typing import Final

from vswitchctl.model.document.acl import Peer, Rule
from vswitchctl.model.topology import Topology
from vswitchctl.topology.queries.acl_verdicts import ADDRESS_BITS, parse_ip_address
from vswitchctl.topology.queries.traffic_classes import PROTOCOL_NUMBERS, spans
from vswitchctl.topology.queries.vm_references import parse_reference, peer_members

Ranges = tuple[tuple[int, int], ...]
"""Sorted ranges that do not overlap. Each range is a pair of its first and its last number."""

FRAGMENT: Final = 1 << 16
"""This offset is added to a port number or an ICMP type to represent a fragmented packet."""

SERVICES_PER_PROTOCOL: Final = 2 * FRAGMENT

SYMBOLS: Final = 1 << 128
"""Numbers above this value are too large to be IP addresses, and stand for unknown addresses."""

ALL_PEERS: Final[Ranges] = ((0, 2 * SYMBOLS),)

MAX_ADDRESSES: Final = 200_000
"""The search for shadowed ACL rules reads about this many IP addresses at most.

After that, the search compares groups and networks by name, without looking up their addresses.
"""

_first, _last = itemgetter(0), itemgetter(1)


def merge(ranges: Iterable[tuple[int, int]]) -> Ranges:
    """Return the union of the ranges."""
    merged: list[tuple[int, int]] = []
    for first, last in sorted(ranges):
        if merged and first <= merged[-1][1] + 1:
            merged[-1] = merged[-1][0], max(merged[-1][1], last)
        else:
            merged.append((first, last))
    return tuple(merged)


def split(ranges: Ranges, cover: Ranges) -> tuple[Ranges, Ranges, int]:
    """Split `ranges` into the parts inside `cover` and the parts outside `cover`.

    Return (inside, outside, steps). `steps` estimates the cost of the call, so that the caller can limit its
    run time.
    """
    if ranges is cover or cover is ALL_PEERS:
        return ranges, (), 1
    start = bisect_left(ranges, cover[0][0], key=_last)
    stop = bisect_right(ranges, cover[-1][1], key=_first)
    if len(cover) == 1 and cover[0][0] <= ranges[0][0] and ranges[-1][1] <= cover[0][1]:
        return ranges, (), 1
    inside, outside = list[tuple[int, int]](), list[tuple[int, int]]()
    for first, last in ranges[start:stop]:
        position = first
        for low, high in cover[bisect_left(cover, first, key=_last) : bisect_right(cover, last, key=_first)]:
            if position < low:
                outside.append((position, low - 1))
            inside.append((max(position, low), min(last, high)))
            position = high + 1
        if position <= last:
            outside.append((position, last))
    # Estimate the cost of this call. Copying 100 ranges costs about as much as splitting one.
    steps = 1 + len(inside) + len(outside) + len(ranges) // 100
    return tuple(inside), (*ranges[:start], *outside, *ranges[stop:]), steps


def ip_versions(rule: Rule) -> tuple[int, ...]:
    return {"icmp": (4,), "icmpv6": (6,)}.get(str(rule.protocol), (4, 6))


def services(rule: Rule) -> Ranges:
    """Return the protocols and ports (or ICMP types) that a rule matches, encoded as ranges of numbers."""
    return _services(rule.protocol, rule.ports, rule.icmp_type, rule.stateful)


@lru_cache(maxsize=1024)
def _services(
    protocol: int | str, ports: tuple[int | str, ...], icmp_type: int | None, stateful: bool
) -> Ranges:
    if protocol == "any":
        return ((0, 256 * SERVICES_PER_PROTOCOL - 1),)
    base = int(PROTOCOL_NUMBERS.get(str(protocol), protocol)) * SERVICES_PER_PROTOCOL
    values = spans(ports if icmp_type is None else (icmp_type,))
    if not values:
        return ((base, base + SERVICES_PER_PROTOCOL - 1),)
    # Only stateful rules can match a fragmented packet by port or ICMP type.
    # Reading the port of a fragment requires conntrack (see openflow_apps/acl/app.py).
    offsets = (base, base + FRAGMENT) if stateful else (base,)
    return merge((offset + first, offset + last) for offset in offsets for first, last in values)


class PeerAddresses:
    """Maps each source and destination in a topology's ACL rules to its IPv4 or IPv6 addresses.

    Some addresses are unknown, for example if an interface has `ip: auto` or only a MAC address. Each unknown
    address gets a placeholder number that is larger than any real address. The code calls a placeholder a
    "symbol", and a source or destination a "peer".
    """

    def __init__(self, topology: Topology, version: int) -> None:
        self._topology = topology
        self._version = version
        self._all_addresses: Ranges = ((0, (1 << ADDRESS_BITS[version]) - 1),)
        self._symbols: dict[str | Peer, int] = {}
        self._addresses_read = 0
        self._numbers: dict[Peer, int] = {}
        self._matched: list[Ranges] = []
        self._alternatives: list[tuple[Ranges, ...]] = []
        self._by_size = defaultdict[int, dict[int, list[int]]](dict)
        """Maps each IP prefix to the IDs of the ACL sources and destinations that list the prefix.

        The outer key is the number of addresses in the prefix. The inner key is its first address.
        """
        self._containing: dict[int, frozenset[int]] = {}
        self.steps = 0
        """The estimated cost of the address lookups since the caller last reset this counter."""
        for rules in topology.acls.values():
            for rule in rules:
                if rule.peer not in self._numbers:
                    self._add(rule.peer)

    def number(self, peer: Peer) -> int:
        return self._numbers[peer]

    def matched(self, peer_number: int) -> Ranges:
        """Return the address ranges of an ACL rule's source or destination.

        If an interface's IP address is unknown, the ranges contain a placeholder number instead.
        """
        return self._matched[peer_number]

    def alternatives(self, peer_number: int) -> tuple[Ranges, ...]:
        """Return the address ranges of an ACL source or destination, in up to two variants.

        The variants differ for an interface whose IP address is unknown. The first variant has a placeholder
        number for the interface, and the second has the interface's whole subnet. A rule is shadowed if
        earlier rules cover either variant.
        """
        return self._alternatives[peer_number]

    def containing(self, address: int) -> frozenset[int]:
        """Return the IDs of the ACL sources and destinations that include the given address."""
        if address not in self._containing:
            self._containing[address] = frozenset().union(
                *(prefixes.get(address - address % size, ()) for size, prefixes in self._by_size.items())
            )
            self.steps += (len(self._by_size) + len(self._containing[address])) // 10
        return self._containing[address]

    def _add(self, peer: Peer) -> None:
        number = self._numbers[peer] = len(self._numbers)
        is_resolved = self._addresses_read < MAX_ADDRESSES
        pairs = list(self._prefixes(peer)) if is_resolved else [(self._symbol(peer), self._symbol(peer))]
        prefixes = {prefix for prefix, _ in pairs}
        matched = merge(prefixes)
        if not peer.named or matched[:1] == self._all_addresses:
            self._matched.append(ALL_PEERS)
            self._alternatives.append((self._all_addresses,))
            prefixes = set(ALL_PEERS)
        else:
            widened = merge(bound for _, bound in pairs)
            self._matched.append(matched)
            self._alternatives.append((matched,) if widened == matched else (matched, widened))
        for first, last in prefixes:
            self._by_size[last - first + 1].setdefault(first, []).append(number)

    def _prefixes(self, peer: Peer) -> Iterator[tuple[tuple[int, int], tuple[int, int]]]:
        """Yield a pair of address ranges for each entry in an ACL rule's source or destination.

        A known IP prefix gives (prefix, prefix). An unknown address gives (placeholder, subnet), or
        (placeholder, placeholder) if its subnet is unknown too.
        """
        topology = self._topology
        subnets = [peer.cidr] if peer.cidr is not None else []
        if peer.network is not None:
            subnets += topology.networks[peer.network].subnets
        if peer.group is not None:
            subnets += topology.groups[peer.group].addresses
        if peer.portgroup is not None:
            yield from self._joining(self._symbol(peer), peer.portgroup)
        for end in peer_members(topology, peer):
            interface, symbol = topology.interface(end), self._symbol(end)
            if parse_reference(end) is not None:
                yield from self._joining(symbol, end)
                continue
            if interface is None or (not interface.ip and interface.chosen is None):
                yield symbol, symbol
                continue
            subnets += (text.partition("/")[0] for text in interface.declared_ip)
            if interface.chosen is not None:
                pools = self._ranges(topology.networks[interface.network].subnets)
                yield from ((symbol, pool) for pool in pools)
        yield from ((prefix, prefix) for prefix in self._ranges(subnets))

    def _joining(self, symbol: tuple[int, int], name: str) -> list[tuple[tuple[int, int], tuple[int, int]]]:
        """Return the subnets in which a libvirt VM may get its address, as (symbol, subnet) pairs.

        `symbol` is a placeholder number for the VM's address, which is not known in advance.
        """
        subnets = self._topology.networks[name.partition("/")[0]].subnets
        return [(symbol, pool) for pool in self._ranges(subnets)] if subnets else [(symbol, symbol)]

    def _symbol(self, subject: str | Peer) -> tuple[int, int]:
        number = self._symbols.setdefault(subject, SYMBOLS + 1 + len(self._symbols))
        return number, number

    def _ranges(self, subnets: Iterable[str]) -> Iterator[tuple[int, int]]:
        """Yield the first and last address of each subnet. Skip subnets of the wrong IP version."""
        for text in subnets:
            self._addresses_read += 1
            address, _, length = text.partition("/")
            version, number = parse_ip_address(address)
            if version == self._version:
                size = 1 << (ADDRESS_BITS[version] - int(length)) if length else 1
                first = number - number % size
                yield first, first + size - 1
