"""Find the users of the ACLs, and choose the place of a new rule."""

from collections import Counter
from collections.abc import Iterator, Sequence

from vswitchctl.model.document.acl import Rule
from vswitchctl.model.document.topology import Written
from vswitchctl.model.views.rule_places import AclUser, RulePlace


def list_users(topology: Written) -> Iterator[AclUser]:
    for network_name, network in topology.networks.items():
        for name, group in network.portgroups.items():
            if group.acls:
                yield AclUser(kind="portgroup", name=f"{network_name}/{name}", acls=group.acls)
    for end, interface in topology.endpoints().items():
        if interface.acls:
            yield AclUser(kind="interface", name=end, acls=interface.acls)


def matches_everything(rule: Rule) -> bool:
    return rule.protocol == "any" and not rule.peer.named


def choose_index(rules: Sequence[Rule], new: Rule, before: int | None = None) -> int:
    """Choose the position of a new rule, so that it overrides no rule that blocks particular traffic.

    A blocking rule goes first. An allowing rule goes last, but before a final rule that blocks everything,
    and before the rule with the index `before`. Stateless rules must precede the stateful ones.
    """
    if new.action != "allow":
        return 0
    same_direction = [index for index, rule in enumerate(rules) if rule.direction == new.direction]
    limits = [len(rules) if before is None else before]
    if not new.stateful:
        limits += [index for index in same_direction if rules[index].stateful]
    if same_direction:
        last = rules[same_direction[-1]]
        if last.action != "allow" and matches_everything(last):
            limits.append(same_direction[-1])
    return min(limits)


def choose_place(topology: Written, acls: Sequence[str], new: Rule, before: int | None = None) -> RulePlace:
    """Choose the least shared of some ACLs, and the position of a new rule in it.

    An ACL with rules for the direction is preferred, because the first such rule closes the direction.
    """
    users = Counter(acl for user in list_users(topology) for acl in user.acls) if len(acls) > 1 else Counter()
    filtering = [acl for acl in acls if any(rule.direction == new.direction for rule in topology.acls[acl])]
    acl = min(filtering or acls, key=lambda name: users[name])
    return RulePlace(acl=acl, index=choose_index(topology.acls[acl], new, before))
