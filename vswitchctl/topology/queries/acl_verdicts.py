"""Predict which ACL rule allows or denies the first packet of a connection, and the reply.

For speed, each subnet or address group in the rules is assigned one bit. An IP address is converted once to a
mask with the bits of all subnets and groups that contain it.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from functools import cached_property, reduce
from operator import or_
from typing import NamedTuple

from vswitchctl.model.document.acl import Peer, Rule
from vswitchctl.model.ip_numbers import ADDRESS_BITS, is_link_local, parse_ip_address
from vswitchctl.model.ip_protocols import ICMP, ICMPV6, PROTOCOL_NUMBERS, TCP
from vswitchctl.model.state.dns_rules import name_number
from vswitchctl.model.topology import Topology
from vswitchctl.topology.queries.outside_peer import subnets_not_outside
from vswitchctl.topology.queries.traffic_classes import ECHO, ECHO_REPLY, SOURCE_PORT, Span, Traffic, spans
from vswitchctl.topology.queries.vm_references import peer_ends

__all__ = ["ADDRESS_BITS", "Acls", "Prefixes", "Ruling", "Rulings", "is_link_local", "parse_ip_address"]

PROTOCOLS_WITH_DISTINCT_REPLIES = (ICMP, ICMPV6, TCP)
"""The protocols in which conntrack can tell a reply from the first packet of a connection."""

Acls = tuple[str, ...]
"""The names of an interface's ACLs, in the order in which the interface lists them."""


class Ruling(NamedTuple):
    """The result of checking one packet against an interface's ACLs.

    `acl` and `rule` identify the deciding rule, if any. `tracked` is true if conntrack tracks the packet's
    connection afterwards.
    """

    passes: bool
    acl: str = ""
    rule: int = 0
    tracked: bool = False


class Prefixes:
    """A set of IP subnets, indexed by IP version and prefix length."""

    def __init__(self) -> None:
        self._lengths: dict[tuple[int, int], set[int]] = {}

    def add(self, text: str) -> None:
        """Add a subnet, such as '10.1.0.0/24', or a single address to the set."""
        address, _, length = text.partition("/")
        version, number = parse_ip_address(address)
        self.put(version, number, int(length) if length else ADDRESS_BITS[version])

    def add_all_except(self, texts: list[str]) -> None:
        excluded = Prefixes()
        for text in texts:
            excluded.add(text)
        for version, bits in ADDRESS_BITS.items():
            start = 0
            for first, stop in sorted([*excluded.ranges(version), (1 << bits, 1 << bits)]):
                while start < first:
                    size = min(start & -start or 1 << bits, 1 << (first - start).bit_length() - 1)
                    self.put(version, start, bits + 1 - size.bit_length())
                    start += size
                start = max(start, stop)

    def put(self, version: int, number: int, length: int) -> None:
        self._lengths.setdefault((version, length), set()).add(number >> (ADDRESS_BITS[version] - length))

    def find(self, version: int, address: int) -> Iterator[tuple[int, int]]:
        """Yield (prefix length, prefix bits) for each subnet that contains the address."""
        bits = ADDRESS_BITS[version]
        for (prefix_version, length), prefixes in self._lengths.items():
            if prefix_version == version and address >> (bits - length) in prefixes:
                yield length, address >> (bits - length)

    def ranges(self, version: int) -> Iterator[tuple[int, int]]:
        """Yield the first address of each subnet, and the first address after it."""
        for (prefix_version, length), prefixes in self._lengths.items():
            shift = ADDRESS_BITS[version] - length
            if prefix_version == version:
                yield from ((prefix << shift, prefix + 1 << shift) for prefix in prefixes)


class _Rule(NamedTuple):
    """An ACL rule, preprocessed for fast matching.

    `peer` has the bits assigned to the rule's remote subnet or address group. If `peer` is 0, the rule
    matches any address. `versions` holds IP versions (4 or 6).
    """

    acl: str
    number: int
    peer: int
    protocol: int | str
    versions: tuple[int, ...]
    icmp_type: int | None
    ports: frozenset[Span]
    allow: bool
    stateful: bool


class Rulings:
    """An evaluator for the ACLs of one topology.

    Verdicts are cached. Endpoints that the rules treat identically share the same cache entries.
    """

    def __init__(self, topology: Topology) -> None:
        self._topology = topology
        self._peers: dict[tuple[Peer, bool], tuple[int, Prefixes]] = {}
        self._interface_bits = defaultdict[str, int](int)
        self._network_bits = defaultdict[str, int](int)
        self._name_bits = defaultdict[int, int](int)
        self._rules: dict[tuple[Acls, str], tuple[_Rule, ...]] = {}
        self._known: dict[tuple[Acls, Traffic, bool, bool, int, bool], Ruling] = {}
        self._masks: dict[Acls, int] = {}
        for acls in dict.fromkeys(interface.acls for interface in topology.endpoints().values()):
            self.include(acls)

    def include(self, acls: Acls) -> None:
        """Prepare for questions about ACLs that no endpoint may have yet. Call `bits` only afterwards."""
        for direction in ("in", "out"):
            self._rules[acls, direction] = tuple(self._compile_rules(acls, direction))
        rules = (*self._rules[acls, "in"], *self._rules[acls, "out"])
        self._masks[acls] = reduce(or_, (rule.peer for rule in rules), 0)

    def bits(self, version: int, address: int) -> int:
        """Return a bit mask that shows which subnets and groups in the ACL rules contain an IP address."""
        return sum(
            bit
            for bit, prefixes in self._peers.values()
            if any(True for _ in prefixes.find(version, address))
        )

    def link_local_bits(self, network: str, end: str = "") -> int:
        """Return the additional bits that identify a peer when it uses a link-local IPv6 address.

        `network` is the peer's network, and `end` is its interface if that is known.
        """
        return self._network_bits.get(network, 0) | self._interface_bits.get(end, 0)

    def name_bits(self, number: int | None = None) -> int:
        """Return the additional bits of an address that was learned for a DNS name, or for all names."""
        return reduce(or_, self._name_bits.values(), 0) if number is None else self._name_bits.get(number, 0)

    @cached_property
    def mac_bits(self) -> dict[str, int]:
        """Return the bits of each interface that rules match by its MAC address, as it has no IP address."""
        interfaces = {end: self._topology.interface(end) for end in self._interface_bits}
        return {
            end: self._interface_bits[end] for end, nic in interfaces.items() if nic is None or not nic.ip
        }

    def edges(self, version: int) -> set[int]:
        """Return the first address of each range of addresses that all rules treat alike."""
        ranges = (found for _, prefixes in self._peers.values() for found in prefixes.ranges(version))
        return {0, *(edge for found in ranges for edge in found)} - {1 << ADDRESS_BITS[version]}

    def sample_addresses(self, acls: Acls, version: int, excluded: Prefixes) -> dict[int, int]:
        """Map each mask of `bits` that the ACLs distinguish to an address that has it and is not excluded."""
        peers = [(bit, prefixes) for bit, prefixes in self._peers.values() if bit & self._masks.get(acls, 0)]
        sets = excluded, *(prefixes for _, prefixes in peers)
        edges = {edge for prefixes in sets for found in prefixes.ranges(version) for edge in found}
        return {
            sum(bit for bit, prefixes in peers if any(prefixes.find(version, edge))): edge
            for edge in sorted(edges - {1 << ADDRESS_BITS[version]}, reverse=True)
            if not any(excluded.find(version, edge))
        }

    def opens(self, acls: Acls, traffic: Traffic, *, inward: bool, peer: int) -> Ruling:
        """Return whether the ACLs allow the first packet of a connection, and which rule decides.

        Pass the result of `self.bits(version, remote_address)` as `peer`.
        """
        return self._cached(acls, traffic, inward, False, peer, False)

    def answers(self, acls: Acls, traffic: Traffic, *, inward: bool, peer: int, tracked: bool) -> Ruling:
        """Return the verdict on the reply packet of a connection.

        `tracked` is true if the first packet created a conntrack entry at this interface.
        """
        return self._cached(acls, traffic, inward, True, peer, tracked)

    def _cached(
        self, acls: Acls, traffic: Traffic, inward: bool, back: bool, peer: int, tracked: bool
    ) -> Ruling:
        if not acls:
            return Ruling(True)
        key = acls, traffic, inward, back, peer & self._masks[acls], tracked
        ruling = self._known.get(key)
        if ruling is None:
            rules = self._rules[acls, "in" if inward else "out"]
            ruling = self._known[key] = _evaluate_rules(rules, traffic, peer, back=back, tracked=tracked)
        return ruling

    def _compile_rules(self, acls: Acls, direction: str) -> Iterator[_Rule]:
        for acl in acls:
            for number, rule in enumerate(self._topology.acls.get(acl, ()), 1):
                if rule.direction == direction:
                    yield self._compile_rule(acl, number, rule)

    def _compile_rule(self, acl: str, number: int, rule: Rule) -> _Rule:
        return _Rule(
            acl,
            number,
            self._peer_mask(rule),
            PROTOCOL_NUMBERS.get(str(rule.protocol), rule.protocol),
            {"icmp": (4,), "icmpv6": (6,)}.get(str(rule.protocol), (4, 6)),
            rule.icmp_type,
            spans(rule.ports),
            rule.action == "allow",
            rule.stateful,
        )

    def _peer_mask(self, rule: Rule) -> int:
        if not rule.peer.named:
            return 0
        bit = self._bit(rule.peer, rule.peer.outside and rule.action != "allow")
        return bit if rule.action == "allow" else bit | bit << 1

    def _bit(self, peer: Peer, denies_outside: bool) -> int:
        """Return the bit of a peer's addresses. The next higher bit stands for its link-local traffic."""
        key = peer, denies_outside
        if key not in self._peers:
            prefixes = Prefixes()
            for text in self._subnets(peer):
                prefixes.add(text)
            if peer.outside:
                prefixes.add_all_except(subnets_not_outside(self._topology, denies=denies_outside))
            bit = 1 << 2 * len(self._peers)
            self._peers[key] = bit, prefixes
            for name in peer.dns or ():
                self._name_bits[name_number(name)] |= bit
            if peer.network is not None:
                self._network_bits[peer.network] |= bit << 1
            for end in peer_ends(self._topology, peer):
                interface = self._topology.interface(end)
                self._interface_bits[end] |= bit << 1 if interface is not None and interface.ip else bit
        return self._peers[key][0]

    def _subnets(self, peer: Peer) -> Iterator[str]:
        """Yield the remote subnets and IP addresses that an ACL rule matches."""
        topology = self._topology
        if peer.cidr is not None:
            yield peer.cidr
        elif peer.network is not None:
            yield from topology.networks[peer.network].subnets
        elif peer.group is not None:
            yield from topology.groups[peer.group].addresses
        for end in peer_ends(topology, peer):
            yield from self._hosts(end)

    def _hosts(self, end: str) -> Iterator[str]:
        interface = self._topology.interface(end)
        for text in interface.ip if interface is not None else ():
            yield text.partition("/")[0]


def _evaluate_rules(
    rules: tuple[_Rule, ...], traffic: Traffic, peer: int, *, back: bool, tracked: bool
) -> Ruling:
    """Return whether the ACL rules allow one packet. `back` is true if the packet is a reply.

    A reply on a tracked connection is allowed, unless the first matching rule is a stateless deny rule.
    """
    if not traffic.version:
        return Ruling(not rules)
    first_match = next((rule for rule in rules if _matches(rule, traffic, peer, back)), None)
    if first_match is not None and not first_match.stateful:
        return Ruling(first_match.allow, first_match.acl, first_match.number)
    if not rules or (back and tracked):
        return Ruling(True, tracked=True)
    if first_match is None or (back and traffic.protocol in PROTOCOLS_WITH_DISTINCT_REPLIES):
        return Ruling(False)
    return Ruling(first_match.allow, first_match.acl, first_match.number, tracked=first_match.allow)


def _matches(rule: _Rule, traffic: Traffic, peer: int, back: bool) -> bool:
    if rule.protocol not in ("any", traffic.protocol) or traffic.version not in rule.versions:
        return False
    if rule.peer and not rule.peer & peer:
        return False
    if rule.icmp_type is not None:
        return rule.icmp_type == (ECHO_REPLY if back else ECHO)[traffic.version]
    if rule.ports:
        port = SOURCE_PORT if back else traffic.port
        return any(first <= port <= last for first, last in rule.ports)
    return True
