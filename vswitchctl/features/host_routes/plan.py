"""Refuse a new prefix that would take traffic from a route of the host."""

from __future__ import annotations

from vswitchctl.errors import Conflict
from vswitchctl.features.host_routes.conflicts import find_conflicts, host_prefixes
from vswitchctl.planning.feature_hooks import HostCheck, PlanHooks


def refuse_routed_prefixes(check: HostCheck) -> None:
    """Raise Conflict for what a change adds. `status` reports a conflict that is already stored."""
    here = [taken for taken in host_prefixes(check.whole_topology) if taken.node in check.topology.nodes]
    if not here:
        return
    stored = {(taken.host, taken.prefix) for taken in host_prefixes(check.stored)} if check.stored else ()
    added = [taken for taken in here if (taken.host, taken.prefix) not in stored]
    if added:
        check.read_host_network()  # This keeps the result out of the planner's cache.
    for conflict in find_conflicts(added):
        # The features themselves compare their prefixes with the host's addresses.
        if not conflict.route.is_of_address:
            raise Conflict(f"{conflict.taken.entity}: {conflict.reason}", conflict.remedy)


HOOKS = PlanHooks(refuse_on_host=refuse_routed_prefixes)
