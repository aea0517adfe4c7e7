"""Find the standby gateway hosts that cannot take over because their daemon is stopped.

Open vSwitch keeps sending heartbeats without the daemon, so these hosts look alive and would block a
failover. This module therefore contacts their daemons directly.
"""

from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import replace
from functools import cache
from typing import Final

from vswitchctl.features.lan.election import Candidate, Contest, penalty, rank_candidates
from vswitchctl.features.lan.seats import SEAT_INPUTS, SeatKey, list_seats
from vswitchctl.model.state.gateways import UplinkElection
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.snapshot import Fact
from vswitchctl.reconcile.workers import PassWorker
from vswitchctl.runtime.time_scale import scaled

RECHECK_INTERVAL: Final = scaled(3.0)
"""The seconds between two attempts to contact the stopped daemon of a standby host."""

STOPPED_STANDBYS: Final = Fact[Mapping[SeatKey, frozenset[tuple[str, str]]]](
    "the networks and uplinks of standby hosts whose daemon is stopped", {}
)


class StoppedStandbys(PassWorker):
    """A thread-safe worker that checks the standby hosts whenever one of them is due to take over."""

    reads = (*SEAT_INPUTS, STOPPED_STANDBYS)

    def __init__(self, loop: LoopHandle, answers: Callable[[str], bool]) -> None:
        """`answers` is false if another host's daemon is known not to work. It may block for seconds."""
        super().__init__("checks of standby hosts", self._check_standbys, loop)
        self._answers = answers
        self._active: dict[tuple[SeatKey, str], Candidate] = {}
        """The host that has taken each gateway. It keeps the gateway if its daemon stops later."""

    def _check_standbys(self) -> float | None:
        """Publish the stopped hosts. Return the seconds until the next check, or None if there are none."""
        snapshot = self._read_inputs()
        ovs = snapshot.last_pass.ovs
        published = snapshot.fact(STOPPED_STANDBYS)
        if ovs is None or not (ovs.heard or published):
            return None
        answers = cache(self._answers)
        stopped: dict[SeatKey, frozenset[tuple[str, str]]] = {}
        active = {}
        for seat in list_seats(snapshot.last_pass.views, self._loop.host):
            state = replace(seat.state(snapshot), stopped=frozenset())
            heard = seat.heard(snapshot)
            pairs = set()
            for network, contest in seat.contests.items():
                # Skip the check on a standby host that has stepped back. The silent daemon may belong to the
                # active host, and this host must not displace it.
                if penalty(contest, contest.own, state, heard) and not seat.is_active(network, snapshot):
                    continue
                last_active = self._active.get((seat.key, network))
                stopped_peers = list(find_stopped_standbys(contest, state, heard, answers, last_active))
                pairs |= {(network, peer.uplink) for peer in stopped_peers}
                # The stopped peers are at the top of the ranking, so the next candidate is the active one.
                active[seat.key, network] = rank_candidates(contest, state, heard)[len(stopped_peers)]
            if pairs:
                stopped[seat.key] = frozenset(pairs)
        self._active = active
        self._loop.submit(STOPPED_STANDBYS, stopped)
        return RECHECK_INTERVAL if stopped else None


def find_stopped_standbys(
    contest: Contest,
    state: UplinkElection,
    heard: Collection[int],
    answers: Callable[[str], bool],
    active: Candidate | None = None,
) -> Iterator[Candidate]:
    """Yield the standby hosts that rank above this host but have no running daemon.

    A gateway works without a daemon. The check therefore ends at the host that is known to be `active`, and
    at the first host of the order, which is active whenever it is ready.
    """
    for candidate in rank_candidates(contest, state, heard):
        is_first = candidate == contest.order[0] and penalty(contest, candidate, state, heard) == 0
        if candidate.host == contest.own.host or candidate == active or is_first or answers(candidate.host):
            return
        yield candidate
