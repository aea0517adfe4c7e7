"""Tell which gateways still depend on this host. A host in maintenance hands them over by itself."""

import time
from collections.abc import Mapping
from typing import Final, NamedTuple

from vswitchctl.features.lan.election import describe_handicap
from vswitchctl.features.lan.seats import Seat, SeatKey, list_seats, seats_by_network
from vswitchctl.model.state.gateways import Standing
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.snapshot import Fact, Snapshot

UNCOPIED_NETWORKS: Final = Fact(
    "the topologies and outside networks whose NAT connections only this host may have",
    frozenset[tuple[str, str]](),
)

MISSING_COPIES: Final = Fact[Mapping[tuple[str, str], bool]](
    "the topologies and outside networks whose NAT connections this standby host has not copied", {}
)
"""The value is true if the attempts have failed for longer than a restart of a daemon would explain."""

CUT_OFF_SUCCESSORS: Final = Fact[Mapping[SeatKey, str]](
    "the hosts that would take over NAT for a maintenance, but cannot copy its connections", {}
)
"""An uplink begins its handover only when it is listed with an empty name."""


class RemainingGateway(NamedTuple):
    """A gateway that still needs this host. `is_moving` is false if no other host can take it."""

    topology: str
    network: str
    is_moving: bool
    reason: str

    def __str__(self) -> str:
        return f"the gateway of network {self.topology}/{self.network} is still on this host: {self.reason}"


def remaining_gateways(loop: LoopHandle) -> list[RemainingGateway]:
    """Return the gateways on shared LANs that would be interrupted if this host stopped now.

    Raises Unreachable if the topologies cannot be read.
    """
    snapshot = loop.snapshot()
    seats = seats_by_network(loop.read_intent(), loop.host)
    active = set(snapshot.last_pass.desired.active_gateways())
    if snapshot.last_pass.ovs is None or snapshot.last_pass.stale:
        return [
            RemainingGateway(topology, network, is_moving=True, reason="the state of its switch is unknown")
            for topology, network in sorted(seats)
        ]
    remaining = []
    for topology, network in sorted(active):
        is_moving, reason = _outlook(seats.get((topology, network)), network, snapshot)
        remaining.append(RemainingGateway(topology, network, is_moving, reason))
    for topology, network in sorted(snapshot.fact(UNCOPIED_NETWORKS) - active):
        remaining.append(
            RemainingGateway(topology, network, is_moving=True, reason="its NAT connections are being copied")
        )
    return remaining


def _outlook(seat: Seat | None, network: str, snapshot: Snapshot) -> tuple[bool, str]:
    """Return whether an active gateway is going to move, and a text that says where to or why not."""
    if seat is None or not seat.peers(network):
        return False, "no other host can run it"
    state = seat.state(snapshot)
    if state.standing is not Standing.MAINTENANCE:
        if host := snapshot.fact(CUT_OFF_SUCCESSORS).get(seat.key):
            return False, f"host {host} cannot copy the NAT connections until its management network works"
        return True, "the handover has not begun"
    contest = seat.contests[network]
    best = seat.ranking(network, snapshot)[0]
    if best != contest.own:
        return True, f"host {best.host} is taking it over"
    reasons = [describe_handicap(contest, peer, state, seat.heard(snapshot)) for peer in seat.peers(network)]
    return False, ", and ".join(filter(None, reasons))


def wait_for_handover(loop: LoopHandle, timeout: float) -> list[RemainingGateway]:
    """Wait until no gateway is moving away from this host, and return the gateways that remain."""
    deadline = time.monotonic() + timeout
    while True:
        seen = loop.snapshot()
        remaining = remaining_gateways(loop)
        seconds = deadline - time.monotonic()
        if seconds <= 0 or loop.stopping or not any(gateway.is_moving for gateway in remaining):
            return remaining
        loop.wait(seen, seconds)


def is_back_in_service(loop: LoopHandle) -> bool:
    """Return whether this host has ended its probation after a return. Raises Unreachable.

    A host that lacks a network counts as back in service, because waiting would not bring it back.
    """
    snapshot = loop.snapshot()
    seats = list_seats(loop.read_intent(), loop.host)
    in_service = (Standing.READY, Standing.CUT_OFF)
    states = (seat.state(snapshot) for seat in seats if seat.contests)
    return all(state.standing in in_service or state.is_outdone for state in states)
