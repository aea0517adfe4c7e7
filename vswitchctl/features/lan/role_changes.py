"""Log and record with its reason when this host takes or leaves a gateway on a physical LAN."""

import logging
import threading
from collections.abc import Callable
from contextlib import suppress

from vswitchctl.errors import Unreachable
from vswitchctl.features.lan.election import describe_handicap
from vswitchctl.features.lan.seats import Seat, is_unplugged, list_seats
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.gateways import Standing
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.views.events import EventKind, NewEvent
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.passes import Pass, PassChanges, Watcher
from vswitchctl.reconcile.snapshot import Snapshot
from vswitchctl.runtime.logs import about

LOG = logging.getLogger(__name__)


class RoleChanges(Watcher):
    """Records each change of role. It runs in the reconcile loop's thread, so it misses no short change."""

    def __init__(self, loop: LoopHandle, record: Callable[[NewEvent], object]) -> None:
        self._loop = loop
        self._record = record
        self._lock = threading.Lock()
        self._active = set[tuple[Owner, str]]()

    def start(self) -> None:
        self._compare()

    def close(self) -> None:
        """Do nothing, because there is no thread to stop."""

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        self._compare()

    def _compare(self) -> None:
        with self._lock, suppress(Unreachable):
            snapshot = self._loop.snapshot()
            answered = snapshot.last_pass.desired.answered
            active = {
                (entry.owner, entry.bridge) for entry in answered if Section.NETWORKS.has(entry.owner.entity)
            }
            if active == self._active:
                return
            seats = {
                (seat.uplink.port.bridge, network): seat
                for seat in list_seats(self._loop.read_intent(), self._loop.host)
                for network in seat.contests
            }
            taken_or_left = active ^ self._active
            for owner, bridge in sorted(taken_or_left):
                network = Section.NETWORKS.name_of(owner.entity)
                seat = seats.get((bridge, network))
                if (owner, bridge) in active:
                    kind = EventKind.GATEWAY_TAKEN
                    change = "now"
                    reason = _why_taken(seat, network, snapshot)
                else:
                    kind = EventKind.GATEWAY_LEFT
                    change = "no longer"
                    reason = _why_left(seat, network, snapshot)
                message = (
                    f"this host is {change} the active gateway host of network '{network}', because {reason}"
                )
                LOG.info("%s", message, extra=about(owner))
                self._record(
                    NewEvent(
                        kind, message, owner.topology, owner.entity, {"bridge": bridge, "reason": reason}
                    )
                )
            self._active = active


def _why_taken(seat: Seat | None, network: str, snapshot: Snapshot) -> str:
    if seat is None:
        return "no other host can run this gateway"
    contest = seat.contests[network]
    reasons = [
        describe_handicap(contest, peer, seat.state(snapshot), seat.heard(snapshot))
        for peer in contest.earlier
    ]
    return " and ".join(filter(None, reasons)) or "it comes first in the failover order"


def _is_starting(seat: Seat, snapshot: Snapshot) -> bool:
    state = seat.state(snapshot)
    return state.standing is Standing.RETURNING and state.is_pinned and not state.active


def _why_left(seat: Seat | None, network: str, snapshot: Snapshot) -> str:
    if seat is None:
        return "the topology has changed"
    if not seat.is_usable(snapshot, network):
        fault = "has no carrier" if is_unplugged(seat.uplink, snapshot) else "is unusable in this network"
        return f"its uplink {seat.uplink.name} {fault}"
    if _is_starting(seat, snapshot):
        return "its Open vSwitch has stopped or lost its flows"
    if seat.ranking(network, snapshot)[0] == seat.contests[network].own:
        return "the topology has changed"
    contest = seat.contests[network]
    successor = seat.ranking(network, snapshot)[0].host
    handicap = describe_handicap(contest, contest.own, seat.state(snapshot), seat.heard(snapshot))
    if handicap:
        return f"{handicap}, and host {successor} takes over"
    return f"host {successor} is ready and comes earlier in the failover order"
