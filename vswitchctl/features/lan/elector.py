"""Keep this host's state in the elections of gateways: its standing, heartbeats and ignored peers.

A seat is a local uplink that sends heartbeats. Its standing says how willing it is to run gateways. An uplink
steps back by reporting a worse standing. While it is pinned, it keeps its present roles.
"""

import threading
import time
from collections import deque
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from itertools import chain
from math import inf
from pathlib import Path as FilePath

from vswitchctl.features.lan.election import (
    Contest,
    heard_standing,
    ids_of,
    is_established,
    penalty,
    rank_candidates,
    reports_unfit,
)
from vswitchctl.features.lan.handover import CUT_OFF_SUCCESSORS, MISSING_COPIES
from vswitchctl.features.lan.inside_networks import (
    LINK_INPUTS,
    dead_links,
    find_lost_networks,
    flapping_links,
    is_loss_mutual,
    stranded_gateways,
    unserved_gateways,
)
from vswitchctl.features.lan.peer_reach import REACH, Path, Reach
from vswitchctl.features.lan.saved_elections import ElectionFile
from vswitchctl.features.lan.seats import SEAT_INPUTS, Seat, SeatKey, list_seats
from vswitchctl.features.lan.stopped_standbys import STOPPED_STANDBYS
from vswitchctl.features.lan.uplink_timers import HANDOVER_TIME, UplinkTimers
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.gateways import LISTEN_FIRST, Election, Standing, UplinkElection, find_election
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.resources import PortKey
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.passes import Pass, PassChanges
from vswitchctl.reconcile.snapshot import ELECTIONS, Snapshot
from vswitchctl.reconcile.workers import PassWorker, query
from vswitchctl.runtime.differences import only_keys
from vswitchctl.runtime.grouping import group_by
from vswitchctl.topology.graph.failed_tunnels import NONE_FAILED


def choose_heartbeat_networks(seat: Seat, reach: Reach, current: Collection[str]) -> frozenset[str]:
    """Choose a few networks that together reach all live peers. One is enough unless a VLAN is missing.

    The first outside network is preferred, so that the loss of another network cannot disturb NAT.
    """
    current_or_default = (set(current) & seat.contests.keys()) or {seat.default_network}
    peers_by_network = {network: set[str]() for network in sorted(seat.contests)}
    for network, peer in reach.reached:
        if network in peers_by_network:
            peers_by_network[network].add(peer)
    uncovered_peers = set[str]().union(*peers_by_network.values())
    preferred = seat.outside or current_or_default

    def merit(network: str) -> tuple[int, bool]:
        """Rank a network by the peers that it adds. A preferred network wins a tie."""
        return len(peers_by_network[network] & uncovered_peers), network in preferred

    chosen = set()
    while uncovered_peers:
        best = max(peers_by_network, key=merit)
        chosen.add(best)
        uncovered_peers -= peers_by_network[best]
    return frozenset(chosen or current_or_default)


def find_unreached(
    contests: Mapping[str, Contest], reach: Reach, regained: Collection[str], heard: Collection[int]
) -> frozenset[Path]:
    """Return the peers to leave out of each network's election, because the fault is not on this host.

    If the next hops are silent too, the fault is probably on this host, so the peers keep their places. A
    repair need not reach all switches at once. In a network that this host has just `regained`, a silent peer
    is therefore left out only if it reports a fault itself.
    """
    unreached = set[Path]()
    for network, contest in contests.items():
        for peer in contest.order:
            if (network, peer.uplink) not in reach.missing or network in reach.isolated:
                continue
            if network not in regained or reports_unfit(peer.mark, network, heard):
                unreached.add((network, peer.uplink))
    return frozenset(unreached)


def remember_heartbeats(
    seat: Seat, state: UplinkElection, reach: Reach, heard: Collection[int]
) -> frozenset[tuple[str, int]]:
    """Return the (network, heartbeat ID) pairs for the outside networks other than the default one.

    A peer may fall silent only because the VLAN of its heartbeats has failed. Its last IDs therefore still
    count in these networks, until probes confirm that the peer is gone.
    """
    remembered = set[tuple[str, int]]()
    for network in seat.outside - {seat.default_network}:
        last_senders = [sender for name, sender in state.remembered if name == network]
        for peer in seat.peers(network):
            senders = ids_of(peer.mark, heard)
            if not senders and peer.uplink not in reach.gone:
                senders = ids_of(peer.mark, last_senders)
            remembered.update((network, sender) for sender in senders)
    return frozenset(remembered)


def _has_ready_peer(seat: Seat, network: str, state: UplinkElection, heard: Collection[int]) -> bool:
    return any(penalty(seat.contests[network], peer, state, heard) == 0 for peer in seat.peers(network))


def _has_flawless_peer(seat: Seat, networks: Iterable[str], heard: Collection[int]) -> bool:
    """Return whether a peer in one of the networks reports no fault at all."""
    peers = chain.from_iterable(map(seat.peers, networks))
    return any(heard_standing(peer.mark, heard) is Standing.READY for peer in peers)


def _own_nat(seat: Seat, state: UplinkElection, heard: Collection[int]) -> Iterator[str]:
    """Yield the outside networks that the uplink wins if it is ready, whatever its present standing.

    An uplink that is outdone has given them up, and must not return for one that a peer leaves later.
    """
    ready = replace(state, standing=Standing.READY, unfit=frozenset())
    for network in seat.outside - state.unusable:
        contest = seat.contests[network]
        if not state.is_outdone and rank_candidates(contest, ready, heard)[0] == contest.own:
            yield network


def _awaited_copies(seat: Seat, snapshot: Snapshot) -> set[str]:
    """Return the outside networks whose gateway host works, and has connections that this host lacks."""
    awaited = set()
    for network in seat.outside:
        if (seat.uplink.topology, network) in snapshot.fact(MISSING_COPIES):
            active = seat.ranking(network, snapshot)[0]
            is_peer = active.host != seat.uplink.host
            if is_peer and heard_standing(active.mark, seat.heard(snapshot)) is Standing.READY:
                awaited.add(network)
    return awaited


def _awaits_successor(seat: Seat, state: UplinkElection, snapshot: Snapshot) -> bool:
    """Return whether a maintenance must wait, because its handover could end the NAT connections."""
    has_begun = seat.state(snapshot).standing is Standing.MAINTENANCE
    may_begin = snapshot.fact(CUT_OFF_SUCCESSORS).get(seat.key) == ""
    return bool(state.active & seat.outside) and not (has_begun or may_begin)


def _awaits_peers(seat: Seat, snapshot: Snapshot) -> bool:
    """Return whether a silent peer may be alive, but sends its heartbeats in a VLAN that the uplink lacks."""
    reach = snapshot.fact(REACH).get(seat.key)
    silent = seat.silent_peers(seat.heard(snapshot))
    if reach is None:  # Without results of probes, any silent peer may be alive.
        return bool(silent)
    return bool(silent & reach.unheard)


def _interrupted_heartbeats(after: Pass, pass_changes: PassChanges) -> list[PortKey]:
    """Return the heartbeat ports whose bridges had no flows before a pass, as after a switch's restart."""
    ports = () if pass_changes.found is None else pass_changes.found.heard
    flows = after.desired.flows
    # A bridge was empty if the pass had to add all of its flows.
    emptied = {bridge for bridge, delta in pass_changes.flows if len(delta.add) == len(flows.get(bridge, ()))}
    return [port for port in ports if port.bridge in emptied]


def _active_networks(seat: Seat, snapshot: Snapshot) -> frozenset[str]:
    """Return the networks whose gateway runs on an uplink. They cannot change while it is pinned."""
    state = seat.state(snapshot)
    if state.is_pinned:
        return state.active.intersection(seat.contests)
    answered = snapshot.last_pass.desired.answered
    entities = {gateway.owner.entity for gateway in answered if gateway.bridge == seat.uplink.port.bridge}
    return frozenset(network for network in seat.contests if Section.NETWORKS.id(network) in entities)


def _has_session(loop: LoopHandle, bridge: str) -> bool:
    return loop.at(bridge).openflow.connected(bridge)


@query
def _sessions(loop: LoopHandle, snapshot: Snapshot) -> frozenset[str]:
    """Return the bridges that have an OpenFlow session now."""
    bridges = snapshot.last_pass.desired.ovs.bridges
    return frozenset(bridge for bridge in bridges if _has_session(loop, bridge))


class Elector(PassWorker):
    """A thread-safe worker that publishes `ELECTIONS`, and saves them for the next daemon."""

    reads = (
        *SEAT_INPUTS,
        *LINK_INPUTS,
        "last_pass.stale",
        REACH,
        STOPPED_STANDBYS,
        MISSING_COPIES,
        CUT_OFF_SUCCESSORS,
        _sessions,
    )

    def __init__(self, loop: LoopHandle, state_dir: FilePath) -> None:
        super().__init__("election of gateways", self._update, loop)
        self._file = ElectionFile(state_dir)
        self._timers: dict[SeatKey, UplinkTimers] = {}
        self._lock = threading.Lock()
        self._has_session = partial(_has_session, loop)
        self._connected_bridges = frozenset[str]()
        # The reconcile loop queues the interrupted heartbeat ports, and each update takes them over.
        self._queued_interruptions = deque[PortKey]()
        self._interrupted_ports = set[PortKey]()
        self._is_first_update = True
        self._changed_at = -inf

    def prepare_exit(self) -> None:
        """Stop electing, and give the other workers time to complete a takeover that has just begun.

        The former host yields as soon as it hears this one, so a gateway that is not announced is down.
        """
        self.close()
        time.sleep(max(0.0, self._changed_at + HANDOVER_TIME - time.monotonic()))

    def begins(self) -> None:
        """Update the elections before a pass if a bridge has lost its session.

        A restarted Open vSwitch has lost its connections, so this host must step back before the pass
        installs the flows again.
        """
        if not all(map(self._has_session, self._connected_bridges)):
            with self._lock:
                self._elect_all(self._read_inputs())

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        self._queued_interruptions.extend(_interrupted_heartbeats(after, pass_changes))
        if self._queued_interruptions:
            self.wake()
        super().passed(before, after, pass_changes)

    def _update(self) -> float | None:
        with self._lock:
            snapshot = self._read_inputs()
            if snapshot.last_pass.ovs is None or snapshot.last_pass.stale:
                return None
            return self._elect_all(snapshot)

    def _elect_all(self, snapshot: Snapshot) -> float | None:
        """Publish the elections, and return the seconds until a timer ends."""
        intent = snapshot.last_pass.views
        all_seats = list(list_seats(intent, self._loop.host))
        seats_by_topology = group_by(all_seats, lambda seat: seat.uplink.topology)
        now = time.monotonic()
        bridges = {seat.uplink.port.bridge for seat in all_seats}
        connected = snapshot.fact(_sessions) & bridges
        # Take the entries one by one, because the thread of the reconcile loop may append more meanwhile.
        queued = self._queued_interruptions
        self._interrupted_ports = {queued.popleft() for _ in range(len(queued))}
        if self._interrupted_ports:
            self.wake()  # The probation begins with the next update.
        elections = {
            name: self._elect(intent[name], seats, snapshot, now) for name, seats in seats_by_topology.items()
        }
        self._is_first_update = False
        self._connected_bridges = connected
        keys = {seat.key for seat in all_seats}
        self._timers = only_keys(self._timers, keys)
        if elections != only_keys(snapshot.fact(ELECTIONS), elections.keys()):
            self._changed_at = now
        self._loop.submit(ELECTIONS, {**LISTEN_FIRST, **elections})
        self._file.save(elections)
        deadlines = list[float]()
        for timers in self._timers.values():
            deadlines += timers.deadlines()
        return min((deadline - now for deadline in deadlines if now < deadline < inf), default=None)

    def _elect(self, stored: Stored, seats: Sequence[Seat], snapshot: Snapshot, now: float) -> Election:
        uplinks = {}
        is_new = find_election(snapshot.fact(ELECTIONS), stored.topology.name).is_new
        for seat in seats:
            state = seat.state(snapshot)
            timers = self._timers.setdefault(seat.key, UplinkTimers(state, is_new=is_new))
            if timers.is_new:
                self._admit(seat, stored, snapshot)
            reach = snapshot.fact(REACH).get(seat.key)
            regained = timers.regained(now, (reach or Reach()).isolated)
            if reach is not None:
                unreached = find_unreached(seat.contests, reach, regained, seat.heard(snapshot))
                networks = choose_heartbeat_networks(seat, reach, state.heartbeat_networks)
                state = replace(
                    state, heartbeat_networks=networks, unreached=unreached, isolated=reach.isolated
                )
            unusable = frozenset(name for name in seat.contests if not seat.is_usable(snapshot, name))
            state = replace(
                state,
                stopped=snapshot.fact(STOPPED_STANDBYS).get(seat.key, frozenset()),
                # A pinned uplink must not take a gateway back when its network becomes usable again.
                active=_active_networks(seat, snapshot) - unusable,
                remembered=remember_heartbeats(seat, state, reach or Reach(), seat.heard(snapshot)),
                unusable=unusable,
                lost=self._find_lost(seat, stored, snapshot, now),
            )
            state = self._judge_networks(seat, state, stored, snapshot, now)
            uplinks[seat.uplink.name] = self._advance(seat, state, stored, snapshot, now)
        return Election(uplinks)

    def _admit(self, seat: Seat, stored: Stored, snapshot: Snapshot) -> None:
        """Keep a new uplink on probation only if it joins hosts that already run the gateways.

        Hosts that start together would end their probations one after the other, and move the gateways.
        """
        timers = self._timers[seat.key]
        heard = seat.heard(snapshot)
        is_just_created = stored.generation == 1 and not self._is_first_update
        has_listened = bool(heard) or not seat.state(snapshot).is_pinned
        if is_just_created or has_listened:
            has_incumbent = any(is_established(peer.mark, heard) for peer in seat.all_peers())
            timers.admit(needs_probation=has_incumbent and not is_just_created)

    def _find_lost(self, seat: Seat, stored: Stored, snapshot: Snapshot, now: float) -> frozenset[str]:
        """Return the networks behind the gateways in which the uplink reaches no other host."""
        reach = snapshot.fact(REACH).get(seat.key, Reach())
        failed = dead_links(stored, snapshot) | flapping_links(stored, snapshot)
        lost_vlans = find_lost_networks(stored, seat, reach, NONE_FAILED)
        lost = find_lost_networks(stored, seat, reach, failed)
        # A standby host must not call itself unfit just before it takes over from a restarted peer.
        is_confirmed = self._timers[seat.key].is_confirmed(now, has_lost_links=lost != lost_vlans)
        return lost if is_confirmed else lost_vlans

    def _judge_networks(
        self, seat: Seat, state: UplinkElection, stored: Stored, snapshot: Snapshot, now: float
    ) -> UplinkElection:
        """Return the state with the standing and the handicaps that follow from lost networks.

        An outside network is faulty if nothing replies in it. It is lacking if the uplink lacks one of the
        inside networks behind it, which may make it faulty too. The timers turn faulty networks into unfit
        ones, whose NAT the uplink leaves to its peers. Their probation begins once it has their connections.
        """
        timers = self._timers[seat.key]
        reach = snapshot.fact(REACH).get(seat.key, Reach())
        heard = seat.heard(snapshot)
        unserved = unserved_gateways(stored.topology, seat, state.lost)
        lacking = unserved & seat.outside
        # A peer whose daemon is stopped cannot report its own loss, and would not take over either.
        mutual = [network for network in state.lost if is_loss_mutual(stored.topology, seat, network)]
        movable = unserved - unserved_gateways(stored.topology, seat, mutual)
        faulty = set(reach.isolated | (state.unfit & _awaited_copies(seat, snapshot)))
        is_comparing = timers.is_comparing(now, lacks_network=bool(lacking))
        for network in lacking:
            # If all hosts have lost the network, moving the gateway would not help. The active host thus
            # keeps it until a peer has stayed ready for a while. The changed standing makes the peers probe.
            is_kept = network in state.active and self._loop.host not in stored.maintenance
            has_successor = network in movable and _has_ready_peer(seat, network, state, heard)
            if not is_kept or (has_successor and not is_comparing):
                faulty.add(network)
        unfit = timers.unfit(now, faulty) & seat.outside
        own_nat = _own_nat(seat, state, heard)
        stranded = stranded_gateways(stored.topology, seat, movable, reach.isolated, own_nat)
        is_outdone = timers.is_outdone(now, has_better_peer=_has_flawless_peer(seat, stranded, heard))
        standing = Standing.CUT_OFF if unfit or unserved else Standing.READY
        return replace(state, unfit=unfit, is_outdone=is_outdone, standing=standing)

    def _advance(
        self, seat: Seat, state: UplinkElection, stored: Stored, snapshot: Snapshot, now: float
    ) -> UplinkElection:
        """Return the state with the standing of a host that leaves or returns, and pin its roles."""
        timers = self._timers[seat.key]
        before = seat.state(snapshot)
        ovs = snapshot.last_pass.ovs
        has_port = ovs is not None and seat.heartbeat_port in ovs.heard
        is_down = not seat.is_usable(snapshot) or (has_port and self._has_lost_switch(seat, snapshot))
        if is_down:
            state = replace(state, active=frozenset())
        in_maintenance = self._loop.host in stored.maintenance and not _awaits_successor(
            seat, state, snapshot
        )
        # The peers leave out an uplink that the database calls failed, so they would not yield to it.
        is_left_out = any(seat.uplink.name in link for link in stored.recovered)
        is_away = in_maintenance or is_down or is_left_out or seat.is_flapping(snapshot)
        awaits_copy = timers.is_on_probation(now) and bool(_awaited_copies(seat, snapshot))
        if timers.is_returning(now, is_away=is_away or state.is_outdone or awaits_copy):
            state = replace(state, standing=Standing.MAINTENANCE if in_maintenance else Standing.RETURNING)
        # The standings after CUT_OFF are RETURNING and MAINTENANCE, and a higher one is worse.
        is_leaving = state.standing > Standing.CUT_OFF and state.standing > before.standing
        newly_unfit = state.unfit - before.unfit
        is_pinned = timers.is_pinned(
            now,
            cannot_listen=is_down or (state.is_pinned and not has_port),
            awaits_peers=state.is_pinned and _awaits_peers(seat, snapshot),
            steps_back=is_leaving or bool(newly_unfit & state.active),
            is_active=bool(state.active),
        )
        return replace(state, is_pinned=is_pinned)

    def _has_lost_switch(self, seat: Seat, snapshot: Snapshot) -> bool:
        port = seat.heartbeat_port
        return port in self._interrupted_ports or port.bridge not in snapshot.fact(_sessions)
