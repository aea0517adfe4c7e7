"""Record the downtime and the cleanup time of the VMs that migrate away from this host."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from queue import Queue

from vswitchctl.migration.state_machine import Guest, GuestState, expected_moves
from vswitchctl.model.state.migrated_vms import Move
from vswitchctl.model.views.migrations import Departure

MEASURED_SECONDS = 1.0
"""The seconds to wait for libvirt to report the downtime of a VM that has left this host.

libvirt reports the downtime shortly after a live migration, and never for a VM that was shut off.
"""


@dataclass(slots=True)
class _OutgoingMigration:
    """The progress of a migration away from this host, with times from time.monotonic().

    - `last_running` is when the VM was last seen running on this host.
    - `paused_at` is when the VM was paused, or when this host noticed that the VM had left.
    - `move` is the handover that this host writes, and `handover` is the UUID of its row.
    - `handed` is when the VM was handed over to the destination host.
    - `cleared` is when the VM and its ports were gone from this host.
    """

    paused_at: float
    last_running: float
    move: Move | None = None
    handover: str = ""
    handed: float = 0.0
    cleared: float = 0.0
    domain: str = ""


class OutgoingMigrations:
    """Tracks the migrations away from this host.

    This class is not thread-safe, so use it only in the migration coordinator's thread. Other threads may
    only add migration IDs to the queue `aborted`.
    """

    def __init__(
        self, host: str, handover: Callable[[Move], str], paused: Callable[[str, float], int | None]
    ) -> None:
        """Create a tracker for the outgoing migrations of `host`.

        `handover` is a function that looks up the database UUID of a VM's move. `paused` is a function that
        gets a VM's downtime from libvirt.
        """
        self.kept: tuple[Departure, ...] = ()
        self.aborted: Queue[str] = Queue()
        self._host = host
        self._handover = handover
        self._paused = paused
        self._migrations: dict[tuple[str, str], _OutgoingMigration] = {}
        self._last_seen_running: dict[tuple[str, str], float] = {}
        self._awaiting_downtime: list[_OutgoingMigration] = []

    @property
    def waiting(self) -> bool:
        """Return True while this host waits for libvirt to report the downtime of a migrated VM."""
        return bool(self._awaiting_downtime)

    def begin(self, guests: Iterable[Guest]) -> None:
        """Start a record for each VM that is paused for its migration, or that this host must hand over.

        A VM that was paused before its migration is never seen leaving, so only its handover starts the
        record. Call this method before the VMs are handed over to their destination hosts.
        """
        now = time.monotonic()
        for guest in guests:
            if guest.at != self._host:
                continue
            key = (guest.topology, guest.node)
            move = next(iter(expected_moves([guest])), None)
            if guest.state is GuestState.RUNNING:
                self._last_seen_running[key] = now
            if guest.state is GuestState.LEAVING or move is not None:
                last_running = self._last_seen_running.get(key, now)
                migration = self._migrations.setdefault(
                    key, _OutgoingMigration(paused_at=now, last_running=last_running)
                )
                migration.move = move
                migration.handover = ""
            else:
                self._migrations.pop(key, None)

    def update(self, guests: Iterable[Guest], moves: Iterable[Move]) -> bool:
        """Record the finished and aborted outgoing migrations, and return whether a record was added.

        `moves` lists the VMs that this host has reported as moved to another host.
        """
        former_count = len(self.kept)
        now = time.monotonic()
        while not self.aborted.empty():
            # An aborted migration has no times for the handover, the cleanup and the downtime.
            self.kept = *self.kept, Departure(time.time_ns() // 10**6, self.aborted.get(), 0, 0, 0)
        own_moves = set(moves)
        for guest in guests:
            key = guest.topology, guest.node
            migration = self._migrations.get(key)
            if migration is None:
                continue
            if not migration.handover and migration.move is not None and migration.move in own_moves:
                migration.handover = self._handover(migration.move)
                migration.handed = now
            if guest.at != self._host and guest.state is GuestState.ABSENT and not guest.ported:
                del self._migrations[key]
                self._last_seen_running.pop(key, None)
                if migration.handover:
                    migration.cleared = now
                    migration.domain = guest.domain
                    self._awaiting_downtime.append(migration)
        self._awaiting_downtime = [
            migration for migration in self._awaiting_downtime if not self._record_departure(migration, now)
        ]
        return len(self.kept) > former_count

    def _record_departure(self, migration: _OutgoingMigration, now: float) -> bool:
        """Record that a VM has left this host, and return True.

        Return False without recording anything if this host is still waiting for libvirt to report the VM's
        downtime.
        """
        downtime_ms = self._paused(migration.domain, migration.last_running) if migration.domain else 0
        if downtime_ms is None and now < migration.cleared + MEASURED_SECONDS:
            return False
        handover_ms = round((migration.handed - migration.paused_at) * 1000)
        cleanup_ms = round((migration.cleared - migration.handed) * 1000)
        departure = Departure(
            time.time_ns() // 10**6, migration.handover, handover_ms, cleanup_ms, downtime_ms or 0
        )
        self.kept = *self.kept, departure
        return True
