"""Name the rules and assertions for `outside` that stop matching a subnet, because an interface owns it."""

from collections.abc import Iterator

from vswitchctl.changes.feature_hooks import PlanHooks
from vswitchctl.model.document.topology import Topology, list_assertions
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.warnings import WarningView
from vswitchctl.reachability.addresses import subnets
from vswitchctl.topology.queries.outside_peer import subnets_not_outside
from vswitchctl.topology.queries.owned_subnets import subnets_behind
from vswitchctl.topology.queries.used_acls import find_used_acls


def _warn_about_outside(topology: Topology, stored: Stored | None) -> Iterator[WarningView]:
    owned = [text for name in topology.networks for text in subnets_behind(topology, name)]
    if stored is None or not owned:
        return
    inside_before = subnets(subnets_not_outside(stored.declared, denies=True))
    taken = [text for text in dict.fromkeys(owned) if subnets([text]) - inside_before]
    users = list(_list_users_of_outside(topology)) if taken else []
    if users:
        yield WarningView(
            code="outside-shrinks",
            message=f"'outside' no longer matches {', '.join(taken)} in {', '.join(users)}",
            remedy="if they are still meant to cover these addresses, name their owner as well",
        )


def _list_users_of_outside(topology: Topology) -> Iterator[str]:
    used = find_used_acls(topology)
    for name, rules in topology.acls.items():
        for number, rule in enumerate(rules, 1):
            if rule.peer.outside and name in used:
                yield f"rule {number} of ACL '{name}'"
    for kind, position, assertion in list_assertions(topology.expect):
        if assertion.senders.outside or assertion.receivers.outside:
            yield f"assertion {position + 1} under '{kind}'"


HOOKS = PlanHooks(change_warnings=_warn_about_outside)
