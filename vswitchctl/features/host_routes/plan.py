"""Warn about a prefix that takes traffic from a route of the host.

A route such as 10.0.0.0/8 is mostly unused, and only the administrator knows whether the overlap does harm.
"""

from collections.abc import Iterator

from vswitchctl.changes.feature_hooks import HostPlan, PlanHooks
from vswitchctl.changes.harms.harm import Harm, PlannedChange, Risk
from vswitchctl.features.host_routes.conflicts import find_conflicts, list_host_prefixes
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.warnings import WarningView


def _describe_overlaps(stored: Stored, host: str) -> Iterator[WarningView]:
    for conflict in find_conflicts(stored, host):
        yield WarningView(
            code="host-route-overlaps",
            entity=conflict.taken.entity,
            message=conflict.reason,
            remedy=f"To avoid that, {conflict.remedy}",
            concern=conflict.concern,
        )


def warn_about_routes(plan: HostPlan) -> Iterator[WarningView]:
    return _describe_overlaps(plan.stored, plan.host)


def _find_overlaps(change: PlannedChange) -> Iterator[WarningView]:
    return _describe_overlaps(change.after, change.loop.host)


def _list_prefixes(stored: Stored) -> list[Risk]:
    prefixes = list_host_prefixes(stored.topology)
    return [Risk(taken.host or stored.home, taken.entity, str(taken.prefix)) for taken in prefixes]


def _list_new_prefixes(change: PlannedChange) -> list[Risk]:
    if change.keeps_layout:
        return []
    former = {(risk.host, risk.name) for risk in _list_prefixes(change.before)} if change.before else set()
    return [risk for risk in _list_prefixes(change.after) if (risk.host, risk.name) not in former]


HOOKS = PlanHooks(
    host_warnings=warn_about_routes, harms=(Harm("host-route-overlaps", _find_overlaps, _list_new_prefixes),)
)
