"""Preview the changes to libvirt networks before a topology is applied or destroyed."""

from collections.abc import Iterator

from vswitchctl.changes.declared.addresses import address_changes
from vswitchctl.changes.feature_hooks import HostChange, HostPlan, PlanHooks, ResourcePlan
from vswitchctl.features.libvirt_networks.definitions import NetworkDefinitions
from vswitchctl.features.libvirt_networks.network_state import (
    find_network_users,
    find_obstacle,
    needs_definition,
)
from vswitchctl.model.entity_id import Section
from vswitchctl.model.identifiers import strip_prefix_length
from vswitchctl.model.state.domains import LibvirtNetwork
from vswitchctl.model.state.joined_nics import ManagedLibvirtNetwork
from vswitchctl.model.views.interruptions import InterruptionKind, InterruptionView
from vswitchctl.model.views.plan import ChangeView
from vswitchctl.model.views.warnings import WarningView
from vswitchctl.reconcile.host_setting import NO_ATTEMPT, Wanted
from vswitchctl.topology.queries.desired_libvirt_networks import list_desired_libvirt_networks

KIND = "libvirt-network"


def plan_networks(plan: HostPlan) -> ResourcePlan:
    """Return the new and changed libvirt networks, and a warning for each network that libvirt refuses."""
    domains = plan.domains
    attempt = plan.settings.get(NetworkDefinitions, NO_ATTEMPT)
    defined = {network.uuid: network for network in domains.networks}
    reachable_uris = [uri for uri in plan.libvirt_uris if uri not in domains.silent]
    changes = list[ChangeView]()
    warnings = list[WarningView]()
    for owner, network in list_desired_libvirt_networks(plan.host, plan.stored).items():
        was_tried = attempt.covers(network.uuid, Wanted(network, owner))
        problem = attempt.problems.get(network.uuid) if was_tried else None
        is_outdated = any(needs_definition(network, uri, domains) for uri in reachable_uris)
        obstacle = find_obstacle(network, plan.libvirt_uris, domains)
        if obstacle:
            warnings.append(
                WarningView(
                    code="libvirt-network-blocked",
                    entity=owner.entity,
                    message=obstacle.message,
                    remedy=obstacle.remedy,
                )
            )
        elif is_outdated and problem is not None and problem.status != "waiting":
            warnings.append(
                WarningView(code="libvirt-network-failed", entity=owner.entity, message=problem.reason)
            )
        elif is_outdated:
            change = ChangeView(
                action="change" if network.uuid in defined else "add",
                kind=KIND,
                name=network.name,
                entity=owner.entity,
                reason=_describe_change(defined.get(network.uuid), network),
                source=plan.stored.source(owner.entity),
            )
            changes.append(change)
    return ResourcePlan(changes, warnings)


def _describe_change(defined: LibvirtNetwork | None, wanted: ManagedLibvirtNetwork) -> str:
    if defined is None:
        return "declared, not there"
    settings = {
        "name": (defined.name, wanted.name),
        "mtu": (defined.mtu, wanted.mtu),
        "portgroups": (sorted(defined.portgroups), list(wanted.portgroups)),
        "active": (defined.active, True),
        "autostart": (defined.autostart, True),
    }
    return ", ".join(f"{key} {old} -> {new}" for key, (old, new) in settings.items() if old != new)


def removed_networks(plan: HostPlan) -> Iterator[ChangeView]:
    """Yield the libvirt networks that are deleted with the topology. One that a VM names stays."""
    stored = plan.stored
    unused_uuids = {
        network.uuid for network in plan.domains.networks if not find_network_users(network, plan.domains)
    }
    for owner, network in list_desired_libvirt_networks(plan.host, stored).items():
        if network.uuid in unused_uuids:
            yield ChangeView(
                action="remove",
                kind=KIND,
                name=network.name,
                entity=owner.entity,
                reason="no longer declared",
                source=stored.source(owner.entity),
            )


def renumbered_interfaces(change: HostChange) -> Iterator[InterruptionView]:
    """Yield the interfaces of VMs and namespaces that lose an address."""
    if change.after is None:
        return
    for changed in address_changes(change.before.topology, change.after.topology):
        new = [strip_prefix_length(text) for text in changed.new]
        lost = [address for address in map(strip_prefix_length, changed.old) if address not in new]
        if lost:
            result = ", ".join(new) or "no address"
            yield InterruptionView(
                kind=InterruptionKind.RENUMBERED,
                entity=Section.INTERFACES.id(changed.interface),
                endpoints=(changed.interface,),
                addresses=tuple(lost),
                message=f"renumbers {changed.name} from {', '.join(lost)} to {result}. {changed.consequence}",
            )


HOOKS = PlanHooks(
    interruptions=renumbered_interfaces, plan_apply=plan_networks, plan_destroy=removed_networks
)
