"""Record of guests that migrated away from this host: downtime, and when they were cleaned up."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from queue import Queue

from vswitchctl.migration.state_machine import Guest, GuestState
from vswitchctl.model.state.migrated_vms import Move
from vswitchctl.model.views.migrations import Departure

MEASURED_SECONDS = 1.0
"""libvirt reports the downtime just after a guest has left; of one that was shut off, never."""


@dataclass(slots=True)
class _OutgoingMigration:
    """A departing guest. still, handed, cleared: when paused, handed over and gone, by time.monotonic().

    ran: when it was last seen running here.
    """

    still: float
    ran: float
    handover: str = ""
    handed: float = 0.0
    cleared: float = 0.0
    domain: str = ""


class OutgoingMigrations:
    """For the mover's thread alone, but for `aborted`: ids of migrations that an operator aborted here."""

    def __init__(
        self, host: str, handover: Callable[[Move], str], paused: Callable[[str, float], int | None]
    ) -> None:
        """handover: gives the id of one. paused: see `LibvirtDriver.paused`."""
        self.kept: tuple[Departure, ...] = ()
        self.aborted: Queue[str] = Queue()
        self._host = host
        self._handover = handover
        self._paused = paused
        self._ways: dict[tuple[str, str], _OutgoingMigration] = {}
        self._ran: dict[tuple[str, str], float] = {}
        self._gone: list[_OutgoingMigration] = []

    @property
    def waiting(self) -> bool:
        """Whether libvirt has yet to report the downtime of a departed guest."""
        return bool(self._gone)

    def begin(self, guests: Iterable[Guest]) -> None:
        """Note which guests are paused, before this host hands any over."""
        now = time.monotonic()
        for guest in guests:
            if guest.at == self._host:
                key = guest.topology, guest.node
                if guest.state is GuestState.RUNNING:
                    self._ran[key] = now
                if guest.state is GuestState.LEAVING or self._has_left(guest):
                    self._ways.setdefault(key, _OutgoingMigration(now, self._ran.get(key, now)))
                else:
                    self._ways.pop(key, None)

    def _has_left(self, guest: Guest) -> bool:
        """Whether it has migrated faster than its new host, or this one, could follow."""
        ran = self._ran.get((guest.topology, guest.node))
        return (
            guest.state is GuestState.ABSENT
            and ran is not None
            and self._paused(guest.domain, ran) is not None
        )

    def update(self, guests: Iterable[Guest], moves: Iterable[Move]) -> bool:
        """Record departures, after the handover by `moves`; returns whether `kept` has grown."""
        former_count, now = len(self.kept), time.monotonic()
        while not self.aborted.empty():
            self.kept = *self.kept, Departure(time.time_ns() // 10**6, self.aborted.get(), 0, 0, 0)
        own_moves = {(move.topology, move.node): move for move in moves}
        for guest in guests:
            key = guest.topology, guest.node
            if key not in self._ways:
                continue
            if guest.at == self._host and key in own_moves and own_moves[key] not in guest.moves:
                self._ways[key].handover, self._ways[key].handed = self._handover(own_moves[key]), now
            elif guest.at != self._host and guest.state is GuestState.ABSENT and not guest.ported:
                migration = self._ways.pop(key)
                self._ran.pop(key, None)
                if migration.handover:
                    migration.cleared, migration.domain = now, guest.domain
                    self._gone.append(migration)
        self._gone = [migration for migration in self._gone if not self._tell(migration, now)]
        return len(self.kept) > former_count

    def _tell(self, migration: _OutgoingMigration, now: float) -> bool:
        """Record a departed guest; False while libvirt may yet report its downtime."""
        paused = self._paused(migration.domain, migration.ran) if migration.domain else 0
        if paused is None and now < migration.cleared + MEASURED_SECONDS:
            return False
        still, cleared = (
            round((migration.handed - migration.still) * 1000),
            round((migration.cleared - migration.handed) * 1000),
        )
        departure = Departure(time.time_ns() // 10**6, migration.handover, still, cleared, paused or 0)
        self.kept = *self.kept, departure
        return True
