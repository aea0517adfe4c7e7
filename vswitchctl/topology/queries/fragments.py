"""Decide which ACL rules match a fragment.

Without conntrack, the switch sees the port or the ICMP type 0 in every fragment. See
rule_dpif_lookup_from_table in ofproto/ofproto-dpif.c.
"""

from collections.abc import Iterable

from vswitchctl.model.document.acl import Rule
from vswitchctl.topology.queries.traffic_classes import PORT_MAX, spans


def lists_zero(rule: Rule) -> bool:
    return rule.icmp_type == 0 or any(first == 0 for first, _ in spans(rule.ports))


def is_blind_to_fragments(rule: Rule) -> bool:
    """Check whether a rule matches no fragment. In doubt, a rule may deny a fragment, but never allows it."""
    if rule.stateful or (not rule.ports and rule.icmp_type is None):
        return False
    return not _lists_every_port(rule) if rule.action == "allow" else not lists_zero(rule)


def has_blind_denial(rules: Iterable[Rule]) -> bool:
    return any(rule.action != "allow" and is_blind_to_fragments(rule) for rule in rules)


def _lists_every_port(rule: Rule) -> bool:
    unlisted = 0
    for first, last in sorted(spans(rule.ports)):
        if first <= unlisted:
            unlisted = max(unlisted, last + 1)
    return unlisted > PORT_MAX
