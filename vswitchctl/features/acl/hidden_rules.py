"""Find shadowed ACL rules, which never apply because earlier rules match all of their traffic.

The search subtracts the traffic of earlier rules from each rule. If nothing is left, the rule is shadowed.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from itertools import accumulate
from operator import xor
from typing import Final, NamedTuple

from vswitchctl.features.acl.rule_matches import PeerAddresses, Ranges, ip_versions, services, split
from vswitchctl.model.document.acl import Rule
from vswitchctl.model.topology import Topology

BASE_STEPS: Final = 200_000
STEPS_PER_RULE: Final = 50
"""The search for shadowed ACL rules may take this many steps per rule, in addition to BASE_STEPS."""


class RuleId(NamedTuple):
    """The name of an ACL, and the position of a rule in that ACL. The first rule has the position 0."""

    acl: str
    position: int


class HiddenRule(NamedTuple):
    """An ACL rule that never applies, and the earlier rules that shadow it."""

    rule: RuleId
    hidden_by: tuple[RuleId, ...]


class SearchLimitReached(Exception):
    """The search for shadowed rules reached its work limit. `rule` is the first unchecked rule."""

    def __init__(self, rule: RuleId) -> None:
        super().__init__(rule)
        self.rule = rule


class _AclIndex:
    """Finds the rules of an ACL that match a packet, for one direction and IP version.

    Results are bitmaps, in which bit n stands for rule n.
    """

    def __init__(self, rules: Sequence[Rule], direction: str, version: int, peers: PeerAddresses) -> None:
        self._peers = peers
        self._by_peer = defaultdict[int, int](int)
        self._by_address: dict[int, int] = {}
        self.stateless = 0
        changes = defaultdict[int, int](int, {0: 0})
        for position, rule in enumerate(rules):
            if rule.direction == direction and version in ip_versions(rule):
                bit = 1 << position
                self._by_peer[peers.number(rule)] |= bit
                self.stateless |= 0 if rule.stateful else bit
                for first, last in services(rule):
                    changes[first] ^= bit
                    changes[last + 1] ^= bit
        self._boundaries = sorted(changes)
        self._by_service = list(accumulate((changes[boundary] for boundary in self._boundaries), xor))

    def matching(self, address: int, service: int, candidates: int) -> int:
        """Return the rules among `candidates` that match the packet."""
        candidates &= self._by_service[bisect_right(self._boundaries, service) - 1]
        if candidates and address not in self._by_address:
            peer_numbers = self._peers.containing(address)
            fewer = peer_numbers if len(peer_numbers) < len(self._by_peer) else self._by_peer
            self._peers.steps += len(fewer) // 10
            self._by_address[address] = sum(
                self._by_peer.get(number, 0) for number in fewer if number in peer_numbers
            )
        return candidates and candidates & self._by_address[address]


class _Search:
    def __init__(self, topology: Topology) -> None:
        self._acls = topology.acls
        self._peers = {version: PeerAddresses(topology, version) for version in (4, 6)}
        self._indexes: dict[tuple[str, str, int], _AclIndex] = {}
        self._steps_left = BASE_STEPS + STEPS_PER_RULE * sum(map(len, topology.acls.values()))

    def hiding_rules(self, rule_id: RuleId, earlier_acls: Sequence[str]) -> set[RuleId]:
        """Return the earlier rules that shadow the given rule, or an empty set if it is reachable.

        `earlier_acls` lists the ACLs that are evaluated before the rule's own ACL.
        """
        rule = self._acls[rule_id.acl][rule_id.position]
        hiding = set[RuleId]()
        for version in ip_versions(rule):
            peers = self._peers[version]
            for addresses in peers.alternatives(peers.number(rule)):
                covering = self._covering_rules(rule_id, earlier_acls, version, addresses)
                if covering is not None:
                    hiding |= covering
                    break
            else:
                return set()
        return hiding

    def _covering_rules(
        self, rule_id: RuleId, earlier_acls: Sequence[str], version: int, addresses: Ranges
    ) -> set[RuleId] | None:
        """Return the earlier ACL rules that shadow a rule for the given remote addresses.

        Return None if some packet to or from these addresses still reaches the rule.
        """
        rule = self._acls[rule_id.acl][rule_id.position]
        peers = self._peers[version]
        remaining = [(addresses, services(rule))] if addresses else []
        covering = set[RuleId]()
        while remaining:
            self._steps_left -= 1 + len(earlier_acls) // 2 + peers.steps
            peers.steps = 0
            if self._steps_left < 0:
                raise SearchLimitReached(rule_id)
            open_peers, open_services = remaining.pop()
            earlier_id = self._first_match(
                rule_id, earlier_acls, version, open_peers[0][0], open_services[0][0]
            )
            if earlier_id is None:
                return None
            # As a shortcut, test one packet with the rule's highest address and port.
            # One packet that no earlier rule matches proves that the rule is reachable.
            last_packet = open_peers[-1][1], open_services[-1][1]
            if not covering and self._first_match(rule_id, earlier_acls, version, *last_packet) is None:
                return None
            covering.add(earlier_id)
            earlier = self._acls[earlier_id.acl][earlier_id.position]
            same_peers, other_peers, peer_steps = split(open_peers, peers.matched(peers.number(earlier)))
            _, other_services, service_steps = split(open_services, services(earlier))
            self._steps_left -= peer_steps + service_steps + len(earlier.ports) // 10
            if other_peers:
                remaining.append((other_peers, open_services))
            if other_services:
                remaining.append((same_peers, other_services))
        return covering

    def _first_match(
        self, rule_id: RuleId, earlier_acls: Sequence[str], version: int, address: int, service: int
    ) -> RuleId | None:
        """Return the first rule before `rule_id` that matches the packet."""
        rule = self._acls[rule_id.acl][rule_id.position]
        for acl in (*earlier_acls, rule_id.acl):
            key = acl, rule.direction, version
            if key not in self._indexes:
                self._indexes[key] = _AclIndex(self._acls[acl], rule.direction, version, self._peers[version])
            index = self._indexes[key]
            candidates = (1 << (rule_id.position if acl == rule_id.acl else len(self._acls[acl]))) - 1
            # Stateful rules run after all stateless rules, so they cannot shadow a stateless rule.
            matching = index.matching(
                address, service, candidates if rule.stateful else candidates & index.stateless
            )
            if matching:
                return RuleId(acl, (matching & -matching).bit_length() - 1)
        return None


def hidden_rules(topology: Topology, acl_lists: Iterable[tuple[str, ...]]) -> Iterator[HiddenRule]:
    """Yield the ACL rules that are shadowed by earlier rules wherever their ACL is used.

    The topology must be valid. Raise SearchLimitReached if the search needs too many steps.
    """
    predecessors = defaultdict[str, dict[tuple[str, ...], None]](dict)
    for acl_list in dict.fromkeys(acl_lists):
        for position, acl in enumerate(acl_list):
            predecessors[acl][acl_list[:position]] = None
    search = _Search(topology)
    for acl, rules in topology.acls.items():
        for position in range(len(rules)):
            rule_id = RuleId(acl, position)
            hiding = search.hiding_rules(rule_id, ())
            if not hiding and () not in predecessors[acl]:
                hiding = _hiding_in_all_lists(search, rule_id, predecessors[acl])
            if hiding:
                yield HiddenRule(rule_id, tuple(sorted(hiding)))


def _hiding_in_all_lists(
    search: _Search, rule_id: RuleId, predecessors: Iterable[tuple[str, ...]]
) -> set[RuleId]:
    hiding = set[RuleId]()
    for earlier_acls in predecessors:
        hiding_here = search.hiding_rules(rule_id, earlier_acls)
        if not hiding_here:
            return set()
        hiding |= hiding_here
    return hiding
