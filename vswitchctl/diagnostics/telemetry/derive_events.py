"""Compare two reconcile passes to generate events about drift, ports, sessions and VMs."""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from typing import Protocol

from vswitchctl.diagnostics.telemetry.link_events import failover_events
from vswitchctl.model.entity_id import Section, split_entity
from vswitchctl.model.state.domains import Domain, ObservedDomains
from vswitchctl.model.state.resources import (
    ObservedNetlink,
    ObservedOvs,
    OvsPortSpec,
    Owner,
    PortKey,
)
from vswitchctl.model.views.events import EventKind, NewEvent
from vswitchctl.reconcile.drift import Drift, find_drift, healed
from vswitchctl.reconcile.passes import Outcome, Pass, PassChanges
from vswitchctl.runtime.differences import changed_keys, only_keys

MAX_EVENTS_PER_KIND = 100
"""A reconcile pass records at most this many events of one kind for each topology.

If there are more events, one summary event replaces them.
"""

OpenDrift = Mapping[Owner, Drift]
"""`OpenDrift` maps each object, such as a bridge, to configuration drift that is not yet repaired."""


def derive_events(
    before: Pass, after: Pass, pass_changes: PassChanges, drifted: OpenDrift
) -> tuple[tuple[NewEvent, ...], OpenDrift]:
    """Return the events to log after a reconcile pass, and any unrepaired configuration drift."""
    new_drift = find_drift(before, after, pass_changes)
    all_drift = {**drifted, **{item.owner: item for item in new_drift}}
    repaired = [item for item in all_drift.values() if healed(item, after)]
    events = (
        *_host_session_events(before, after),
        *_observed_state_events(before, after, pass_changes.found),
        *failover_events(before.desired, after.desired),
        *(_drift_event(EventKind.DRIFT_FOUND, item) for item in new_drift),
        *(_drift_event(EventKind.DRIFT_HEALED, item) for item in repaired),
        *_topology_events(before.outcomes, after),
    )
    unrepaired = {item.owner: item for item in all_drift.values() if item not in repaired}
    return coalesce_events(events), unrepaired


def coalesce_events(events: tuple[NewEvent, ...]) -> tuple[NewEvent, ...]:
    """Replace each large group of events of the same kind and topology with one summary event.

    A group is large if it has more than MAX_EVENTS_PER_KIND events.
    """
    if len(events) <= MAX_EVENTS_PER_KIND:
        return events
    counts = Counter((event.kind, event.topology) for event in events)
    return tuple(_summarize_large_groups(events, counts))


def _summarize_large_groups(
    events: Iterable[NewEvent], counts: Mapping[tuple[EventKind, str], int]
) -> Iterator[NewEvent]:
    reported: set[tuple[EventKind, str]] = set()
    for event in events:
        group = event.kind, event.topology
        if counts[group] <= MAX_EVENTS_PER_KIND:
            yield event
        elif group not in reported:
            reported.add(group)
            message = (
                f"{counts[group]} events of this kind occurred at once, and the first event was: "
                f"{event.message}"
            )
            yield NewEvent(event.kind, message, event.topology, fields={"count": counts[group]})


def _host_session_events(before: Pass, after: Pass) -> Iterator[NewEvent]:
    """Yield an event if the daemon lost or regained the ability to read the host's state."""
    if after.stale and not before.stale:
        yield NewEvent(
            EventKind.SESSION_LOST,
            f"the daemon cannot read the state of the host: {after.stale}",
            fields={"with": "host"},
        )
    if before.stale and not after.stale:
        message = "the daemon can read the state of the host again"
        yield NewEvent(EventKind.SESSION_CONNECTED, message, fields={"with": "host"})


def _observed_state_events(before: Pass, after: Pass, intermediate: ObservedOvs | None) -> Iterator[NewEvent]:
    if before.ovs is not None and after.ovs is not None:
        # A single reconcile pass may find that a port is missing and then recreate the port.
        # To report both changes, compare three switch states: before, during and after the pass.
        between = before.ovs if intermediate is None else intermediate
        for previous, current in ((before.ovs, between), (between, after.ovs)):
            if previous is not current:
                yield from _switch_events(previous, current)
    if before.netlink is not None and after.netlink is not None and before.netlink is not after.netlink:
        yield from _netlink_events(before.netlink, after.netlink)
    if before.domains is not None and after.domains is not None and before.domains is not after.domains:
        yield from _libvirt_events(before.domains, after.domains)


def _switch_events(previous: ObservedOvs, current: ObservedOvs) -> Iterator[NewEvent]:
    yield from _bridge_events(previous.owned.bridges, current.owned.bridges)
    yield from _port_events(previous, current)
    if previous.owned.ports != current.owned.ports:
        yield from _link_events(_patch_links(previous.owned.ports), _patch_links(current.owned.ports))


def _port_events(previous: ObservedOvs, current: ObservedOvs) -> Iterator[NewEvent]:
    """Report the added and removed ports. A port with a new OpenFlow number counts as both."""
    for key in sorted(changed_keys(previous.ofports, current.ofports)):
        old = previous.ofports.get(key)
        new = current.ofports.get(key)
        if old is not None and key in previous.owned.ports:
            yield _port_event(EventKind.PORT_GONE, key, previous.owned.ports[key], old)
        if new is not None and key in current.owned.ports:
            yield _port_event(EventKind.PORT_PLUGGED, key, current.owned.ports[key], new)


def _patch_links(ports: Mapping[PortKey, OvsPortSpec]) -> dict[str, Owner]:
    """Return the topology links that are implemented by Open vSwitch patch ports."""
    owners = {spec.owner.text: spec.owner for spec in ports.values() if spec.type == "patch"}
    return {text: owner for text, owner in owners.items() if Section.LINKS.has(owner.entity)}


def _port_event(kind: EventKind, key: PortKey, spec: OvsPortSpec, number: int) -> NewEvent:
    vif = spec.vif
    port = key.name
    if Section.LINKS.has(spec.owner.entity):
        port += f" of link {split_entity(spec.owner.entity).name}"
    if kind is EventKind.PORT_PLUGGED:
        message = f"port {port} was added to bridge {key.bridge}"
    else:
        message = f"port {port} was removed from bridge {key.bridge}"
    extra = {} if vif is None else {"domain": vif.domain, "mac": vif.attached_mac}
    return NewEvent(
        kind,
        message,
        spec.owner.topology,
        spec.owner.entity,
        {"bridge": key.bridge, "port": key.name, "ofport": number, **extra},
    )


class _Owned(Protocol):
    """An Open vSwitch bridge or a Linux bridge."""

    @property
    def owner(self) -> Owner: ...


def _bridge_events(previous: Mapping[str, _Owned], current: Mapping[str, _Owned]) -> Iterator[NewEvent]:
    for name, owner in _bridges_only_in(previous, other=current):
        yield NewEvent(
            EventKind.BRIDGE_GONE,
            f"bridge {name} was deleted",
            owner.topology,
            owner.entity,
            {"bridge": name},
        )
    for name, owner in _bridges_only_in(current, other=previous):
        yield NewEvent(
            EventKind.BRIDGE_MADE,
            f"bridge {name} was created",
            owner.topology,
            owner.entity,
            {"bridge": name},
        )


def _bridges_only_in(
    bridges: Mapping[str, _Owned], other: Mapping[str, _Owned]
) -> Iterator[tuple[str, Owner]]:
    for name in sorted(bridges.keys() - other.keys()):
        owner = bridges[name].owner
        # Skip helper bridges that were created for links, because links get their own events.
        if not Section.LINKS.has(owner.entity):
            yield name, owner


def _netlink_events(previous: ObservedNetlink, current: ObservedNetlink) -> Iterator[NewEvent]:
    yield from _bridge_events(previous.owned.linux_bridges, current.owned.linux_bridges)
    changed = changed_keys(previous.owned.veths, current.owned.veths)
    if changed:
        old = {key: veth.owner for key, veth in only_keys(previous.owned.veths, changed).items()}
        new = {key: veth.owner for key, veth in only_keys(current.owned.veths, changed).items()}
        yield from _link_events(old, new)


def _link_events(previous: Mapping[str, Owner], current: Mapping[str, Owner]) -> Iterator[NewEvent]:
    for key in sorted(previous.keys() - current.keys()):
        owner = previous[key]
        yield NewEvent(
            EventKind.LINK_GONE,
            f"link {split_entity(owner.entity).name} was deleted",
            owner.topology,
            owner.entity,
        )
    for key in sorted(current.keys() - previous.keys()):
        owner = current[key]
        yield NewEvent(
            EventKind.LINK_MADE,
            f"link {split_entity(owner.entity).name} was created",
            owner.topology,
            owner.entity,
        )


def _libvirt_events(previous: ObservedDomains, current: ObservedDomains) -> Iterator[NewEvent]:
    for uri in sorted(current.silent.keys() - previous.silent.keys()):
        yield NewEvent(EventKind.SESSION_LOST, current.silent[uri], fields={"with": uri})
    for uri in sorted(previous.silent.keys() - current.silent.keys()):
        message = f"libvirt at {uri} is reachable"
        yield NewEvent(EventKind.SESSION_CONNECTED, message, fields={"with": uri})
    old = {domain.uuid: domain for domain in previous.domains}
    new = {domain.uuid: domain for domain in current.domains}
    for uuid in sorted(changed_keys(old, new)):
        yield from _domain_events(old.get(uuid), new.get(uuid))


def _domain_events(previous: Domain | None, current: Domain | None) -> Iterator[NewEvent]:
    domain = current or previous
    if domain is None:
        return
    fields = {"domain": domain.name, "uuid": domain.uuid, "uri": domain.uri}
    if current is None:
        yield NewEvent(
            EventKind.DOMAIN_GONE,
            f"libvirt domain '{domain.name}' is no longer on this host",
            fields={**fields},
        )
    elif previous is None:
        message = f"libvirt domain '{current.name}' appeared in state '{current.state}'"
        yield NewEvent(EventKind.DOMAIN_APPEARED, message, fields={**fields, "state": current.state})
    elif previous.state != current.state:
        message = (
            f"libvirt domain '{current.name}' changed its state from '{previous.state}' to '{current.state}'"
        )
        yield NewEvent(EventKind.DOMAIN_CHANGED, message, fields={**fields, "state": current.state})


def _drift_event(kind: EventKind, drift: Drift) -> NewEvent:
    name = drift.owner.entity
    if kind is EventKind.DRIFT_FOUND:
        message = f"{name} no longer matches the topology: {drift.text}"
    else:
        message = f"{name} matches the topology again"
    return NewEvent(
        kind,
        message,
        drift.owner.topology,
        drift.owner.entity,
        {"what": drift.text, "resources": len(drift.what)},
    )


def _topology_events(previous: Mapping[str, Outcome], after: Pass) -> Iterator[NewEvent]:
    if after.stale:
        return
    for name, outcome in sorted(after.outcomes.items()):
        old = previous.get(name)
        if not outcome.verified or (old is not None and _is_same_outcome(old, outcome)):
            continue
        if outcome.gone:
            yield NewEvent(EventKind.TOPOLOGY_DESTROYED, f"topology {name} was destroyed", name)
        else:
            message = (
                f"generation {outcome.generation} of topology {name} was applied and verified on this host"
            )
            yield NewEvent(
                EventKind.TOPOLOGY_APPLIED, message, name, fields={"generation": outcome.generation}
            )


def _is_same_outcome(old: Outcome, current: Outcome) -> bool:
    return (old.verified, old.gone, old.generation) == (current.verified, current.gone, current.generation)
