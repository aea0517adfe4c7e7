"""Choose the position of a new rule in its ACL, and check that the rule has an effect there."""

from __future__ import annotations

from collections.abc import Sequence

from vswitchctl.cli.common.output import warning_line
from vswitchctl.errors import Conflict, NotFound, UserError
from vswitchctl.features.acl.hidden_rules import RuleId, SearchLimitReached, hidden_rules
from vswitchctl.features.acl.rule_words import rule_words
from vswitchctl.model.document.acl import Rule
from vswitchctl.model.entity_id import Section
from vswitchctl.model.identifiers import split_source
from vswitchctl.model.state.intent import PolicyChange
from vswitchctl.model.topology import Topology
from vswitchctl.model.views.topology import TopologyDocument
from vswitchctl.topology.notes import policy_users
from vswitchctl.topology.similar_names import suggest_name


def insert_rule(
    stored: TopologyDocument, acl: str, rule: Rule, number: int | None
) -> tuple[PolicyChange, int]:
    """Return the change that adds the rule, and the number of the rule. Raise UserError if it is useless."""
    acls = stored.topology.acls
    if acl not in acls:
        raise NotFound(
            f"topology '{stored.topology.name}' has no ACL named '{acl}'",
            suggest_name(acl, acls, "choose from") or "define the ACL in the topology file first",
        )
    rules = acls[acl]
    index = _default_index(rules, rule) if number is None else number - 1
    if not 0 <= index <= len(rules):
        raise UserError(f"ACL {acl} has no position {number}", f"use a position from 1 to {len(rules) + 1}")
    source = stored.sources.get(Section.ACLS.id(acl), "")
    # A rule without a line of its own is shown with the line of its ACL.
    places = [
        stored.sources.get(Section.ACLS.part(acl, old_index + 1)) or source for old_index in range(len(rules))
    ]
    places.insert(index, source)
    # The change needs a line number for every rule, or none at all.
    lines = [split_source(place).line for place in places]
    known_lines = tuple(map(int, lines)) if all(map(str.isdecimal, lines)) else ()
    change = PolicyChange("acls", acl, (*rules[:index], rule, *rules[index:]), source, known_lines)
    _require_effect(change.applied(stored.topology), RuleId(acl, index))
    return change, index + 1


def _default_index(rules: Sequence[Rule], new: Rule) -> int:
    """Choose the position at which a new rule overrides no rule that blocks particular traffic."""
    if new.action != "allow":
        return 0
    same_direction = [index for index, rule in enumerate(rules) if rule.direction == new.direction]
    if same_direction and _blocks_everything(rules[same_direction[-1]]):
        return same_direction[-1]
    return len(rules)


def _blocks_everything(rule: Rule) -> bool:
    return rule.action != "allow" and rule.protocol == "any" and not rule.peer.named


def _require_effect(topology: Topology, new: RuleId) -> None:
    try:
        found = hidden_rules(topology, (user.acls for user in policy_users(topology)))
        hiding = next((hidden.hidden_by for hidden in found if hidden.rule == new), ())
    except SearchLimitReached:
        warning_line("there are too many overlapping rules to check whether the new rule has an effect")
        return
    if not hiding:
        return
    first = hiding[0]
    rule = topology.acls[first.acl][first.position]
    others = " and other rules handle" if len(hiding) > 1 else " handles"
    raise Conflict(
        f"the new rule would have no effect, because rule {first.position + 1} of ACL {first.acl} "
        f"({rule.action} {rule_words(rule)}){others} its packets first",
        f"to put the new rule before that rule, add --position {first.position + 1}"
        if first.acl == new.acl
        else f"add the rule to ACL {first.acl} instead",
    )
