"""Compare the traffic that rules with the peer `dns` allow to each name."""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from vswitchctl.changes.traffic.groups import Group, GroupState
from vswitchctl.reachability.ranges import NOTHING, Ranges
from vswitchctl.reachability.services import FILTERED
from vswitchctl.topology.queries.dns_names import names_by_acl


class NameDifference(NamedTuple):
    gained: bool
    group: Group
    name: str
    services: Ranges


def list_name_differences(groups: Iterable[Group]) -> Iterator[NameDifference]:
    for group in groups:
        if not group.may_send_otherwise:
            continue
        for name in sorted(_list_names(group)):
            before, named_before = _find_allowed(group.before, name)
            after, named_after = _find_allowed(group.after, name)
            for gained, changed in ((True, after - before), (False, before - after)):
                services = changed & (named_before | named_after)
                if services:
                    yield NameDifference(gained, group, name, services)


def _list_names(group: Group) -> set[str]:
    names = set[str]()
    for state in group.states:
        for acl in state.members[0].acls:
            names.update(names_by_acl(state.site.topology).get(acl, ()))
    return names


def _find_allowed(state: GroupState | None, name: str) -> tuple[Ranges, Ranges]:
    """Return the services that pass to a name, and those of them that pass only because of the name."""
    if state is None:
        return NOTHING, NOTHING
    state.site.work.spend()
    rules = state.outbound
    allowed = rules.verdicts(state.site.policy.name_bits(name)).allowed & FILTERED
    return allowed, allowed - rules.verdicts(0).allowed
