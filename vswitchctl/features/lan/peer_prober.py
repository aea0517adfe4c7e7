"""Probe the other hosts on a physical LAN, for the election of gateways and the verdicts on uplinks.

The probes run when something has changed, and are repeated only while a fault lasts.
"""

import time
from collections.abc import Collection, Iterator, Mapping
from contextlib import ExitStack
from functools import partial
from math import inf
from pathlib import Path as FilePath
from typing import Final, NamedTuple

from openflow_apps.lan.vlan_probe import notice, receiving_station, token_of
from vswitchctl.diagnostics.health.underlay_layout import UplinkPlace, stored_layout
from vswitchctl.features.lan.fault_location import find_missed_uplinks, find_own_faults
from vswitchctl.features.lan.health_vlans import is_compiled, select_all_paths
from vswitchctl.features.lan.next_hop_checks import NextHopChecks
from vswitchctl.features.lan.peer_reach import REACH, SILENT_VLANS, Path, Reach, Survey, survey_paths
from vswitchctl.features.lan.saved_findings import FindingFile
from vswitchctl.features.lan.seats import SEAT_INPUTS, Seat, SeatKey, is_unplugged, list_seats
from vswitchctl.features.lan.vlan_probes import (
    MAX_PROBES_PER_ROUND,
    MIN_ATTEMPTS,
    ROUND_INTERVAL,
    VlanPath,
    probe_addresses,
    probe_paths,
)
from vswitchctl.features.routing.compile_routers import outside_hop_addresses
from vswitchctl.model.document.derived_macs import vlan_probe_station
from vswitchctl.model.state.gateways import Standing
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.resources import PortKey
from vswitchctl.model.state.uplink_findings import UplinkFinding
from vswitchctl.pipeline.punt import Opcode, PacketIn
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.snapshot import UPLINK_FINDINGS, Snapshot
from vswitchctl.reconcile.workers import PassWorker
from vswitchctl.runtime.differences import only_keys
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.topology.graph.paths import wires
from vswitchctl.topology.graph.splits import networks_with_detour
from vswitchctl.topology.queries.infrastructure import infrastructure

PROBE_TIMEOUT: Final = scaled(0.3)
RETRY_INTERVAL: Final = scaled(4.0)

UNHEARD_TOKEN: Final = b"no beats"
"""This notice tells a host that its heartbeats have stopped. It cannot see that if one direction works."""

NOTICE_NETWORKS: Final = 3
"""A notice is sent in this many networks, because one of them may have failed earlier."""


class _Subject(NamedTuple):
    """A local uplink with a carrier. `paths` holds the health check's paths, and a `seat` adds more."""

    stored: Stored
    uplink: UplinkPlace
    seat: Seat | None
    paths: tuple[VlanPath, ...]

    @property
    def key(self) -> SeatKey:
        return self.uplink.topology, self.uplink.name

    @property
    def station(self) -> int:
        return vlan_probe_station(*self.key)

    def finding(self, snapshot: Snapshot) -> UplinkFinding:
        of_topology = snapshot.fact(UPLINK_FINDINGS).get(self.uplink.topology, {})
        return of_topology.get(self.uplink.name, UplinkFinding())


class _Result(NamedTuple):
    """The outcome of an uplink's probes. It is valid until the `inputs` change or the retry is due."""

    inputs: object
    retry_at: float
    reach: Reach | None
    finding: UplinkFinding
    silent_peers: set[str]

    def is_outdated(self, inputs: object) -> bool:
        return self.inputs != inputs or self.retry_at <= time.monotonic()


class PeerProber(PassWorker):
    """A thread-safe worker that publishes `REACH` and `UPLINK_FINDINGS`."""

    reads = (
        *SEAT_INPUTS,
        "last_pass.stale",
        "last_pass.ovs.ofports",
        "last_pass.desired.lan_uplinks",
        "last_pass.desired.faults",
        "step.total",
        SILENT_VLANS,
        UPLINK_FINDINGS,
    )

    def __init__(self, loop: LoopHandle, state_dir: FilePath) -> None:
        super().__init__("probes of physical LANs", self._probe_if_due, loop)
        self._file = FindingFile(state_dir)
        self._results: dict[SeatKey, _Result] = {}
        self._next_hops: dict[SeatKey, NextHopChecks] = {}
        self._notified = set[int]()
        """The probe stations of the uplinks that have received a notice since their last probes."""
        self._listener = ExitStack()

    def start(self) -> None:
        self._listener.enter_context(self._loop.openflow.listening(Opcode.VLAN_PROBE, self._receive))
        super().start()

    def close(self) -> None:
        self._listener.close()
        super().close()

    def _receive(self, packet: PacketIn) -> None:
        if token_of(packet.data) == UNHEARD_TOKEN:
            self._notified.add(receiving_station(packet.data))
            self.wake()

    def _probe_if_due(self) -> float | None:
        snapshot = self._read_inputs()
        if snapshot.last_pass.ovs is None or snapshot.last_pass.stale:
            return None
        results = {}
        for subject in _list_subjects(self._loop.host, snapshot):
            inputs = _inputs_of(subject, snapshot)
            result = self._results.get(subject.key)
            is_notified = subject.station in self._notified
            if is_notified or result is None or result.is_outdated(inputs):
                result = self._probe(subject, inputs, snapshot)
            results[subject.key] = result
        self._results = results
        self._next_hops = only_keys(self._next_hops, results.keys())
        self._publish()
        due = min((result.retry_at for result in results.values()), default=inf)
        return None if due == inf else max(0.0, due - time.monotonic())

    def _publish(self) -> None:
        reaches = {}
        findings: dict[str, dict[str, UplinkFinding]] = {}
        for (topology, uplink), result in self._results.items():
            if result.reach is not None:
                reaches[topology, uplink] = result.reach
            if result.finding != UplinkFinding():
                findings.setdefault(topology, {})[uplink] = result.finding
        self._loop.submit(REACH, reaches)
        self._loop.submit(UPLINK_FINDINGS, findings)
        self._file.save(findings)

    def _probe(self, subject: _Subject, inputs: object, snapshot: Snapshot) -> _Result:
        seat = subject.seat
        seat_paths = {} if seat is None else _list_seat_paths(seat)
        paths = dict(seat_paths)
        is_notified = subject.station in self._notified
        self._notified.discard(subject.station)
        if is_notified or _has_signs_of_fault(subject, snapshot):
            paths |= {(path.network, path.peer.name): path for path in subject.paths}
        ofports = {} if snapshot.last_pass.ovs is None else snapshot.last_pass.ovs.ofports
        unheard = set() if seat is None else seat.silent_peers(seat.heard(snapshot))
        if subject.key in self._results:
            self._notify(subject, unheard - self._results[subject.key].silent_peers, seat_paths, ofports)
        survey = survey_paths(
            ask_peers=lambda: self._ask_peers(paths, ofports),
            ask_next_hops=lambda networks: self._ask_next_hops(subject, networks, ofports),
        )
        # The probes take time, so also count the heartbeats and the reports that have arrived meanwhile.
        latest = self._read_inputs()
        reach = None
        is_complete = True
        if seat is not None:
            silent_peers = seat.silent_peers(seat.heard(snapshot) | seat.heard(latest))
            reach = survey.reach(seat_paths, seat.outside, silent_peers)
            is_complete = reach.reached == seat_paths.keys() and not reach.unheard
            if seat.state(latest).standing in (Standing.CUT_OFF, Standing.RETURNING):
                is_complete = False  # A VLAN may fail again before the probation ends.
        finding = self._conclude(subject, survey, latest)
        if finding is None:
            finding = subject.finding(snapshot)
            inputs = None  # The pass that ends the change wakes this worker, which repeats the probes.
        if finding != UplinkFinding() or _has_silent_vlan(subject.uplink, snapshot):
            is_complete = False
        retry_at = inf if is_complete else time.monotonic() + RETRY_INTERVAL
        return _Result(inputs, retry_at, reach, finding, unheard)

    def _notify(
        self,
        subject: _Subject,
        peers: set[str],
        paths: Mapping[Path, VlanPath],
        ofports: Mapping[PortKey, int],
    ) -> None:
        """Make the peers whose heartbeats have just stopped probe at the same time as this host."""
        port = subject.uplink.port
        notices = []
        for peer in peers:
            peer_station = vlan_probe_station(subject.uplink.topology, peer)
            vids = [path.vid for path in paths.values() if path.peer.name == peer]
            for vid in vids[:NOTICE_NETWORKS]:
                notices.append(notice(ofports[port], vid, subject.station, peer_station, UNHEARD_TOKEN))
        if notices:
            self._loop.openflow.send_frames(port.bridge, notices)

    def _conclude(self, subject: _Subject, survey: Survey, snapshot: Snapshot) -> UplinkFinding | None:
        """Return the finding, or None if replies may have been lost for lack of this host's own flows."""
        uplink = subject.uplink
        views = snapshot.last_pass.views
        stored = views.get(uplink.topology, subject.stored)
        # The flows that pass replies to the daemon must still be those with which the probes began.
        is_same_layout = uplink.topology in views and stored.topology is subject.stored.topology
        is_ready = is_same_layout and is_compiled(snapshot.last_pass, uplink)
        is_changing = bool(snapshot.last_pass.stale or snapshot.step.total)
        former = subject.finding(snapshot).silent
        if not survey.failed and not former:
            return UplinkFinding()
        detours = networks_with_detour(stored, uplink.name)
        silent = find_own_faults(survey, _accusations(stored, uplink.name), former, detours)
        if not silent <= former and (is_changing or not is_ready):
            return None
        expected = _networks_in_use(stored, {peer for _, peer in survey.failed})
        return UplinkFinding(silent, frozenset(find_missed_uplinks(survey, uplink.name, expected)))

    def _ask_peers(self, paths: Mapping[Path, VlanPath], ofports: Mapping[PortKey, int]) -> dict[Path, bool]:
        replies = probe_paths(self._loop.openflow, ofports, paths.values(), _timeout(len(paths)))
        return {name: replies[path.key] for name, path in paths.items() if path.key in replies}

    def _ask_next_hops(
        self, subject: _Subject, networks: Collection[str], ofports: Mapping[PortKey, int]
    ) -> dict[str, bool]:
        """Return whether any next hop on the LAN replies, for each of the networks that has one."""
        hops = []
        for network in networks:
            hops += [(network, hop) for hop in outside_hop_addresses(subject.stored.topology, network)]
        timeout = _timeout(len(hops))
        ask = partial(probe_addresses, self._loop.openflow, ofports, subject.uplink, timeout=timeout)
        replies = self._next_hops.setdefault(subject.key, NextHopChecks()).check(hops, ask)
        working = {network for (network, _), has_replied in replies.items() if has_replied}
        return {network: network in working for network, _ in replies}


def _timeout(probe_count: int) -> float:
    """Many probes need several rounds for each attempt, so allow time for the additional rounds."""
    return PROBE_TIMEOUT + MIN_ATTEMPTS * ROUND_INTERVAL * (probe_count // MAX_PROBES_PER_ROUND)


def _list_subjects(host: str, snapshot: Snapshot) -> Iterator[_Subject]:
    intent = snapshot.last_pass.views
    ovs = snapshot.last_pass.ovs
    seats = {seat.key: seat for seat in list_seats(intent, host)}
    names = {topology for topology, _, _ in snapshot.last_pass.desired.lan_uplinks.values()}
    for name in sorted(names & intent.keys()):
        stored = intent[name]
        layout = stored_layout(stored, host)
        paths = select_all_paths(stored, layout, host)
        for uplink in layout.uplinks.values():
            if uplink.place != host or ovs is None or uplink.port not in ovs.ofports:
                continue
            if not is_unplugged(uplink, snapshot):
                own_paths = tuple(path for path in paths if path.uplink.name == uplink.name)
                yield _Subject(stored, uplink, seats.get((name, uplink.name)), own_paths)


def _inputs_of(subject: _Subject, snapshot: Snapshot) -> object:
    seat = subject.seat
    heard = None if seat is None else seat.heard(snapshot)
    accusations = _accusations(subject.stored, subject.uplink.name)
    return seat, heard, subject.paths, subject.stored.failed, accusations, snapshot.fact(SILENT_VLANS)


def _accusations(stored: Stored, uplink: str) -> frozenset[str]:
    """Return the networks in which other hosts miss an uplink."""
    return frozenset(report.network for report in stored.missed_uplinks if report.uplink == uplink)


def _has_silent_vlan(uplink: UplinkPlace, snapshot: Snapshot) -> bool:
    keys = snapshot.fact(SILENT_VLANS)
    return any((topology, port) == (uplink.topology, uplink.port) for topology, _, port, *_ in keys)


def _has_signs_of_fault(subject: _Subject, snapshot: Snapshot) -> bool:
    """Check whether there is a reason to probe more paths than the election needs."""
    seat = subject.seat
    return (
        subject.finding(snapshot) != UplinkFinding()
        or bool(_accusations(subject.stored, subject.uplink.name))
        or _has_silent_vlan(subject.uplink, snapshot)
        or (seat is not None and bool(seat.silent_peers(seat.heard(snapshot))))
    )


def _networks_in_use(stored: Stored, uplinks: Collection[str]) -> dict[str, list[str]]:
    """Return the networks that each uplink shares with others on a LAN, and in which it is in use."""
    links = wires(infrastructure(stored.topology), stored.failed)
    networks: dict[str, list[str]] = {uplink: [] for uplink in uplinks}
    for network, lan_of in links.lans.items():
        members = links.members(network)
        for (bridge, lan), uplink in members.items():
            if uplink not in networks or links.is_down(bridge, uplink, network):
                continue
            if list(lan_of.values()).count(lan) > 1:
                networks[uplink].append(network)
    return networks


def _list_seat_paths(seat: Seat) -> dict[Path, VlanPath]:
    paths = {}
    for network in seat.contests:
        for peer in seat.peers(network):
            paths[network, peer.uplink] = VlanPath(network, seat.uplink, seat.places[peer.uplink])
    return paths
