"""Keep this host's state in the elections of gateways: its standing, heartbeats and ignored peers."""

from __future__ import annotations

import time
from collections.abc import Collection, Sequence
from dataclasses import replace
from math import inf
from typing import Final

from vswitchctl.errors import Unreachable
from vswitchctl.features.lan.peer_reach import REACH, Reach
from vswitchctl.features.lan.saved_elections import ElectionFile
from vswitchctl.features.lan.seats import Seat, SeatKey, list_seats
from vswitchctl.features.lan.stopped_standbys import STOPPED_STANDBYS
from vswitchctl.model.document.releases import parse_version
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.gateways import Election, Standing, UplinkElection
from vswitchctl.model.state.intent import Stored
from vswitchctl.reconcile.feature_hooks import RuntimeContext
from vswitchctl.reconcile.passes import Pass, PassChanges, Watcher
from vswitchctl.reconcile.snapshot import ELECTIONS, Snapshot
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.runtime.worker import Worker

LISTEN_TIME: Final = scaled(1.0)
"""An uplink listens this long before it takes a gateway. The first heartbeats take up to 700 ms."""

HANDOVER_TIME: Final = scaled(2.0)
"""A host that steps back keeps its gateways this long, until its successor has noticed and taken over."""

PROBATION_TIME: Final = scaled(10.0)
"""A host must be healthy for this long before it takes its gateways back."""

UPGRADE_TIME: Final = scaled(30.0)
"""A host counts as old for this long after its upgrade, because it registers before it replaces its flows."""

FIRST_RELEASE_WITH_STANDINGS: Final = (0, 10, 0)


class _Hold:
    """Stays on while a condition holds, and for some seconds afterwards."""

    def __init__(self, seconds: float, *, is_on: bool) -> None:
        self._seconds = seconds
        self.until = inf if is_on else -inf

    def update(self, condition: bool, now: float) -> bool:
        if condition:
            self.until = inf
        elif self.until == inf:
            self.until = now + self._seconds
        return now < self.until


class UplinkTimers:
    """Decides the standing of one uplink, and whether its roles are pinned."""

    def __init__(self, state: UplinkElection) -> None:
        self._returning = _Hold(PROBATION_TIME, is_on=state.standing >= Standing.RETURNING)
        self._cut_off = _Hold(PROBATION_TIME, is_on=state.standing is Standing.CUT_OFF)
        self._listening = _Hold(LISTEN_TIME, is_on=state.is_pinned)
        self._leaving = _Hold(HANDOVER_TIME, is_on=state.is_pinned)

    def standing(self, now: float, *, in_maintenance: bool, is_unplugged: bool, is_cut_off: bool) -> Standing:
        is_returning = self._returning.update(in_maintenance or is_unplugged, now)
        was_cut_off = self._cut_off.update(is_cut_off, now)
        if in_maintenance:
            return Standing.MAINTENANCE
        if is_returning:
            return Standing.RETURNING
        return Standing.CUT_OFF if was_cut_off else Standing.READY

    def is_pinned(self, now: float, *, cannot_listen: bool, steps_back: bool, is_active: bool) -> bool:
        if steps_back:
            self._leaving.update(True, now)
        is_listening = self._listening.update(cannot_listen, now)
        is_leaving = self._leaving.update(cannot_listen, now)
        return is_listening or (is_leaving and is_active)

    def deadlines(self) -> list[float]:
        return [hold.until for hold in (self._returning, self._cut_off, self._listening, self._leaving)]


def choose_heartbeat_networks(seat: Seat, reach: Reach, current: Collection[str]) -> frozenset[str]:
    """Return as few networks as reach all live peers, which is one unless a VLAN is missing.

    An outside network is preferred, so that the loss of another network cannot disturb NAT.
    """
    current = set(current) & seat.contests.keys() or {seat.default_network}
    peers = {network: set[str]() for network in sorted(seat.contests)}
    for network, peer in reach.reached:
        if network in peers:
            peers[network].add(peer)
    remaining = set[str]().union(*peers.values())
    outside = seat.outside
    chosen = set()
    while remaining:
        best = max(peers, key=lambda name: (len(peers[name] & remaining), name in outside, name in current))
        chosen.add(best)
        remaining -= peers[best]
    return frozenset(chosen or current)


def apply_reach(seat: Seat, state: UplinkElection, reach: Reach, older: Collection[str]) -> UplinkElection:
    """Return the state of an uplink after probes. `older` lists the hosts that run release 0.9.0."""
    # If the next hop is silent too, the fault is probably on this host, so the peers keep their places.
    unreached = {(network, peer) for network, peer in reach.missing if network not in reach.isolated}
    deaf = {
        peer
        for network, peer in reach.missing
        if network == seat.watched and peer in seat.places and seat.places[peer].host in older
    }
    working = state.working | {network for network, _ in reach.reached}
    return replace(
        state,
        heartbeat_networks=choose_heartbeat_networks(seat, reach, state.heartbeat_networks),
        unreached=frozenset(unreached),
        deaf=frozenset(deaf),
        working=working & seat.outside,
    )


def _active_networks(seat: Seat, snapshot: Snapshot) -> frozenset[str]:
    """Return the networks whose gateway runs on an uplink. They cannot change while it is pinned."""
    state = seat.state(snapshot)
    if seat.is_unplugged(snapshot):
        return frozenset()
    if state.is_pinned:
        return state.active.intersection(seat.contests)
    answered = snapshot.last_pass.desired.answered
    entities = {gateway.owner.entity for gateway in answered if gateway.bridge == seat.uplink.port.bridge}
    return frozenset(network for network in seat.contests if Section.NETWORKS.id(network) in entities)


class Elector(Worker, Watcher):
    """A thread-safe worker that publishes `ELECTIONS`, and saves them for the next daemon."""

    def __init__(self, context: RuntimeContext) -> None:
        super().__init__("election of gateways", self._update)
        self._context = context
        self._loop = context.loop
        self._file = ElectionFile(context.state_dir)
        self._timers: dict[SeatKey, UplinkTimers] = {}
        self._upgrades: dict[str, _Hold] = {}
        self._is_first_update = True
        context.subscribe(self._wake_if_seated)

    def _wake_if_seated(self) -> None:
        if self._timers:
            self.wake()

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        if self._is_first_update or self._timers or (after.ovs is not None and after.ovs.heard):
            self.wake()

    def _update(self) -> float | None:
        snapshot = self._loop.snapshot()
        if snapshot.last_pass.ovs is None or snapshot.last_pass.stale:
            return None
        intent = self._loop.read_intent()
        seats: dict[str, list[Seat]] = {}
        for seat in list_seats(intent, self._loop.host):
            seats.setdefault(seat.uplink.topology, []).append(seat)
        now = time.monotonic()
        elections = {name: self._elect(intent[name], own, snapshot, now) for name, own in seats.items()}
        self._is_first_update = False
        keys = {seat.key for own in seats.values() for seat in own}
        self._timers = {key: timers for key, timers in self._timers.items() if key in keys}
        self._upgrades = {name: hold for name, hold in self._upgrades.items() if name in seats}
        self._loop.submit(ELECTIONS, elections)
        self._file.save(elections)
        deadlines = [hold.until for hold in self._upgrades.values()]
        for timers in self._timers.values():
            deadlines += timers.deadlines()
        return min((deadline - now for deadline in deadlines if now < deadline < inf), default=None)

    def _elect(self, stored: Stored, seats: Sequence[Seat], snapshot: Snapshot, now: float) -> Election:
        name = stored.topology.name
        older = self._older_hosts(stored)
        if name not in self._upgrades:
            was_mixed = snapshot.fact(ELECTIONS).get(name, Election()).has_older_peers
            self._upgrades[name] = _Hold(UPGRADE_TIME, is_on=was_mixed and self._is_first_update)
        uplinks = {}
        for seat in seats:
            state = seat.state(snapshot)
            reach = snapshot.fact(REACH).get(seat.key)
            if reach is not None:
                state = apply_reach(seat, state, reach, older)
            stopped = snapshot.fact(STOPPED_STANDBYS).get(seat.key, frozenset())
            state = replace(state, stopped=stopped, active=_active_networks(seat, snapshot))
            uplinks[seat.uplink.name] = self._advance(seat, state, stored, snapshot, now)
        return Election(uplinks, self._upgrades[name].update(bool(older), now))

    def _advance(
        self, seat: Seat, state: UplinkElection, stored: Stored, snapshot: Snapshot, now: float
    ) -> UplinkElection:
        timers = self._timers.setdefault(seat.key, UplinkTimers(state))
        ovs = snapshot.last_pass.ovs
        is_starting = state.is_pinned and (ovs is None or seat.heartbeat_port not in ovs.heard)
        is_unplugged = seat.is_unplugged(snapshot)
        isolated = snapshot.fact(REACH).get(seat.key, Reach()).isolated
        standing = timers.standing(
            now,
            in_maintenance=self._loop.host in stored.maintenance,
            is_unplugged=is_unplugged,
            # A new network whose VLAN does not exist yet must not move the gateways of other networks.
            is_cut_off=bool(isolated & state.working),
        )
        is_pinned = timers.is_pinned(
            now,
            cannot_listen=is_unplugged or is_starting,
            steps_back=standing > state.standing,
            is_active=bool(state.active),
        )
        return replace(state, standing=standing, is_pinned=is_pinned)

    def _older_hosts(self, stored: Stored) -> set[str]:
        others = set(stored.topology.hosts) - {self._loop.host}
        try:
            registered = self._context.peers.registered()
        except Unreachable:
            return others
        known = others & registered.keys()
        return {
            host for host in known if parse_version(registered[host].version) < FIRST_RELEASE_WITH_STANDINGS
        }
