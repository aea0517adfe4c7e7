"""Convert ACL rules to integer ranges, so that rules can be compared.

A rule has ranges for its remote addresses ("peers") and for its protocols and ports ("services").
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Iterable, Iterator
from operator import itemgetter
from typing import Final

from vswitchctl.model.document.acl import Peer, Rule
from vswitchctl.model.ip_protocols import PROTOCOL_NUMBERS
from vswitchctl.model.topology import Topology
from vswitchctl.runtime.memo import function_cache
from vswitchctl.topology.queries.acl_verdicts import ADDRESS_BITS, parse_ip_address
from vswitchctl.topology.queries.traffic_classes import spans
from vswitchctl.topology.queries.vm_references import parse_reference, peer_members

Ranges = tuple[tuple[int, int], ...]
"""Sorted ranges that do not overlap. Each range is a pair of its first and its last number."""

FRAGMENT: Final = 1 << 16
"""The offset that is added to a port number to represent fragmented packets to that port."""

SERVICES_PER_PROTOCOL: Final = 2 * FRAGMENT

SYMBOLS: Final = 1 << 128
"""Placeholders for unknown IP addresses are numbered above this value, beyond the IPv6 range."""

ALL_PEERS: Final[Ranges] = ((0, 2 * SYMBOLS),)

_LINK_LOCAL_BLOCKS: Final = 0xFEBF << 112
_BLOCK_SIZE: Final = 1 << 64
"""Each network gets a block in an unused part of fe80::/10, which stands for its link-local traffic."""

MAX_ADDRESSES: Final = 200_000
"""The approximate maximum number of IP addresses to look up when comparing ACL rules.

Beyond this limit, groups and networks are compared only by name.
"""

_first = itemgetter(0)
_last = itemgetter(1)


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
    """Split `ranges` into the parts inside and outside `cover`.

    Also return an estimate of the work done, so that the caller can limit its run time.
    """
    if ranges is cover or cover is ALL_PEERS:
        return ranges, (), 1
    start = bisect_left(ranges, cover[0][0], key=_last)
    stop = bisect_right(ranges, cover[-1][1], key=_first)
    if len(cover) == 1 and cover[0][0] <= ranges[0][0] and ranges[-1][1] <= cover[0][1]:
        return ranges, (), 1
    inside = list[tuple[int, int]]()
    outside = list[tuple[int, int]]()
    for first, last in ranges[start:stop]:
        position = first
        for low, high in cover[bisect_left(cover, first, key=_last) : bisect_right(cover, last, key=_first)]:
            if position < low:
                outside.append((position, low - 1))
            inside.append((max(position, low), min(last, high)))
            position = high + 1
        if position <= last:
            outside.append((position, last))
    # Estimate the work done. Copying 100 ranges counts as much as creating one range.
    steps = 1 + len(inside) + len(outside) + len(ranges) // 100
    return tuple(inside), (*ranges[:start], *outside, *ranges[stop:]), steps


def ip_versions(rule: Rule) -> tuple[int, ...]:
    return {"icmp": (4,), "icmpv6": (6,)}.get(str(rule.protocol), (4, 6))


def services(rule: Rule) -> Ranges:
    """Return the protocols and ports (or ICMP types) that a rule matches, encoded as ranges of numbers."""
    return _services(rule.protocol, rule.ports, rule.icmp_type, rule.stateful)


@function_cache(maxsize=1024)
def _services(
    protocol: int | str, ports: tuple[int | str, ...], icmp_type: int | None, stateful: bool
) -> Ranges:
    if protocol == "any":
        return ((0, 256 * SERVICES_PER_PROTOCOL - 1),)
    base = int(PROTOCOL_NUMBERS.get(str(protocol), protocol)) * SERVICES_PER_PROTOCOL
    values = spans(ports if icmp_type is None else (icmp_type,))
    if not values:
        return ((base, base + SERVICES_PER_PROTOCOL - 1),)
    # Include fragments only for stateful rules, because only conntrack knows a fragment's port.
    # See openflow_apps/acl/app.py for how ACLs handle fragments.
    offsets = (base, base + FRAGMENT) if stateful else (base,)
    return merge((offset + first, offset + last) for offset in offsets for first, last in values)


class PeerAddresses:
    """Resolves the sources and destinations ("peers") of ACL rules to IP addresses.

    An unknown address, as with `ip: auto`, gets a placeholder number above all real addresses. A rule that
    denies a network or a name also matches its link-local traffic, so its peer counts as another one.
    """

    def __init__(self, topology: Topology, version: int) -> None:
        self._topology = topology
        self._version = version
        self._all_addresses: Ranges = ((0, (1 << ADDRESS_BITS[version]) - 1),)
        self._symbols: dict[str | Peer, int] = {}
        self._addresses_read = 0
        self._numbers: dict[tuple[Peer, bool], int] = {}
        self._matched: list[Ranges] = []
        self._alternatives: list[tuple[Ranges, ...]] = []
        self._by_size = defaultdict[int, dict[int, list[int]]](dict)
        """The IDs of ACL sources and destinations by IP prefix, as {size: {first address: IDs}}."""
        self._containing: dict[int, frozenset[int]] = {}
        self.steps = 0
        """A counter that estimates the work spent on address lookups. The caller reads and resets it."""
        for rules in topology.acls.values():
            for rule in rules:
                if self._key(rule) not in self._numbers:
                    self._add(*self._key(rule))

    def number(self, rule: Rule) -> int:
        """Return the ID of a rule's peer."""
        return self._numbers[self._key(rule)]

    def _key(self, rule: Rule) -> tuple[Peer, bool]:
        return rule.peer, self._version == 6 and rule.action != "allow"

    def matched(self, peer_number: int) -> Ranges:
        """Return the address ranges of an ACL rule's source or destination.

        If an interface's IP address is unknown, the ranges contain a placeholder number instead.
        """
        return self._matched[peer_number]

    def alternatives(self, peer_number: int) -> tuple[Ranges, ...]:
        """Return up to two ways to express an ACL source or destination as address ranges.

        An unknown IP address can be expressed as a placeholder or as its whole subnet. A rule is shadowed if
        earlier rules cover either form.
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

    def _add(self, peer: Peer, has_link_local: bool) -> None:
        number = self._numbers[peer, has_link_local] = len(self._numbers)
        is_resolved = self._addresses_read < MAX_ADDRESSES
        pairs = list(self._prefixes(peer)) if is_resolved else [(self._symbol(peer), self._symbol(peer))]
        if has_link_local:
            pairs += ((prefix, prefix) for prefix in self._link_local(peer, is_resolved))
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
        """Yield a pair of ranges for each address of an ACL source or destination.

        The two ranges are normally equal. An unknown address in a known subnet yields (placeholder, subnet).
        """
        topology = self._topology
        subnets = [peer.cidr] if peer.cidr is not None else []
        if peer.network is not None:
            subnets += topology.networks[peer.network].subnets
        if peer.group is not None:
            subnets += topology.groups[peer.group].addresses
        for name in peer.dns or ():
            yield self._symbol(f"dns {name}"), self._symbol(f"dns {name}")
        if peer.portgroup is not None:
            yield from self._joining(self._symbol(peer), peer.portgroup)
        for end in peer_members(topology, peer):
            interface = topology.interface(end)
            symbol = self._symbol(end)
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

    def _link_local(self, peer: Peer, is_resolved: bool) -> Iterator[tuple[int, int]]:
        """Yield the block of the peer's network, or an address in such a block for each of its names."""
        if peer.network is not None:
            first = self._block(peer.network)
            yield first, first + _BLOCK_SIZE - 1
        elif not is_resolved and peer.cidr is None:
            yield self._symbol(f"link-local {peer}")
        else:
            for name in filter(None, (peer.portgroup, *peer_members(self._topology, peer))):
                self._addresses_read += 1
                interface = self._topology.interface(name)
                network = name.partition("/")[0] if interface is None else interface.network
                address = self._block(network) + self._symbol(peer if peer.portgroup else name)[0] - SYMBOLS
                yield address, address

    def _block(self, network: str) -> int:
        return _LINK_LOCAL_BLOCKS + (self._symbol(f"network {network}")[0] - SYMBOLS) * _BLOCK_SIZE

    def _joining(self, symbol: tuple[int, int], name: str) -> list[tuple[tuple[int, int], tuple[int, int]]]:
        """Pair the placeholder for a VM's unknown IP address with each subnet of the VM's network."""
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
