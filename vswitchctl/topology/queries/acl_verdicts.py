"""Evaluates ACLs for a packet that opens a connection, and for its reply: the verdict and the rule. Pure.

Addresses are matched with peers once for each address, as bits; a ruling is then a walk over numbers.
"""

from __future__ import annotations

from collections.abc import Iterator
from socket import AF_INET, AF_INET6, inet_pton
from typing import NamedTuple

from vswitchctl.model.document.acl import Peer, Rule
from vswitchctl.model.topology import Topology
from vswitchctl.topology.queries.traffic_classes import (
    ECHO,
    ECHO_REPLY,
    ICMP,
    ICMPV6,
    NUMBERS,
    SOURCE_PORT,
    TCP,
    Span,
    Traffic,
    spans,
)
from vswitchctl.topology.queries.vm_references import peer_ends

BITS = {4: 32, 6: 128}
"""IP version -> bits of an address."""

OPENED = (ICMP, ICMPV6, TCP)
"""Protocols with packets that are only replies: to conntrack they open no connection."""

Acls = tuple[str, ...]
"""The ACLs of an interface, in its order."""


class Ruling(NamedTuple):
    """A verdict. acl, rule: the matched rule, '' and 0: none. tracked: conntrack has the connection then."""

    passes: bool
    acl: str = ""
    rule: int = 0
    tracked: bool = False


class Prefixes:
    """Sets of addresses, as subnets by length."""

    def __init__(self) -> None:
        self._lengths: dict[tuple[int, int], set[int]] = {}

    def add(self, text: str) -> None:
        """'10.1.0.0/24', or one address."""
        address, _, length = text.partition("/")
        version, number = parsed(address)
        self.put(version, number, int(length) if length else BITS[version])

    def put(self, version: int, number: int, length: int) -> None:
        self._lengths.setdefault((version, length), set()).add(number >> (BITS[version] - length))

    def find(self, version: int, address: int) -> Iterator[tuple[int, int]]:
        """(length, its first bits) of every subnet that contains the address."""
        bits = BITS[version]
        for (of, length), found in self._lengths.items():
            if of == version and address >> (bits - length) in found:
                yield length, address >> (bits - length)


def parsed(address: str) -> tuple[int, int]:
    """(IP version, number) of an address. `ipaddress` would take most of the time for a thousand."""
    version, family = (6, AF_INET6) if ":" in address else (4, AF_INET)
    return version, int.from_bytes(inet_pton(family, address.partition("%")[0]), "big")


class _Rule(NamedTuple):
    """A rule as numbers. peer: a bit; 0: any. versions: IP versions that it can match."""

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
    """Evaluates the ACLs of one topology; caches verdicts for all endpoints that its rules treat alike."""

    def __init__(self, topology: Topology) -> None:
        self._topology = topology
        self._peers: dict[Peer, tuple[int, Prefixes]] = {}
        self._rules: dict[tuple[Acls, str], tuple[_Rule, ...]] = {}
        self._known: dict[tuple[Acls, Traffic, bool, bool, int, bool], Ruling] = {}
        self._masks: dict[Acls, int] = {}
        for acls in dict.fromkeys(interface.acls for interface in topology.endpoints().values()):
            for direction in ("in", "out"):
                self._rules[acls, direction] = tuple(self._compiled(acls, direction))
            rules = (*self._rules[acls, "in"], *self._rules[acls, "out"])
            self._masks[acls] = sum({rule.peer for rule in rules})

    def bits(self, version: int, address: int) -> int:
        """The peers that include the address, as bits."""
        return sum(
            bit
            for bit, prefixes in self._peers.values()
            if any(True for _ in prefixes.find(version, address))
        )

    def opens(self, acls: Acls, traffic: Traffic, *, inward: bool, peer: int) -> Ruling:
        """The verdict on the first packet. peer: the bits of the other end's address."""
        return self._cached(acls, traffic, inward, False, peer, False)

    def answers(self, acls: Acls, traffic: Traffic, *, inward: bool, peer: int, tracked: bool) -> Ruling:
        """The verdict on the reply. tracked: from the ruling on the first packet at this interface."""
        return self._cached(acls, traffic, inward, True, peer, tracked)

    def _cached(
        self, acls: Acls, traffic: Traffic, inward: bool, back: bool, peer: int, tracked: bool
    ) -> Ruling:
        if not acls:
            return Ruling(True)
        key = acls, traffic, inward, back, peer & self._masks[acls], tracked
        found = self._known.get(key)
        if found is None:
            rules = self._rules[acls, "in" if inward else "out"]
            found = self._known[key] = _ruling(rules, traffic, peer, back=back, tracked=tracked)
        return found

    def _compiled(self, acls: Acls, direction: str) -> Iterator[_Rule]:
        for acl in acls:
            for number, rule in enumerate(self._topology.acls.get(acl, ()), 1):
                if rule.direction == direction:
                    yield self._compiled_rule(acl, number, rule)

    def _compiled_rule(self, acl: str, number: int, rule: Rule) -> _Rule:
        return _Rule(
            acl,
            number,
            self._bit(rule.peer) if rule.peer.named else 0,
            NUMBERS.get(str(rule.protocol), rule.protocol),
            {"icmp": (4,), "icmpv6": (6,)}.get(str(rule.protocol), (4, 6)),
            rule.icmp_type,
            spans(rule.ports),
            rule.action == "allow",
            rule.stateful,
        )

    def _bit(self, peer: Peer) -> int:
        if peer not in self._peers:
            prefixes = Prefixes()
            for text in self._subnets(peer):
                prefixes.add(text)
            self._peers[peer] = 1 << len(self._peers), prefixes
        return self._peers[peer][0]

    def _subnets(self, peer: Peer) -> Iterator[str]:
        """Addresses of a peer. An interface without any is matched by MAC, which no IP packet here has."""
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


def _ruling(rules: tuple[_Rule, ...], traffic: Traffic, peer: int, *, back: bool, tracked: bool) -> Ruling:
    """Stateless rules come first, without conntrack; replies of tracked connections pass."""
    if not traffic.version:
        return Ruling(not rules)
    first = next((rule for rule in rules if _matches(rule, traffic, peer, back)), None)
    if first is not None and not first.stateful:
        return Ruling(first.allow, first.acl, first.number)
    if not rules or (back and tracked):
        return Ruling(True, tracked=True)
    if first is None or (back and traffic.protocol in OPENED):
        return Ruling(False)
    return Ruling(first.allow, first.acl, first.number, tracked=first.allow)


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
