"""Collect the sync status of each topology from the daemons of all its hosts, and merge the results."""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence, Set
from concurrent.futures import Future
from dataclasses import dataclass, field

from pydantic import ValidationError

from vswitchctl.cluster.daemons.api_errors import Reply
from vswitchctl.cluster.daemons.peers import Peers
from vswitchctl.cluster.daemons.planned_absence import PlannedAbsence
from vswitchctl.diagnostics.inventory.views import (
    TOPOLOGY_WIDE_STATUSES,
    WORST_FIRST,
    State,
    Statuses,
    topology_view,
    worst_state,
)
from vswitchctl.diagnostics.tracing.hosts import API
from vswitchctl.errors import Unreachable, VswitchctlError
from vswitchctl.model.entity_id import EntityId
from vswitchctl.model.state.hosts import PeerRequest, StoredHost
from vswitchctl.model.state.intent import Stored, entities_at
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.views.common import Status
from vswitchctl.model.views.entities import RouterView
from vswitchctl.model.views.inventory import EntityStatus, PartView
from vswitchctl.reconcile.passes import Outcome, Pass
from vswitchctl.runtime.plurals import counted
from vswitchctl.runtime.time_scale import scaled

REPLY_TIMEOUT = scaled(5.0)
"""A remote daemon must reply within this many seconds to a simple request, such as a status query."""

MAX_REASONS = 5
"""The status message of a topology describes the problems of at most this many hosts."""


def active_gateways(last: Pass) -> list[tuple[str, str]]:
    """Return the topology and the network of each gateway that this host is known to run on a LAN."""
    return [] if last.stale else last.desired.active_gateways()


def list_local_parts(intent: Iterable[Stored], host: str, last: Pass) -> Iterator[PartView]:
    """Yield the sync status of each topology on this host, as of the last reconcile pass."""
    states = Statuses(last)
    gateways = active_gateways(last)
    for stored in intent:
        if not stored.concerns(host):
            continue
        name = stored.topology.name
        view = topology_view(stored, last)
        outcome = last.outcomes.get(name)
        owners: set[Owner] = set()
        manual_changes: tuple[EntityStatus, ...] = ()
        if outcome is not None and view.status not in TOPOLOGY_WIDE_STATUSES:
            owners = {*outcome.failures, *outcome.pending, *outcome.remarks, *outcome.manual_changes}
            manual_changes = tuple(_list_manual_changes(stored, outcome))
        entities = []
        for owner in sorted(owners):
            status, reason = states.of(owner)
            entities.append(EntityStatus(entity=owner.entity, status=status, reason=reason))
        yield PartView(
            host=host,
            topology=name,
            generation=view.applied,
            status=view.status,
            reason=view.reason,
            is_awaited=outcome is not None and view.status is Status.PENDING and outcome.is_awaited,
            manual_changes=manual_changes,
            entities=tuple(entities),
            gateways=tuple(network for topology, network in gateways if topology == name),
        )


def _list_manual_changes(stored: Stored, outcome: Outcome) -> Iterator[EntityStatus]:
    for owner, text in sorted(outcome.manual_changes.items()):
        source = stored.source(owner.entity)
        yield EntityStatus(entity=owner.entity, status=Status.PENDING, reason=text, source=source)


@dataclass(frozen=True, slots=True)
class RemoteStates:
    """The sync status that remote hosts report.

    - `topologies[name][host]` is the status of one topology on one host.
    - `entities` holds the status of individual objects, such as links. It omits objects that are in sync.
    - `parts` holds the reports themselves.
    """

    topologies: Mapping[str, Mapping[str, State]] = field(default_factory=dict)
    entities: Mapping[Owner, State] = field(default_factory=dict)
    parts: Sequence[PartView] = ()


def request_remote_states(
    intent: Collection[Stored], host: str, known: Callable[[], Mapping[str, StoredHost]], peers: Peers
) -> RemoteStates:
    """Request the sync status of the given topologies from the remote hosts on which they run."""
    peer_hosts = {peer for stored in intent for peer in stored.hosts} - {host}
    if not peer_hosts:
        return RemoteStates()
    known_peers = peer_hosts & known().keys()
    names = {stored.topology.name for stored in intent}
    # Ask for a single topology by name, and otherwise for all topologies.
    query = (("topology", names.pop()),) if len(names) == 1 else ()
    replies = peers.ask_all(PeerRequest(f"{API}/topologies:parts", query, seconds=REPLY_TIMEOUT), known_peers)
    parts = {peer: _parse_reply(peer, replies[peer]) for peer in sorted(known_peers)}
    absent = {peer for peer in known_peers if isinstance(replies[peer].exception(), PlannedAbsence)}
    topologies: dict[str, dict[str, State]] = {}
    entities: dict[Owner, State] = {}
    for stored in intent:
        name = stored.topology.name
        for peer in sorted(stored.hosts - {host}):
            if peer in absent:
                state, entity_states = _state_on_absent_host(stored, peer, stored.hosts - absent)
            else:
                state, entity_states = _state_on_host(stored, peer, parts.get(peer))
            topologies.setdefault(name, {})[peer] = state
            for entity, entity_state in entity_states:
                owner = Owner(name, EntityId(entity))
                if owner in entities:
                    entities[owner] = worst_state([entities[owner], entity_state])
                else:
                    entities[owner] = entity_state
    reports: list[PartView] = []
    for reply in parts.values():
        if not isinstance(reply, str):
            reports += reply.values()
    return RemoteStates(topologies, entities, reports)


def _parse_reply(host: str, reply: Future[Reply]) -> Mapping[str, PartView] | str:
    """Parse a host's reply into the status of each topology, or return an error message.

    The message omits the host's address, because tenants can read the message.
    """
    try:
        views = [PartView.model_validate_json(line) for line in reply.result().lines()]
    except Unreachable:
        return f"host {host} does not reply; to find the cause, run: vswitchctl show hosts"
    except VswitchctlError, ValidationError:
        return (
            f"host {host} does not report its state; to check whether the host has a compatible vswitchctl "
            "version, run: vswitchctl show hosts"
        )
    return {view.topology: view for view in views}


def _state_on_host(
    stored: Stored, host: str, parts: Mapping[str, PartView] | str | None
) -> tuple[State, Iterable[tuple[str, State]]]:
    """Return a topology's status on a remote host, and the status of each object that is out of sync.

    `parts` is the host's reply, or an error message, or None if the host has never connected.
    """

    def for_all_objects(status: Status, reason: str) -> tuple[State, Iterable[tuple[str, State]]]:
        state = status, reason
        return state, ((entity, state) for entity in entities_at(stored, host))

    if parts is None:
        never_seen = f"the daemon of host {host} has never been seen; for details, run: vswitchctl show hosts"
        return for_all_objects(Status.PENDING, never_seen)
    if isinstance(parts, str):
        return for_all_objects(Status.STALE, parts)
    not_applied = f"host {host} has not applied generation {stored.generation} yet"
    part = parts.get(stored.topology.name)
    if part is None or (part.status is Status.IN_SYNC and part.generation < stored.generation):
        return for_all_objects(Status.APPLYING, not_applied)
    reason = f"{host}: {part.reason}" if part.reason else ""
    if part.status in TOPOLOGY_WIDE_STATUSES:
        if reason:
            return for_all_objects(part.status, reason)
        return for_all_objects(Status.APPLYING, not_applied)
    reported = ((item.entity, (item.status, f"{host}: {item.reason}")) for item in part.entities)
    return (part.status, reason), reported


def _state_on_absent_host(
    stored: Stored, host: str, running_hosts: Set[str]
) -> tuple[State, Iterable[tuple[str, State]]]:
    """Return the same as `_state_on_host` for a planned absence, in which only the running hosts count."""
    reason = PlannedAbsence.of(host).message
    offline = entities_at(stored, host)
    for other in running_hosts:
        offline -= entities_at(stored, other)
    status = Status.IN_SYNC if running_hosts else Status.STALE
    return (status, reason), ((entity, (Status.STALE, reason)) for entity in offline)


def merged_state(states: Collection[State]) -> State:
    """Merge the statuses of a topology's hosts into the worst status and a combined reason.

    The combined reason lists the hosts that are not in sync, with the worst host first. If there are none, it
    names the hosts that are off for maintenance.
    """
    unsynced: list[State] = [(status, reason) for status, reason in states if status is not Status.IN_SYNC]
    if not unsynced:
        return Status.IN_SYNC, "; ".join(reason for _, reason in states if reason)
    reasons = [reason for _, reason in sorted(unsynced, key=_rank) if reason]
    if len(reasons) > MAX_REASONS:
        omitted = len(reasons) - MAX_REASONS
        reasons = [*reasons[:MAX_REASONS], counted(omitted, "more host")]
    worst_status, _ = worst_state(unsynced)
    return worst_status, "; ".join(reasons)


def with_active_hosts(router: RouterView, parts: Collection[PartView]) -> RouterView:
    """Add the hosts that report themselves as the active gateway of one of the router's networks."""
    own_parts = [part for part in parts if part.topology == router.topology]
    active_hosts = {}
    for network in (*router.networks, router.outside):
        hosts = sorted(part.host for part in own_parts if network in part.gateways)
        if hosts:
            active_hosts[network] = tuple(hosts)
    return router.model_copy(update={"active_hosts": active_hosts})


def _rank(state: State) -> int:
    status, _ = state
    return WORST_FIRST.index(status)
