"""Report missing safeguards that would let a VM or a namespace bypass the OpenFlow rules."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from vswitchctl.model.concerns import concerning
from vswitchctl.model.faults import Fault
from vswitchctl.model.state.host_facts import HostFacts
from vswitchctl.model.views.health import Health

_fault = partial(Fault, area="paths", check="host protection")


def find_faults(facts: HostFacts) -> Iterator[Fault]:
    """Yield an error for each device or service that exposes the host to VMs or namespaces.

    A device or service that could not be checked causes at most a warning.
    """
    for view in facts.protections:
        if view.remedy:
            yield _fault(
                severity=Health.DEGRADED if view.status == "assumed" else Health.DOWN,
                reason=view.reason,
                remedy=view.remedy,
                topology=view.topology,
                entity=view.entity,
                concern=concerning(view.kind, view.name),
            )
    checked = [view for view in facts.protections if view.status != "assumed"]
    if checked and all(view.status == "protected" for view in checked):
        yield _fault(
            severity=Health.OK,
            reason=(
                "endpoints cannot bypass the OpenFlow tables through the "
                f"host's IP stack (number of checked devices and services: {len(checked)})"
            ),
        )
