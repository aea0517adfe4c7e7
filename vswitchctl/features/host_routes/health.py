"""Report a route that the host has gained in a prefix of a topology, for example from a VPN."""

from collections.abc import Iterator

from vswitchctl.diagnostics.health.check import HealthSnapshot, check_on_request
from vswitchctl.diagnostics.health.feature_hooks import FeatureHealth, HealthHooks
from vswitchctl.features.host_routes.conflicts import find_conflicts
from vswitchctl.model.faults import Fault
from vswitchctl.model.views.health import Health


def check_routes(snapshot: HealthSnapshot) -> Iterator[Fault]:
    for name, stored in sorted(snapshot.intent.items()):
        for conflict in find_conflicts(stored, snapshot.host):
            yield Fault(
                area="paths",
                check="host routes",
                code="host-route-overlaps",
                severity=Health.DEGRADED,
                reason=conflict.reason,
                remedy=conflict.remedy,
                topology=name,
                entity=conflict.taken.entity,
                source=stored.source(conflict.taken.entity),
                concern=conflict.concern,
            )


HOOKS = HealthHooks(lambda _: FeatureHealth((check_on_request(check_routes),)))
