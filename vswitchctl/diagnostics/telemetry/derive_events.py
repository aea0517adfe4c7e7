"""Derive events (drift, ports, sessions, domains) from the difference between two reconcile passes. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping

from vswitchctl.model.state.domains import Domain, ObservedDomains
from vswitchctl.model.state.resources import (
    DesiredState,
    ObservedNetlink,
    ObservedOvs,
    OvsPortSpec,
    Owner,
    PortKey,
)
from vswitchctl.model.views.events import EventKind, NewEvent
from vswitchctl.reconcile.drift import Drift, find_drift, healed
from vswitchctl.reconcile.passes import Outcome, Pass, PassChanges

MAX_EVENTS_PER_KIND = 100
"""Maximum events of one kind and topology in a pass; more are coalesced into one, with their number."""

OpenDrift = Mapping[Owner, Drift]
"""Open drift: by entity, until it is seen as declared again."""


def derive_events(
    before: Pass, after: Pass, pass_changes: PassChanges, drifted: OpenDrift
) -> tuple[tuple[NewEvent, ...], OpenDrift]:
    """Events of a pass, and the drift that is still open after it."""
    drift = find_drift(before, after, pass_changes)
    still = {**drifted, **{event.owner: event for event in drift}}
    well = [event for event in still.values() if healed(event, after)]
    events = (
        *_reached(before, after),
        *_observed(before, after, pass_changes.found),
        *(_drift(EventKind.DRIFT_FOUND, event) for event in drift),
        *(_drift(EventKind.DRIFT_HEALED, event) for event in well),
        *_gateways(before.desired, after.desired),
        *_topologies(before.outcomes, after),
    )
    adrift = {event.owner: event for event in still.values() if event not in well} if still else still
    return coalesce_events(events), adrift


def coalesce_events(events: tuple[NewEvent, ...]) -> tuple[NewEvent, ...]:
    """Coalesce events of one kind and topology into one where there are more than MAX_EVENTS_PER_KIND."""
    if len(events) <= MAX_EVENTS_PER_KIND:
        return events
    counts = Counter((event.kind, event.topology) for event in events)
    return tuple(_folded(events, counts))


def _folded(events: Iterable[NewEvent], counts: Mapping[tuple[EventKind, str], int]) -> Iterator[NewEvent]:
    reported: set[tuple[EventKind, str]] = set()
    for event in events:
        which = event.kind, event.topology
        if counts[which] <= MAX_EVENTS_PER_KIND:
            yield event
        elif which not in reported:
            reported.add(which)
            message = (
                f"{counts[which]} events of this kind occurred at once, and the first event was: "
                f"{event.message}"
            )
            yield NewEvent(event.kind, message, event.topology, "", {"count": counts[which]})


def _reached(before: Pass, after: Pass) -> Iterator[NewEvent]:
    """Whether the host could be read at all."""
    if after.stale and not before.stale:
        yield NewEvent(
            EventKind.SESSION_LOST,
            f"the daemon cannot read the state of the host: {after.stale}",
            fields={"with": "host"},
        )
    if before.stale and not after.stale:
        message = "the daemon can read the state of the host again"
        yield NewEvent(EventKind.SESSION_CONNECTED, message, fields={"with": "host"})


def _gateways(was: DesiredState, now: DesiredState) -> Iterator[NewEvent]:
    """Gateways on physical LANs that this host answers for from now on, or leaves to another."""
    if was.answered == now.answered:
        return
    old, new = (
        {(one.owner, one.bridge) for one in state.answered if one.owner.entity.startswith("networks/")}
        for state in (was, now)
    )
    for kind, some in ((EventKind.GATEWAY_TAKEN, new - old), (EventKind.GATEWAY_LEFT, old - new)):
        for owner, bridge in sorted(some):
            network = owner.entity.removeprefix("networks/")
            if kind is EventKind.GATEWAY_TAKEN:
                message = (
                    f"this host is now the active gateway host of network '{network}', which is on the "
                    "physical LAN"
                )
            else:
                message = (
                    f"this host is no longer the active gateway host of network '{network}', which is on "
                    "the physical LAN"
                )
            yield NewEvent(kind, message, *owner, {"bridge": bridge})


def _observed(before: Pass, after: Pass, intermediate: ObservedOvs | None) -> Iterator[NewEvent]:
    if before.ovs is not None and after.ovs is not None:
        # In two steps, so that an object that was gone and is back makes both events.
        between = before.ovs if intermediate is None else intermediate
        for previous, current in ((before.ovs, between), (between, after.ovs)):
            if previous is not current:
                yield from _switch(previous, current)
    if before.netlink is not None and after.netlink is not None and before.netlink is not after.netlink:
        yield from _links(before.netlink, after.netlink)
    if before.domains is not None and after.domains is not None and before.domains is not after.domains:
        yield from _domains(before.domains, after.domains)


def _switch(previous: ObservedOvs, current: ObservedOvs) -> Iterator[NewEvent]:
    yield from _bridges(previous.owned.bridges, current.owned.bridges)
    for key in (
        sorted(previous.ofports.keys() | current.ofports.keys())
        if previous.ofports != current.ofports
        else ()
    ):
        old, new = previous.ofports.get(key), current.ofports.get(key)
        if old == new:
            continue
        if old is not None and key in previous.owned.ports:
            yield _port(EventKind.PORT_GONE, key, previous.owned.ports[key], old)
        if new is not None and key in current.owned.ports:
            yield _port(EventKind.PORT_PLUGGED, key, current.owned.ports[key], new)
    if previous.owned.ports != current.owned.ports:
        yield from _changed_links(_patches(previous.owned.ports), _patches(current.owned.ports))


def _patches(ports: Mapping[PortKey, OvsPortSpec]) -> dict[str, Owner]:
    """Links between bridges; heartbeats have a patch, too."""
    found = {spec.owner.text: spec.owner for spec in ports.values() if spec.type == "patch"}
    return {text: owner for text, owner in found.items() if owner.entity.startswith("links/")}


def _port(kind: EventKind, key: PortKey, spec: OvsPortSpec, number: int) -> NewEvent:
    vif = spec.vif
    port = key.name if vif is None else f"{key.name} of VM '{vif.domain}'"
    if kind is EventKind.PORT_PLUGGED:
        message = f"port {port} was added to bridge {key.bridge}"
    else:
        message = f"port {port} was removed from bridge {key.bridge}"
    extra = {} if vif is None else {"domain": vif.domain, "mac": vif.attached_mac}
    return NewEvent(
        kind, message, spec.owner.topology, spec.owner.entity,
        {"bridge": key.bridge, "port": key.name, "ofport": number, **extra},
    )  # fmt: skip


def _bridges(previous: Mapping[str, object], current: Mapping[str, object]) -> Iterator[NewEvent]:
    kinds = (EventKind.BRIDGE_GONE, previous, current), (EventKind.BRIDGE_MADE, current, previous)
    for kind, changed, others in kinds:
        for name in sorted(changed.keys() - others.keys()):
            owner: Owner = getattr(changed[name], "owner")  # noqa: B009  # of either kind of bridge
            if owner.entity.startswith("links/"):  # a part of the link, which has an event of its own
                continue
            change = "was created" if kind is EventKind.BRIDGE_MADE else "was deleted"
            yield NewEvent(kind, f"bridge {name} {change}", *owner, {"bridge": name})


def _links(previous: ObservedNetlink, current: ObservedNetlink) -> Iterator[NewEvent]:
    yield from _bridges(previous.owned.linux_bridges, current.owned.linux_bridges)
    if previous.owned.veths is not current.owned.veths:
        old = {key: veth.owner for key, veth in previous.owned.veths.items()}
        yield from _changed_links(old, {key: veth.owner for key, veth in current.owned.veths.items()})


def _changed_links(previous: Mapping[str, Owner], current: Mapping[str, Owner]) -> Iterator[NewEvent]:
    for kind, changed, others in (
        (EventKind.LINK_GONE, previous, current),
        (EventKind.LINK_MADE, current, previous),
    ):
        for key in sorted(changed.keys() - others.keys()):
            owner = changed[key]
            change = "was created" if kind is EventKind.LINK_MADE else "was deleted"
            yield NewEvent(kind, f"link {owner.entity.partition('/')[2]} {change}", *owner)


def _domains(previous: ObservedDomains, current: ObservedDomains) -> Iterator[NewEvent]:
    for uri in sorted(current.silent.keys() - previous.silent.keys()):
        yield NewEvent(EventKind.SESSION_LOST, current.silent[uri], fields={"with": uri})
    for uri in sorted(previous.silent.keys() - current.silent.keys()):
        message = f"libvirt at {uri} is reachable"
        yield NewEvent(EventKind.SESSION_CONNECTED, message, fields={"with": uri})
    old, new = ({domain.uuid: domain for domain in domains.domains} for domains in (previous, current))
    for uuid in sorted(old.keys() | new.keys()):
        yield from _domain(old.get(uuid), new.get(uuid))


def _domain(previous: Domain | None, current: Domain | None) -> Iterator[NewEvent]:
    domain = current or previous
    if domain is None:
        return
    fields = {"domain": domain.name, "uuid": domain.uuid, "uri": domain.uri}
    if current is None:
        yield NewEvent(
            EventKind.DOMAIN_GONE, f"libvirt domain '{domain.name}' no longer exists", fields={**fields}
        )
    elif previous is None:
        message = f"libvirt domain '{current.name}' appeared in state '{current.state}'"
        yield NewEvent(EventKind.DOMAIN_APPEARED, message, fields={**fields, "state": current.state})
    elif previous.state != current.state:
        message = (
            f"libvirt domain '{current.name}' changed its state from '{previous.state}' to '{current.state}'"
        )
        yield NewEvent(EventKind.DOMAIN_CHANGED, message, fields={**fields, "state": current.state})


def _drift(kind: EventKind, drift: Drift) -> NewEvent:
    name = drift.owner.entity
    if kind is EventKind.DRIFT_FOUND:
        message = f"{name} no longer matches the topology: {drift.text}"
    else:
        message = f"{name} matches the topology again"
    return NewEvent(kind, message, *drift.owner, {"what": drift.text, "resources": len(drift.what)})


def _topologies(previous: Mapping[str, Outcome], after: Pass) -> Iterator[NewEvent]:
    if after.stale:
        return
    for name, outcome in sorted(after.outcomes.items()):
        old = previous.get(name)
        if not outcome.verified or (old is not None and _same(old, outcome)):
            continue
        if outcome.gone:
            yield NewEvent(EventKind.TOPOLOGY_DESTROYED, f"topology {name} was destroyed", name)
        else:
            message = (
                f"generation {outcome.generation} of topology {name} was applied and verified on this host"
            )
            yield NewEvent(EventKind.TOPOLOGY_APPLIED, message, name, "", {"generation": outcome.generation})


def _same(old: Outcome, current: Outcome) -> bool:
    return (old.verified, old.gone, old.generation) == (current.verified, current.gone, current.generation)
