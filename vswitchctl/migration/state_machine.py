"""State machine of live and cold migration: what a host reports of a guest in each state. Pure.

Each step follows from the observed state: however the migration was started, and whichever daemon was down
meanwhile, the result is the same. So there is nothing to resume, and nothing half done to clean up.

    its port is made at the destination, without traffic          destination: an `Arrival`
    it is paused at the source, for the switch-over               source: a `Move`, and all hosts follow
    it runs at the destination, and was never seen to come        destination: an `Arrival` without a port
    it does not run at the source                                 source: a `Move`, and its port is made
    it runs at the destination                                    destination withdraws its `Arrival`
    it runs at the source again: the migration failed             source withdraws its `Move`
    it runs on the host of its file; the one that has it is dead  the file's host withdraws its `Move`
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass
from enum import Enum
from typing import NamedTuple

from vswitchctl.model.state.migrated_vms import Arrival, Move
from vswitchctl.topology.queries.current_hosts import whereabouts


class GuestState(Enum):
    """State of a guest on this host."""

    ABSENT = "absent"
    RUNNING = "running"
    COMING = "the VM is paused and will resume on this host"
    LEAVING = "the VM is paused and will resume on another host"
    UNKNOWN = "libvirt does not say"


@dataclass(frozen=True, slots=True)
class Guest:
    """A VM or namespace of a topology with several hosts, as this host sees it.

    home, base: host and bridge by the file. ported: all of its NICs that this host would have are ports here.
    moves, arrivals: reports of all hosts on it. domain: as its topology names it.
    lost: the host that has it does not answer any more.
    """

    topology: str
    node: str
    home: str
    base: str
    state: GuestState
    ported: bool
    moves: tuple[Move, ...] = ()
    arrivals: tuple[Arrival, ...] = ()
    domain: str = ""
    lost: bool = False

    @property
    def at(self) -> str:
        """The host that has it."""
        return whereabouts(self.moves, self.home, self.base)


class DesiredReports(NamedTuple):
    """All migration reports of a host."""

    moves: frozenset[Move]
    arrivals: frozenset[Arrival]


def desired_reports(host: str, guests: Iterable[Guest]) -> DesiredReports:
    """The reports that a host should publish."""
    moves, arrivals = set[Move](), set[Arrival]()
    for guest in guests:
        move = _move(host, guest)
        if move is not None:
            moves.add(move)
        if _arrives(host, guest):
            arrivals.add(
                Arrival(host, guest.topology, guest.node, guest.ported, guest.state is GuestState.RUNNING)
            )
    return DesiredReports(frozenset(moves), frozenset(arrivals))


def _move(host: str, guest: Guest) -> Move | None:
    own_move = next((move for move in guest.moves if move.host == host and move.base == guest.base), None)
    if guest.state is GuestState.UNKNOWN:
        return own_move
    if guest.at == host:
        waiting = _waiting(host, guest)
        if guest.state in (GuestState.LEAVING, GuestState.ABSENT) and len(waiting) == 1:
            number = 1 + max((move.number for move in guest.moves), default=0)
            return Move(host, guest.topology, guest.node, number, waiting[0], guest.base)
        # An older one has no effect any more, but its removal would wake every host during the pause.
        return None if host == guest.home and guest.state is not GuestState.COMING else own_move
    if own_move is None or _idle(own_move, guest.moves, guest.home):
        return None
    # All moves of a guest follow from the first, which is that of its file's host.
    returns = _sent(host, guest) or (guest.lost and host == guest.home)
    return None if returns and guest.state is GuestState.RUNNING else own_move


def _sent(host: str, guest: Guest) -> bool:
    """Whether its last handover was from this host: if it runs here, that migration has failed."""
    last = max((move.number for move in guest.moves), default=0)
    return any(move.host == host and move.to == guest.at and move.number == last for move in guest.moves)


def _waiting(host: str, guest: Guest) -> list[str]:
    """Hosts that may take it over. One without a port there may be a copy, as long as this one exists.

    The reports of a dead host stay. So a guest that is shut off is handed over only to a host where it runs,
    and one that two hosts wait for, once it runs at one of them.
    """
    is_absent = guest.state is GuestState.ABSENT
    others = [
        arrival for arrival in guest.arrivals if arrival.host != host and (arrival.running or not is_absent)
    ]
    ported = [arrival for arrival in others if arrival.ported]
    candidates = ported if ported or not is_absent else others
    return [arrival.host for arrival in candidates if arrival.running or len(candidates) == 1]


def _idle(own_move: Move, moves: Collection[Move], home: str) -> bool:
    """Whether a move has no effect: without one from the host of its file, the guest is there."""
    return own_move.host != home and not any(move.host == home for move in moves)


def _arrives(host: str, guest: Guest) -> bool:
    if guest.at == host:
        return False
    if guest.state is GuestState.UNKNOWN:
        return any(arrival.host == host for arrival in guest.arrivals)
    return (guest.state is GuestState.COMING and guest.ported) or (
        guest.state is GuestState.RUNNING and not _sent(host, guest)
    )
