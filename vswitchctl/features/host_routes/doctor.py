"""Report a route that the host has gained in a prefix of a topology, for example from a VPN."""

from __future__ import annotations

from collections.abc import Iterator

from vswitchctl.diagnostics.doctor.feature_hooks import DoctorHooks, RunningHost
from vswitchctl.features.host_routes.conflicts import find_conflicts, host_prefixes
from vswitchctl.model.document.placement import is_here
from vswitchctl.model.views.doctor import FindingView


def check_routes(host: RunningHost) -> Iterator[FindingView]:
    for name, stored in sorted(host.intent.items()):
        prefixes = host_prefixes(stored.topology)
        here = [taken for taken in prefixes if is_here(taken.host, host.name, stored.home)]
        # One finding for each prefix is enough, although a VPN may add hundreds of routes.
        for taken, conflict in {conflict.taken: conflict for conflict in find_conflicts(here)}.items():
            yield FindingView(
                area="paths",
                check="host routes",
                level="error",
                found=f"{conflict.reason}, so the host reaches only one side at these addresses",
                remedy=conflict.remedy,
                topology=name,
                entity=taken.entity,
                source=stored.source(taken.entity),
            )


HOOKS = DoctorHooks(switch_checks=(check_routes,))
