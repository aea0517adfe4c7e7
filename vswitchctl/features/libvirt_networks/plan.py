"""Preview the changes to libvirt networks before a topology is applied or destroyed."""

from __future__ import annotations

from collections.abc import Iterator

from vswitchctl.model.state.domains import LibvirtNetwork
from vswitchctl.model.state.members import ManagedLibvirtNetwork
from vswitchctl.model.views.plan import ChangeView
from vswitchctl.planning.feature_hooks import HostPlan, PlanHooks, ResourcePlan
from vswitchctl.topology.queries.desired_libvirt_networks import list_desired_libvirt_networks

KIND = "libvirt-network"


def plan_networks(plan: HostPlan) -> ResourcePlan:
    """Return the new and changed libvirt networks, and a warning for each network that libvirt refuses."""
    candidate, desired, host, domains = plan
    defined = {network.uuid: network for network in domains.networks}
    networks, warnings = list_desired_libvirt_networks(host, candidate), list[str]()
    added = tuple(
        ChangeView(
            action="change" if network.uuid in defined else "add", kind=KIND, name=network.name,
            entity=owner.entity, reason=_describe_change(defined.get(network.uuid), network),
            source=candidate.source(owner.entity),
        )
        for owner, network in networks.items()
        if owner in desired.pending
    )  # fmt: skip
    for owner in networks:
        if owner in desired.remarks:
            warnings.append(f"{owner.entity}: {desired.remarks[owner].reason}")
    return ResourcePlan(added, warnings)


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
    """Yield the libvirt networks that are deleted when the topology is destroyed."""
    stored, _, host, domains = plan
    defined_uuids = {network.uuid for network in domains.networks}
    for owner, network in list_desired_libvirt_networks(host, stored).items():
        if network.uuid in defined_uuids:
            yield ChangeView(
                action="remove", kind=KIND, name=network.name, entity=owner.entity,
                reason="no longer declared", source=stored.source(owner.entity),
            )  # fmt: skip


HOOKS = PlanHooks(plan_apply=plan_networks, plan_destroy=removed_networks)
