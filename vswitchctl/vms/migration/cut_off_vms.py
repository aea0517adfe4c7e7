"""Name the running VMs that a fault of their host has cut off, whichever tool has put them there."""

from collections import defaultdict
from collections.abc import Sequence

from vswitchctl.diagnostics.health.root_causes import group_by_cause, root_causes
from vswitchctl.diagnostics.health.vm_verdicts import JUST_STARTED
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.views.health import Health, HealthView
from vswitchctl.model.views.status import ProblemView
from vswitchctl.topology.resolved.endpoints import resolve_endpoint
from vswitchctl.topology.similar_names import list_some
from vswitchctl.vms.migration.lost_networks import find_lost_networks


def name_cut_off_vms(
    problems: Sequence[ProblemView], health: Sequence[HealthView], intent: Intent
) -> tuple[ProblemView, ...]:
    """Return the problems, each with the VMs that it cuts off as its first consequences."""
    roots = root_causes(group_by_cause(view for view in health if view.is_fault))
    vms_by_cause_and_host = defaultdict[tuple[str, str], set[str]](set)
    for (host, topology), ends in _running_interfaces(health).items():
        if not problems or topology not in intent:
            continue
        stored = intent[topology]
        lost = find_lost_networks(stored, host, health)
        for end in ends:
            endpoint = resolve_endpoint(stored.topology, end)
            if endpoint is not None and endpoint.interface.network in lost:
                root_cause = roots.get(lost[endpoint.interface.network].cause, "")
                vms_by_cause_and_host[root_cause, host].add(endpoint.node_name)
    named = []
    for problem in problems:
        lines = [
            f"these VMs on host {host} are cut off from the other hosts: {list_some(sorted(names))}"
            for host in problem.hosts
            if (names := vms_by_cause_and_host.get((problem.cause, host)))
        ]
        named.append(problem.model_copy(update={"consequences": (*lines, *problem.consequences)}))
    return tuple(named)


def _running_interfaces(health: Sequence[HealthView]) -> dict[tuple[str, str], list[str]]:
    """Return the interfaces of the running VMs by their host and topology."""
    interfaces = defaultdict[tuple[str, str], list[str]](list)
    for view in health:
        is_running = view.health is not Health.INACTIVE or view.condition == JUST_STARTED.condition
        if view.kind == "vm-interface" and view.name and is_running:
            interfaces[view.host, view.topology].append(view.name)
    return interfaces
