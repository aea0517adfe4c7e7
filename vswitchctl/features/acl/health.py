"""Keep reporting a port forward that the ACLs of its target block, after the plan has warned of it."""

from collections.abc import Iterator

from vswitchctl.diagnostics.health.check import HealthSnapshot, check_on_request
from vswitchctl.diagnostics.health.feature_hooks import FeatureHealth, HealthHooks
from vswitchctl.features.acl.plan_forwards import warn_about_forwards
from vswitchctl.model.concerns import concerning
from vswitchctl.model.derived import ALL_SECTIONS, derived
from vswitchctl.model.faults import Fault
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.health import Health


def _check_forwards(snapshot: HealthSnapshot) -> Iterator[Fault]:
    for stored in snapshot.topologies:
        if snapshot.host == min(stored.hosts, default=snapshot.host):  # One report is enough.
            yield from _judge_forwards(stored)


@derived(*ALL_SECTIONS, stored=("document", "joined_nics"), versions=1)
def _judge_forwards(stored: Stored) -> tuple[Fault, ...]:
    return tuple(
        Fault(
            area="paths",
            check="forward blocked",
            severity=Health.DEGRADED,
            reason=warning.message,
            remedy=warning.remedy,
            topology=stored.topology.name,
            entity=warning.entity,
            concern=warning.concern or concerning("acl"),
        )
        for warning in warn_about_forwards(stored.declared, stored)
    )


HOOKS = HealthHooks(lambda _sources: FeatureHealth(checks=(check_on_request(_check_forwards),)))
