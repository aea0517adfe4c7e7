"""List what running VMs notice when a topology takes them out of a Linux bridge."""

from collections import defaultdict
from collections.abc import Iterator

from vswitchctl.changes.feature_hooks import HostPlan, PlanHooks, ResourcePlan
from vswitchctl.compiler.vm_nics import running_nics
from vswitchctl.features.adoption.holding_hook import STARTS_UNFILTERED, note_new_hook
from vswitchctl.features.adoption.host_rules import FIREWALL_BYPASSED, warn_of_host_rules
from vswitchctl.features.adoption.joining import describe_bridge_need
from vswitchctl.features.adoption.plan_addresses import STATIC_HOST_REPLACED, address_interruptions
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.views.interruptions import InterruptionKind, InterruptionView
from vswitchctl.model.views.warnings import WarningView
from vswitchctl.topology.similar_names import list_some


def adoption_interruptions(plan: HostPlan) -> Iterator[InterruptionView]:
    arriving = _find_awaited_vms(plan)
    for facts in plan.stored.adopted:
        network = plan.stored.declared.networks[facts.network]
        for domain in plan.domains.domains:
            for nic in domain.interfaces:
                if plan.taps.get(nic.device) == facts.bridge != "" and not describe_bridge_need(network, nic):
                    arriving[facts.bridge].add(domain.name)
    for bridge, names in arriving.items():
        yield InterruptionView(
            kind=InterruptionKind.PAUSED,
            message=f"moves {list_some(sorted(names))} out of Linux bridge '{bridge}' once its link "
            "forwards, which pauses the traffic briefly",
        )


def _find_awaited_vms(plan: HostPlan) -> defaultdict[str, set[str]]:
    """Return the VMs that wait for the link to their Linux bridge, by that bridge."""
    topology = plan.stored.topology
    awaited = {owner for owner, remark in plan.desired.remarks.items() if remark.is_awaited}
    names = defaultdict[str, set[str]](set)
    for vm in running_nics(topology, plan.domains) if awaited else ():
        if Owner(topology.name, vm.entity) in awaited:
            names[plan.taps.get(vm.nic.device) or vm.nic.bridge].add(vm.domain.name)
    return names


def _warn_about_host(plan: HostPlan) -> Iterator[WarningView]:
    yield from note_new_hook(plan)
    yield from warn_of_host_rules(plan)


HOOKS = PlanHooks(
    plan_apply=lambda plan: ResourcePlan([], [], list(adoption_interruptions(plan))),
    interruptions=address_interruptions,
    host_warnings=_warn_about_host,
    harms=(STARTS_UNFILTERED, FIREWALL_BYPASSED, STATIC_HOST_REPLACED),
)
