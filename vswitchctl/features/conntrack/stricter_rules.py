"""Find the interfaces whose ACLs may deny a packet that they allow before a change.

The compiled rules are compared, so a peer counts with its addresses, and names and logs make no difference.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from operator import attrgetter

from vswitchctl.changes.rewiring import Rewiring
from vswitchctl.compiler.port_masks import PORT_COUNT
from vswitchctl.features.acl.compile_rules import AclSets, remove_covered_terms
from vswitchctl.features.conntrack.revoked_connections import Acls, find_tightened_zones
from vswitchctl.model.switch import AclRule
from vswitchctl.reachability.ranges import Ranges
from vswitchctl.runtime.grouping import group_by
from vswitchctl.topology.queries.dns_names import closed_subnets
from vswitchctl.topology.queries.number_holders import filtered_interfaces

_POLICY = attrgetter("acls", "groups", "networks", "routers")
_KIND = attrgetter("allow", "stateful", "protocol", "icmp_type")


def find_tightened(rewiring: Rewiring) -> tuple[set[str], set[str]]:
    """Return all these interfaces, and those whose loss is not limited to the packets of stateful rules."""
    old = rewiring.old
    new = rewiring.new
    tightened = set[str]()
    stateless = set[str]()
    old_sets = AclSets()
    new_sets = AclSets()
    for (old_acls, new_acls), ends in _find_candidates(rewiring).items():
        has_dns_rule = any(rule.peer.dns for name in new_acls for rule in new.acls[name])
        if has_dns_rule and closed_subnets(old) != closed_subnets(new):
            tightened.update(ends)
        old_rules = old_sets(old, {old_acls: 0})[0].rules if old_acls else ()
        new_rules = new_sets(new, {new_acls: 0})[0].rules
        for inbound in {rule.inbound for rule in new_rules}:
            before = [rule for rule in old_rules if rule.inbound == inbound]
            after = [rule for rule in new_rules if rule.inbound == inbound]
            if not before or _allows_more(before, after) or _denies_more_replies(before, after):
                tightened.update(ends)
            if not before or _allows_more((rule for rule in before if not rule.stateful), after):
                stateless.update(ends)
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


def _allows_more(old: Iterable[AclRule], new: Sequence[AclRule]) -> bool:
    """Check whether an old rule that allows lacks successors, or a new denial stands before those."""
    denials = []
    position = 0  # The last successor may also replace the next rule.
    for rule in old:
        if not rule.allow:
            denials.append(rule)
            continue
        missing = _list_ports(rule)
        while position < len(new):
            successor = new[position]
            missing = _subtract(missing, rule, successor)
            if not missing:
                break
            if not successor.allow and not _is_covered(successor, reversed(denials)):
                return True
            position += 1
        if missing:
            return True
    return False


def _denies_more_replies(old: Sequence[AclRule], new: Sequence[AclRule]) -> bool:
    """Check for a new stateless denial, which also drops replies to the other direction."""
    denials = (rule for rule in new if not rule.allow and not rule.stateful)
    return not all(_is_covered(denial, old) for denial in denials)


def _is_covered(rule: AclRule, others: Iterable[AclRule]) -> bool:
    """Check whether other rules together do the same as a rule to all of its packets."""
    missing = _list_ports(rule)
    for other in others:
        missing = _subtract(missing, rule, other)
        if not missing:
            return True
    return False


def _subtract(ports: Ranges, rule: AclRule, other: AclRule) -> Ranges:
    """Remove the ports at which another rule does the same as `rule` for all of its peers."""
    if _KIND(other) != _KIND(rule) or not _has_all_peers(other, rule):
        return ports
    return ports - _list_ports(other)


def _has_all_peers(wide: AclRule, narrow: AclRule) -> bool:
    if wide.peers is None or narrow.peers is None:
        return wide.peers is None
    return tuple(remove_covered_terms(wide.peers + narrow.peers)) == wide.peers


def _list_ports(rule: AclRule) -> Ranges:
    """Return the ports that a rule matches. Each mask is a prefix, and an empty one matches all ports."""
    return Ranges.of((first, first + PORT_COUNT - mask) for first, mask in rule.ports or [(0, 0)])
