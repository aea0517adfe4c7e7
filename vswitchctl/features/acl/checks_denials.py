"""Refuse a direction whose rules only deny a part of the traffic.

A direction with rules denies whatever no rule allows, so a lone denial of port 25 would close every port. Its
author cannot have meant that, because the rule would then have no effect.
"""

from collections.abc import Iterator

from vswitchctl.model.concerns import concerning
from vswitchctl.model.document.acl import Rule
from vswitchctl.topology.checks.subject import Issue, PlacedInterface, Subject
from vswitchctl.topology.loading.marked_data import Path


def check_partial_denials(subject: Subject, placed: PlacedInterface, path: Path) -> Iterator[Issue]:
    acls = placed.interface.acls
    if not subject.topology.acls.keys() >= set(acls):
        return  # An unknown ACL has its own error, and its missing rules may allow the rest.
    for direction in ("in", "out"):
        last_acl = ""
        rules: list[Rule] = []
        for name in acls:
            if own := [rule for rule in subject.topology.acls[name] if rule.direction == direction]:
                last_acl = name
                rules += own
        if not rules or not deny_only_a_part(rules):
            continue
        # A rule for all traffic would also change what the other users of the ACL get.
        has_other_users = len(subject.lists_by_acl[last_acl]) > 1
        place = "a further ACL at the end of this list" if has_other_users else f"the end of ACL '{last_acl}'"
        yield Issue(
            path,
            f"the {direction}bound rules of ACL '{last_acl}' deny only some traffic, but would block all "
            f"{direction}bound traffic, because a direction with rules denies whatever no rule allows",
            f"to allow the rest, add the rule {{direction: {direction}, action: allow}} to {place}. To block "
            f"it too, add {{direction: {direction}, action: deny}}",
            concern=concerning("partial-denials", last_acl, direction),
            is_tightened=True,
        )


def deny_only_a_part(rules: list[Rule]) -> bool:
    if any(rule.action == "allow" or rule.matches_all for rule in rules):
        return False
    subnets = {rule.peer.cidr for rule in rules if rule.protocol == "any"}
    return not subnets >= {"0.0.0.0/0", "::/0"}
