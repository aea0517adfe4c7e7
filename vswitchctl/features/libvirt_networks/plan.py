"""Networks that a plan adds to libvirt, or removes from it, for machines to join by name. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from vswitchctl.model.state.domains import LibvirtNetwork, ObservedDomains
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.members import OwnNetwork
from vswitchctl.model.state.resources import DesiredState
from vswitchctl.model.views.plan import ChangeView, PlanView
from vswitchctl.topology.queries.libvirt_networks import own_networks

KIND = "libvirt-network"


def with_networks(
    view: PlanView, candidate: Stored, desired: DesiredState, host: str, domains: ObservedDomains
) -> PlanView:
    """Add the new and changed libvirt networks to a plan, and warn of each that libvirt cannot have."""
    defined = {network.uuid: network for network in domains.networks}
    networks, warnings = own_networks(host, candidate), list[str]()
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
    return view.model_copy(
        update={"changes": (*view.changes, *added), "warnings": (*view.warnings, *warnings)}
    )


def _describe_change(defined: LibvirtNetwork | None, wanted: OwnNetwork) -> str:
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


def without_networks(stored: Stored, domains: ObservedDomains, host: str) -> Iterator[ChangeView]:
    """The networks that a destroy removes from libvirt."""
    there = {network.uuid for network in domains.networks}
    for owner, network in own_networks(host, stored).items():
        if network.uuid in there:
            yield ChangeView(
                action="remove", kind=KIND, name=network.name, entity=owner.entity,
                reason="no longer declared", source=stored.source(owner.entity),
            )  # fmt: skip
