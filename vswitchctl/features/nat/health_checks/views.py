"""Add the results of the health checks to the API views of port forwards."""

from collections import defaultdict
from collections.abc import Iterable, Iterator

from vswitchctl.features.nat.health_checks.targets import (
    find_checking_routers,
    find_probing_bridges,
    format_part_name,
)
from vswitchctl.model.document.placement import daemons
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.views.health import Health, HealthView, worst_health
from vswitchctl.model.views.objects import NatView
from vswitchctl.topology.graph.paths import wires


def find_probing_hosts(intent: Intent) -> set[str]:
    """Return the hosts that may have results of health checks."""
    hosts = set[str]()
    for stored in intent.values():
        topology = stored.topology
        if not find_checking_routers(topology):
            continue
        for bridges in find_probing_bridges(topology, wires(topology)).values():
            hosts.update(daemons(topology).get(bridge) or stored.home for bridge in bridges)
    return hosts


def add_target_health(views: Iterable[NatView], reports: Iterable[HealthView]) -> Iterator[NatView]:
    """Yield the NAT entries, each with the worst health that any host reports for its target."""
    reports_by_name = defaultdict[tuple[str, str], list[HealthView]](list)
    for report in reports:
        reports_by_name[report.topology, report.name].append(report)
    for view in views:
        if not view.check or view.state == "waiting":
            yield view
            continue
        name = format_part_name(f"{view.address}:{view.port}", view.target)
        worst = worst_health(reports_by_name[view.topology, name])
        if worst is None:
            reason = f"no host reports a result for the health check of target {view.target}"
            yield view.model_copy(update={"health": Health.UNKNOWN, "reason": reason})
        else:
            state = "failed" if worst.blocks else view.state
            yield view.model_copy(update={"health": worst.health, "reason": worst.reason, "state": state})
