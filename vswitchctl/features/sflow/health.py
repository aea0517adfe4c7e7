"""Check the routes to the sFlow collectors."""

from collections.abc import Iterator
from functools import partial

from vswitchctl.diagnostics.health.check import HealthSnapshot, check_on_request
from vswitchctl.diagnostics.health.feature_hooks import FeatureHealth, HealthHooks
from vswitchctl.features.sflow.routes import describe_missing_routes, find_source_address
from vswitchctl.model.faults import Fault
from vswitchctl.model.views.health import Health

_fault = partial(Fault, area="switch", check="sFlow")


def check_routes(snapshot: HealthSnapshot) -> Iterator[Fault]:
    """Report for each collector whether the host has a route to it."""
    bridges = snapshot.last_pass.desired.ovs.bridges.values()
    collectors = set[str]()
    for bridge in bridges:
        if bridge.sflow:
            collectors.update(bridge.sflow.targets)
    for collector in sorted(collectors):
        source = find_source_address(collector)
        if source:
            yield _fault(
                severity=Health.OK, reason=f"the host has a route from {source} to collector {collector}"
            )
        else:
            problem = describe_missing_routes([collector])
            yield _fault(
                severity=Health.DEGRADED, code="sflow-no-route", reason=problem.message, remedy=problem.remedy
            )


HOOKS = HealthHooks(lambda _: FeatureHealth((check_on_request(check_routes),)))
