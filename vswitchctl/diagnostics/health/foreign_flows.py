"""Report the flows that other programs have added to the bridges of vswitchctl."""

from collections.abc import Iterator

from vswitchctl.diagnostics.health.check import HealthSnapshot
from vswitchctl.model.faults import Fault
from vswitchctl.model.views.health import FOREIGN_FLOWS, Health
from vswitchctl.runtime.plurals import counted


def observe_foreign_flows(snapshot: HealthSnapshot) -> Iterator[Fault]:
    """Yield a fault for each bridge on which the last reconcile pass has seen foreign flows."""
    bridges = snapshot.last_pass.desired.ovs.bridges
    for name, count in sorted(snapshot.last_pass.foreign_flows.items()):
        if name in bridges:
            yield Fault(
                kind="switch",
                name=name,
                topology=bridges[name].owner.topology,
                entity=bridges[name].owner.entity,
                severity=Health.DEGRADED,
                reason=f"bridge {name} of host {snapshot.host} has {counted(count, 'flow')} from other "
                "programs, which may bypass tenant isolation and ACLs",
                remedy=foreign_flow_remedy(name, snapshot.host),
                cause=f"{FOREIGN_FLOWS}{snapshot.host}:{name}",
            )


def foreign_flow_remedy(bridge: str, host: str) -> str:
    return (
        f"Find the cookie of the flows that belong to no topology: vswitchctl flows {bridge} --host {host}. "
        f"Then delete only those flows on that host: ovs-ofctl del-flows {bridge} cookie=COOKIE/-1"
    )
