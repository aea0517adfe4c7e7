"""Compiles ACLs to sets of rules, with addresses in place of names, for the flows. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple, cast

from vswitchctl.compiler.endpoints import Range, address_range, host_range, mac_number
from vswitchctl.compiler.port_masks import port_masks
from vswitchctl.memo import same
from vswitchctl.model.document.acl import MAX_RULES, Peer, Rule
from vswitchctl.model.state.intent import NO_PLACES, Places, places_in
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.switch import AclRule, AclSet, AddressTerm
from vswitchctl.model.topology import Group, Topology
from vswitchctl.pipeline import fields as f
from vswitchctl.topology.queries.hashed_numbers import Names, Numbers, hashed
from vswitchctl.topology.queries.vm_references import peer_ends

PROTOCOLS = {
    "tcp": f.PROTO_TCP,
    "udp": f.PROTO_UDP,
    "sctp": f.PROTO_SCTP,
    "icmp": f.PROTO_ICMP,
    "icmpv6": f.PROTO_ICMPV6,
}

FAMILIES = {"icmp": (4,), "icmpv6": (6,)}


Known = tuple[tuple[object, ...], AclRule]
"""A rule, with what it was made of."""


class _KnownSet(NamedTuple):
    """A compiled set. made_of: its number, the places of its rules, and its ACLs. groups: that rules name.

    conjunctions: the numbers of its rules where each is the hash of its own name; None after a collision.
    rules: by ACL and place.
    """

    made_of: tuple[object, ...]
    groups: Mapping[str, Group | None]
    conjunctions: frozenset[int] | None
    rules: Mapping[tuple[str, int], Known]
    acl_set: AclSet

    def holds(self, made_of: tuple[object, ...], topology: Topology) -> bool:
        """Whether the set is made of the same."""
        return (
            self.made_of[:2] == made_of[:2]
            and same(self.made_of[2:], made_of[2:])
            and all(topology.groups.get(name) is group for name, group in self.groups.items())
        )


class AclSets:
    """Incremental compiler of ACLs: unchanged sets, rules and peers stay the same objects."""

    def __init__(self) -> None:
        self._ends: tuple[object, ...] = ()
        self._peers: dict[Peer, tuple[object, tuple[AddressTerm, ...]]] = {}
        self._sets: dict[Names, _KnownSet] = {}
        self._found: tuple[AclSet, ...] = ()

    def __call__(
        self, topology: Topology, numbers: Mapping[Names, int], places: Places = NO_PLACES
    ) -> tuple[AclSet, ...]:
        """The sets in the order of `numbers`, which must be of this topology; so must `places`."""
        ends = topology.name, topology.nodes, topology.networks
        moved = not same(self._ends, ends)
        if moved:
            self._ends, self._peers = ends, {}
        conjunctions, sets = Numbers(), dict[Names, _KnownSet]()
        for names, number in numbers.items():
            standing = tuple(tuple(places_in(topology.acls, places, name)) for name in names)
            made_of = number, standing, *(topology.acls[name] for name in names)
            known = self._sets.get(names)
            if (
                known is None
                or moved
                or not known.holds(made_of, topology)
                or not conjunctions.take(known.conjunctions)
            ):
                known = self._set(topology, names, made_of, standing, conjunctions)
            sets[names] = known
        self._sets = sets
        found = tuple(known.acl_set for known in sets.values())
        if not same(self._found, found):
            self._found = found
        return self._found

    def _set(
        self,
        topology: Topology,
        names: Names,
        made_of: tuple[object, ...],
        standing: tuple[tuple[int, ...], ...],
        conjunctions: Numbers,
    ) -> _KnownSet:
        """Compile a set; rules that are made of the same are kept."""
        former, rules, groups = (
            self._sets.get(names),
            dict[tuple[str, int], Known](),
            dict[str, Group | None](),
        )
        found, own = set[int](), True
        for rank, (name, numbers) in enumerate(zip(names, standing, strict=True)):
            for rule, place in zip(topology.acls[name], numbers, strict=True):
                number = conjunctions.of(*names, name, place)
                found.add(number)
                own &= number == hashed(*names, name, place)
                inputs = rule, self._terms(topology, rule.peer), number
                known = former.rules.get((name, place)) if former is not None else None
                if known is None or known[0] != inputs:
                    known = inputs, _rule(topology, name, rank, place, *inputs)
                rules[name, place] = known
                if rule.peer.group is not None:
                    groups[rule.peer.group] = topology.groups.get(rule.peer.group)
        made = tuple(rule for _, rule in rules.values())
        acl_set = None if former is None else former.acl_set
        if acl_set is None or acl_set.number != made_of[0] or not same(acl_set.rules, made):
            acl_set = AclSet(cast(int, made_of[0]), Owner(topology.name, f"acls/{names[0]}"), made)
        return _KnownSet(made_of, groups, frozenset(found) if own else None, rules, acl_set)

    def _terms(self, topology: Topology, peer: Peer) -> tuple[AddressTerm, ...] | None:
        """The addresses of a peer, None for any; cached while its group is the same."""
        if not peer.named:
            return None
        group = topology.groups.get(peer.group) if peer.group is not None else None
        known = self._peers.get(peer)
        if known is None or known[0] is not group:
            self._peers[peer] = known = group, tuple(distinct(peer_terms(topology, peer)))
        return known[1]


def acl_rules(topology: Topology, acl: str) -> Iterator[AclRule]:
    """The rules of one ACL by itself. The topology is valid."""
    (alone,) = AclSets()(topology, {(acl,): 0})
    return iter(alone.rules)


def _rule(
    topology: Topology,
    acl: str,
    rank: int,
    place: int,
    rule: Rule,
    peers: tuple[AddressTerm, ...] | None,
    conjunction: int,
) -> AclRule:
    protocol = rule.protocol
    return AclRule(
        Owner(topology.name, f"acls/{acl}"),
        place,
        MAX_RULES * rank + place - 1,
        inbound=rule.direction == "in",
        allow=rule.action == "allow",
        stateful=rule.stateful,
        families=FAMILIES.get(str(protocol), (4, 6)),
        protocol=protocol if isinstance(protocol, int) else PROTOCOLS.get(protocol),
        icmp_type=rule.icmp_type,
        peers=peers,
        ports=tuple(port_masks(rule.ports)) or None,
        conjunction=conjunction,
        reject=rule.action == "reject",
        log=rule.log is not None,
    )


def peer_terms(topology: Topology, peer: Peer) -> Iterator[AddressTerm]:
    """The addresses that a peer stands for; none where its network or group has none."""
    ((kind, name),) = peer.named.items()
    if kind == "cidr":
        yield _term(address_range(name))
    elif kind == "network":
        yield from map(_term, map(address_range, topology.networks[name].subnets))
    elif kind == "group":
        yield from map(_term, map(address_range, topology.groups[name].addresses))
    for end in peer_ends(topology, peer):
        yield from _endpoint(topology, end)


def _endpoint(topology: Topology, end: str) -> Iterator[AddressTerm]:
    """An interface by its declared addresses; by its MAC where it declares none."""
    interface = topology.interface(end)
    if interface is not None and interface.ip:
        yield from map(_term, map(host_range, interface.ip))
    else:
        yield AddressTerm(0, mac_number(topology.endpoint_mac(end)), (1 << 48) - 1)


def _term(found: Range) -> AddressTerm:
    return AddressTerm(found.version, found.address, found.mask)


def distinct(terms: Iterable[AddressTerm]) -> list[AddressTerm]:
    """Sorted, without those inside another. Adjacent ones are not merged, so adding one changes no other."""
    kept: list[AddressTerm] = []
    for term in sorted(set(terms), key=lambda t: (t.family, t.value, t.mask)):
        last = kept[-1] if kept else None
        inside = (
            last is not None
            and last.family == term.family
            and last.mask & term.mask == last.mask
            and term.value & last.mask == last.value
        )
        if not inside:
            kept.append(term)
    return kept
