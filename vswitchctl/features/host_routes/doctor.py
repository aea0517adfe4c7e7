"""Report a route that the host has gained in a prefix of a topology, for example from a VPN."""

from __future__ import annotations

from collections.abc import Iterator

from vswitchctl.diagnostics.doctor.feature_hooks import DoctorHooks, RunningHost
from vswitchctl.features.host_routes.conflicts import find_conflicts
from vswitchctl.model.views.doctor import FindingView


def check_routes(host: RunningHost) -> Iterator[FindingView]:
    for name, stored in sorted(host.intent.items()):
        for conflict in find_conflicts(stored, host.name):
            yield FindingView(
                area="paths",
                check="host routes",
                level="warning",
                found=conflict.reason,
                remedy=conflict.remedy,
                topology=name,
                entity=conflict.taken.entity,
                source=stored.source(conflict.taken.entity),
            )


HOOKS = DoctorHooks(switch_checks=(check_routes,))
