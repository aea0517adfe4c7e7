"""Collect the sync status of each topology from the daemons of all its hosts, and merge the results."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from concurrent.futures import Future
from dataclasses import dataclass, field

from pydantic import ValidationError

from vswitchctl.cluster.api_errors import Reply
from vswitchctl.cluster.peers import Peers
from vswitchctl.diagnostics.inventory.views import (
    TOPOLOGY_WIDE_STATUSES,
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
from vswitchctl.model.views.inventory import EntityStatus, PartView
from vswitchctl.reconcile.passes import Pass
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.text.plurals import counted

REPLY_TIMEOUT = scaled(5.0)
"""A remote daemon must reply within this many seconds to a simple request, such as a status query."""

MAX_REASONS = 5
"""The status message of a topology describes the problems of at most this many hosts."""


def list_local_parts(intent: Iterable[Stored], host: str, last: Pass) -> Iterator[PartView]:
    """Yield the sync status of each topology on this host, as of the last reconcile pass."""
    states = Statuses(last)
    for stored in intent:
        if not stored.concerns(host):
            continue
        name = stored.topology.name
        view = topology_view(stored, last)
        outcome = last.outcomes.get(name)
        owners: set[Owner] = set()
        if outcome is not None and view.status not in TOPOLOGY_WIDE_STATUSES:
            owners = {*outcome.failures, *outcome.pending, *outcome.remarks}
        entities = []
        for owner in sorted(owners):
            status, reason = states.of(owner)
            entities.append(EntityStatus(entity=owner.entity, status=status, reason=reason))
        yield PartView(
            host=host, topology=name, generation=view.applied, status=view.status, reason=view.reason,
            entities=tuple(entities),
        )  # fmt: skip


@dataclass(frozen=True, slots=True)
class RemoteStates:
    """The sync status that remote hosts report.

    - `topologies[name][host]` is the status of one topology on one host.
    - `entities` holds the status of individual objects, such as links. It omits objects that are in sync.
    """

    topologies: Mapping[str, Mapping[str, State]] = field(default_factory=dict)
    entities: Mapping[Owner, State] = field(default_factory=dict)


def request_remote_states(
    intent: Collection[Stored], host: str, known: Callable[[], Mapping[str, StoredHost]], peers: Peers
) -> RemoteStates:
    """Request the sync status of the given topologies from the remote hosts on which they run."""
    peer_hosts = {peer for stored in intent for peer in stored.hosts} - {host}
    if not peer_hosts:
        return RemoteStates()
    connected = peer_hosts & known().keys()
    names = {stored.topology.name for stored in intent}
    query = (("topology", names.pop()),) if len(names) == 1 else ()
    replies = peers.ask_all(PeerRequest(f"{API}/topologies:parts", query, seconds=REPLY_TIMEOUT), connected)
    parts = {peer: _parse_reply(peer, replies[peer]) for peer in sorted(connected)}
    topologies: dict[str, dict[str, State]] = {}
    entities: dict[Owner, State] = {}
    for stored in intent:
        name = stored.topology.name
        for peer in sorted(stored.hosts - {host}):
            state, entity_states = _state_on_host(stored, peer, parts.get(peer))
            topologies.setdefault(name, {})[peer] = state
            for entity, entity_state in entity_states:
                owner = Owner(name, EntityId(entity))
                entities[owner] = (
                    worst_state([entities[owner], entity_state]) if owner in entities else entity_state
                )
    return RemoteStates(topologies, entities)


def _parse_reply(host: str, reply: Future[Reply]) -> Mapping[str, PartView] | str:
    """Parse a host's reply into the status of each topology, or return an error message.

    The message omits the host's address, because tenants can read the message.
    """
    try:
        views = [PartView.model_validate_json(line) for line in reply.result().lines()]
    except Unreachable:
        return f"host {host} does not reply; to find the cause, run: vswitchctl show hosts"
    except (VswitchctlError, ValidationError):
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
    state: State = Status.APPLYING, f"host {host} has not applied generation {stored.generation} yet"
    if parts is None:
        reason = f"the daemon of host {host} has never been seen; for details, run: vswitchctl show hosts"
        state = Status.PENDING, reason
    elif isinstance(parts, str):
        state = Status.STALE, parts
    elif stored.topology.name in parts:
        part = parts[stored.topology.name]
        reason = f"{host}: {part.reason}" if part.reason else ""
        if part.status in TOPOLOGY_WIDE_STATUSES:
            if reason:
                state = part.status, reason
        elif part.status is not Status.IN_SYNC or part.generation >= stored.generation:
            reported = ((item.entity, (item.status, f"{host}: {item.reason}")) for item in part.entities)
            return (part.status, reason), reported
    # The host has said nothing about single objects, so they all share the state of the topology.
    return state, ((entity, state) for entity in entities_at(stored, host))


def merged_state(states: Iterable[State]) -> State:
    """Merge the statuses of a topology's hosts into the worst status and a combined reason.

    The combined reason lists the hosts that are not in sync, with the worst host first.
    """
    unsynced: list[State] = [(status, reason) for status, reason in states if status is not Status.IN_SYNC]
    ordered = list[State]()
    while unsynced:
        ordered.append(worst_state(unsynced))
        unsynced.remove(ordered[-1])
    if not ordered:
        return Status.IN_SYNC, ""
    reasons = [reason for _, reason in ordered if reason]
    if len(reasons) > MAX_REASONS:
        reasons[MAX_REASONS:] = [counted(len(reasons) - MAX_REASONS, "more host")]
    worst_status, _ = ordered[0]
    return worst_status, "; ".join(reasons)
