"""Find the interfaces whose ACLs may deny a packet that they allow before a change.

The compiled rules are compared, so a peer counts with its addresses, and names and logs make no difference.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence, Set
from functools import cache, partial
from ipaddress import IPV4LENGTH, IPV6LENGTH
from itertools import chain
from operator import attrgetter
from typing import NamedTuple

from vswitchctl.changes.rewiring import Rewiring
from vswitchctl.compiler.port_masks import PORT_COUNT
from vswitchctl.features.acl.compile_rules import AclSets
from vswitchctl.features.conntrack.revoked_connections import Acls, find_tightened_zones
from vswitchctl.model.state.hairpin import denies_by_name
from vswitchctl.model.switch import AclRule, AddressTerm
from vswitchctl.reachability.ranges import NOTHING, Ranges
from vswitchctl.reachability.services import OF_VERSION, WHOLE, services
from vswitchctl.runtime.grouping import group_by
from vswitchctl.topology.queries.dns_names import closed_subnets
from vswitchctl.topology.queries.number_holders import filtered_interfaces
from vswitchctl.topology.resolved.nat import find_nat_receivers

_POLICY = attrgetter("acls", "groups", "networks", "routers")

# The peers of all families of `AddressTerm` share one space of numbers. IPv6 has the first block.
_IPV6_BLOCK = 1 << IPV6LENGTH
_OTHER_BLOCK = 1 << 64
_EVERY_PEER = Ranges.of([(0, 2 * _IPV6_BLOCK)])


class _Extent(NamedTuple):
    """The action of a rule, and the packets that it matches."""

    allow: bool
    stateful: bool
    peers: Ranges
    services: Ranges

    @classmethod
    def of(cls, rule: AclRule) -> _Extent:
        peers = _EVERY_PEER if rule.peers is None else Ranges.of(map(_number_addresses, rule.peers))
        return cls(rule.allow, rule.stateful, peers, _number_services(rule))

    def without(self, other: _Extent) -> Iterator[_Extent]:
        """Yield the parts whose peers or services the other rule lacks."""
        common_peers = self.peers & other.peers
        if not common_peers or not self.services & other.services:
            yield self
            return
        if other_peers := self.peers - common_peers:
            yield self._replace(peers=other_peers)
        if other_services := self.services - other.services:
            yield self._replace(peers=common_peers, services=other_services)


def _number_services(rule: AclRule) -> Ranges:
    protocol = "any" if rule.protocol is None else rule.protocol
    # Each mask is a prefix.
    ports = [f"{first}-{first + PORT_COUNT - mask - 1}" for first, mask in rule.ports or ()]
    ports_or_type = ports if rule.icmp_type is None else [str(rule.icmp_type)]
    versions = Ranges.union(OF_VERSION[family] for family in rule.families)
    matched = services(protocol, ports_or_type) & versions
    if rule.stateful:
        return matched
    # A stateless rule sees the port or type 0 in every fragment.
    sees_fragments = not rule.excludes_fragments and matched & services(protocol, [0])
    fragments = (services(protocol) & versions) - WHOLE if sees_fragments else NOTHING
    return (matched & WHOLE) | fragments


def _number_addresses(term: AddressTerm) -> tuple[int, int]:
    """Return the first number of a term, whose mask is a prefix, and the number after its last."""
    is_ipv6 = term.family == 6
    first = term.value if is_ipv6 else _IPV6_BLOCK + term.family * _OTHER_BLOCK + term.value
    lowest_masked_bit = term.mask & -term.mask
    whole_family = _IPV6_BLOCK if is_ipv6 else 1 << IPV4LENGTH  # Only an IP address can have no mask.
    return first, first + (lowest_masked_bit or whole_family)


def find_tightened(rewiring: Rewiring) -> tuple[set[str], set[str]]:
    """Return all these interfaces, and those whose loss is not limited to the packets of stateful rules."""
    old = rewiring.old
    new = rewiring.new
    tightened = set[str]()
    stateless = set[str]()
    old_sets = AclSets()
    new_sets = AclSets()
    get_nat_receivers = cache(partial(find_nat_receivers, new))
    for (old_acls, new_acls), ends in _find_candidates(rewiring).items():
        has_dns_rule = any(rule.peer.dns for name in new_acls for rule in new.acls[name])
        if has_dns_rule and closed_subnets(old) != closed_subnets(new):
            tightened.update(ends)
        old_rules = old_sets(old, {old_acls: 0})[0].rules if old_acls else ()
        new_rules = new_sets(new, {new_acls: 0})[0].rules
        for inbound in {rule.inbound for rule in new_rules}:
            before = [_Extent.of(rule) for rule in old_rules if rule.inbound == inbound]
            after = [_Extent.of(rule) for rule in new_rules if rule.inbound == inbound]
            if not before or _allows_more(before, after) or _denies_more_replies(set(before), after):
                tightened.update(ends)
            if not before or _allows_more((rule for rule in before if not rule.stateful), after):
                stateless.update(ends)
        if _denies_more_by_name(old_rules, new_rules):
            tightened.update(get_nat_receivers().intersection(ends))
    return tightened, stateless


def _find_candidates(rewiring: Rewiring) -> dict[tuple[Acls, Acls], list[str]]:
    """Return the interfaces whose rules may differ, by their ACLs before and after the change."""
    if rewiring.is_unchanged and _POLICY(rewiring.old) == _POLICY(rewiring.new):
        return {}
    # `find_tightened_zones` identifies interfaces by zone, for which any unique number serves here.
    zones = defaultdict[Acls, dict[int, str]](dict)
    changes = {}
    for number, (end, filtered) in enumerate(filtered_interfaces(rewiring.new).items()):
        former = rewiring.old.interface(end)
        acls = filtered.interface.enforced_acls
        if acls and former is not None:
            zones[acls][number] = end
            changes[end] = former.enforced_acls, acls
    return group_by(find_tightened_zones(rewiring.old, rewiring.new, zones).values(), changes.__getitem__)


def _allows_more(old: Iterable[_Extent], new: Sequence[_Extent]) -> bool:
    """Check whether an old rule that allows lacks successors, or a new denial stands before those."""
    positions: dict[_Extent, int] = {}
    for position, rule in enumerate(new):
        positions.setdefault(rule, position)
    denials = set[_Extent]()
    other_denials = {rule: position for rule, position in positions.items() if not rule.allow}
    for rule in old:
        if not rule.allow:
            denials.add(rule)
            other_denials.pop(rule, None)
            continue
        end = _find_end(rule, positions.get(rule, len(new)), other_denials, denials)
        if end != positions.get(rule) and _lacks_successors(rule, new[:end], denials):
            return True
    return False


def _find_end(rule: _Extent, limit: int, denials: Mapping[_Extent, int], former_denials: Set[_Extent]) -> int:
    """Return the position of the first denial that may drop packets of a rule, but at most `limit`.

    The peers are not compared, because one packet can match peers of several families.
    """
    for denial, position in denials.items():
        if position >= limit:
            break
        if denial.services & rule.services and not _is_covered(denial, former_denials):
            return position
    return limit


def _lacks_successors(rule: _Extent, new: Iterable[_Extent], former_denials: Set[_Extent]) -> bool:
    """Check whether no new rule allows some packets that reached an old rule."""
    successors = (other for other in new if other.allow and other.stateful == rule.stateful)
    return _exceeds(rule, chain(successors, former_denials))


def _denies_more_replies(old: Set[_Extent], new: Iterable[_Extent]) -> bool:
    """Check for a new stateless denial, which also drops replies to the other direction."""
    denials = (rule for rule in new if not rule.allow and not rule.stateful)
    return not all(_is_covered(denial, old) for denial in denials)


def _denies_more_by_name(old: Iterable[AclRule], new: Iterable[AclRule]) -> bool:
    """Check for a new inbound denial of a peer, which holds behind NAT even after a rule for `outside`."""
    former = {_Extent.of(rule) for rule in old if rule.inbound and denies_by_name(rule)}
    denials = (_Extent.of(rule) for rule in new if rule.inbound and denies_by_name(rule))
    return not all(_is_covered(denial, former) for denial in denials)


def _is_covered(denial: _Extent, others: Set[_Extent]) -> bool:
    """Check whether other rules together deny all packets of a denial in the same way."""
    alike = (other for other in others if not other.allow and other.stateful == denial.stateful)
    return denial in others or not _exceeds(denial, alike)


def _exceeds(rule: _Extent, others: Iterable[_Extent]) -> bool:
    """Check whether a rule matches a packet that none of the others matches."""
    missing = [rule] if rule.peers else []
    for other in others:
        missing = [rest for part in missing for rest in part.without(other)]
    return bool(missing)
