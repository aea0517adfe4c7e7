"""Check the routes to the sFlow collectors."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from vswitchctl.diagnostics.doctor.feature_hooks import DoctorHooks, RunningHost
from vswitchctl.features.sflow.routes import describe_missing_routes, find_source_address
from vswitchctl.model.views.doctor import FindingView

_finding = partial(FindingView, area="switch", check="sFlow")


def check_routes(host: RunningHost) -> Iterator[FindingView]:
    """Report for each collector whether the host has a route to it."""
    bridges = host.desired.ovs.bridges.values()
    collectors = set[str]()
    for bridge in bridges:
        if bridge.sflow:
            collectors.update(bridge.sflow.targets)
    for collector in sorted(collectors):
        source = find_source_address(collector)
        if source:
            yield _finding(level="ok", found=f"the host has a route from {source} to collector {collector}")
        else:
            problem = describe_missing_routes([collector])
            yield _finding(level="warning", found=problem.message, remedy=problem.remedy)


HOOKS = DoctorHooks(switch_checks=(check_routes,))
