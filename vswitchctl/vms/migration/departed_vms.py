"""Record the downtime and the cleanup time of the VMs that migrate away from this host."""

import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from queue import Queue

from vswitchctl.model.state.migrated_vms import Move
from vswitchctl.model.views.migrations import Departure
from vswitchctl.vms.migration.state_machine import Guest, GuestState, expected_moves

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
    - `handed_over_at` is when the VM was handed over to the destination host.
    - `cleared_at` is when the VM and its ports were gone from this host.
    """

    paused_at: float
    last_running: float
    move: Move | None = None
    handover: str = ""
    handed_over_at: float = 0.0
    cleared_at: float = 0.0
    domain: str = ""


class OutgoingMigrations:
    """Tracks the migrations away from this host.

    This class is not thread-safe, so use it only in the migration coordinator's thread. Other threads may
    only add migration IDs to the queue `aborted`. `kept` holds the records of the ended migrations.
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
        self._find_handover_id = handover
        self._read_downtime_ms = paused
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
        self._record_aborts()
        own_moves = set(moves)
        for guest in guests:
            self._track_progress(guest, own_moves, now)
        still_waiting = []
        for migration in self._awaiting_downtime:
            is_recorded = self._record_departure(migration, now)
            if not is_recorded:
                still_waiting.append(migration)
        self._awaiting_downtime = still_waiting
        return len(self.kept) > former_count

    def _record_aborts(self) -> None:
        while not self.aborted.empty():
            # An aborted migration has no times for the handover, the cleanup and the downtime.
            departure = Departure(
                time=_unix_time_ms(), handover=self.aborted.get(), still=0, cleared=0, paused=0
            )
            self.kept = (*self.kept, departure)

    def _track_progress(self, guest: Guest, own_moves: set[Move], now: float) -> None:
        """Note the time if a migrating VM has just been handed over, or has just vanished from this host."""
        key = guest.topology, guest.node
        migration = self._migrations.get(key)
        if migration is None:
            return
        if not migration.handover and migration.move is not None and migration.move in own_moves:
            migration.handover = self._find_handover_id(migration.move)
            migration.handed_over_at = now
        is_gone = guest.at != self._host and guest.state is GuestState.ABSENT and not guest.ported
        if not is_gone:
            return
        del self._migrations[key]
        self._last_seen_running.pop(key, None)
        if migration.handover:
            migration.cleared_at = now
            migration.domain = guest.domain
            self._awaiting_downtime.append(migration)

    def _record_departure(self, migration: _OutgoingMigration, now: float) -> bool:
        """Record that a VM has left this host, and return True.

        Return False without recording anything if this host is still waiting for libvirt to report the VM's
        downtime.
        """
        # A namespace has no libvirt domain, and therefore no measured downtime.
        downtime_ms = (
            self._read_downtime_ms(migration.domain, migration.last_running) if migration.domain else 0
        )
        if downtime_ms is None and now < migration.cleared_at + MEASURED_SECONDS:
            return False
        handover_ms = round((migration.handed_over_at - migration.paused_at) * 1000)
        cleanup_ms = round((migration.cleared_at - migration.handed_over_at) * 1000)
        departure = Departure(
            time=_unix_time_ms(),
            handover=migration.handover,
            still=handover_ms,
            cleared=cleanup_ms,
            paused=downtime_ms or 0,
        )
        self.kept = (*self.kept, departure)
        return True


def _unix_time_ms() -> int:
    return time.time_ns() // 10**6
