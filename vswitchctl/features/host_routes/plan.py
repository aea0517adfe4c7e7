"""Warn about a prefix that takes traffic from a route of the host.

A route such as 10.0.0.0/8 is mostly unused, and only the administrator knows whether the overlap does harm.
"""

from collections.abc import Iterator

from vswitchctl.changes.feature_hooks import HostPlan, PlanHooks
from vswitchctl.features.host_routes.conflicts import find_conflicts
from vswitchctl.model.views.warnings import WarningView


def warn_about_routes(plan: HostPlan) -> Iterator[WarningView]:
    for conflict in find_conflicts(plan.stored, plan.host):
        yield WarningView(
            code="host-route-overlaps",
            entity=conflict.taken.entity,
            message=conflict.reason,
            remedy=f"To avoid that, {conflict.remedy}",
            concern=conflict.concern,
        )


HOOKS = PlanHooks(host_warnings=warn_about_routes)
