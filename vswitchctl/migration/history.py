"""Record the migrations to this host in the database, as events and as Prometheus metrics.

The migration coordinator passes in the state of the VMs and the transferred connections. Recording does not
block, because the thread for status reports writes to the database. A migration causes no write between the
handover and the moment when the VM resumes.
"""

from __future__ import annotations

import secrets
import time
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping, Set
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import NamedTuple

from vswitchctl.diagnostics.telemetry.instruments import Instruments
from vswitchctl.diagnostics.telemetry.journal import Journal
from vswitchctl.drivers.conntrack.select import TransferredConnections
from vswitchctl.intent.database import IntentDatabase
from vswitchctl.migration.departed_vms import OutgoingMigrations
from vswitchctl.migration.state_machine import Guest
from vswitchctl.migration.timeline import (
    find_last_handover,
    is_migrating_to,
    migration_events,
    with_outcome,
    with_reached_steps,
    with_step,
)
from vswitchctl.model.flow import PartedTable
from vswitchctl.model.state.conntrack import Connection
from vswitchctl.model.state.migrated_vms import Move
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.topology import Topology, link_name, links_of
from vswitchctl.model.views.migrations import Departure, MigrationView, Outcome, Step
from vswitchctl.pipeline.cookies import beginning

MAX_RECORDS = 50
"""A host keeps at most this many migration records per direction, and deletes the oldest first."""

DEFAULT_LOSS_REASON = "rejected by the switch"
"""The reason that is recorded for a lost connection if no more specific reason is known."""


StoreRecords = Callable[[tuple[MigrationView, ...], tuple[Departure, ...]], None]
"""A function that stores the records of the incoming and the outgoing migrations."""


class Transfer(NamedTuple):
    """The result of copying an interface's conntrack entries from the source host of a migration.

    `guest` is the topology name and node name of the VM. `lost` are the entries that are missing on this
    host, and `why` counts the known reasons. `whole` is true for a full copy, which replaces earlier
    transfers, and false for an incremental copy. `last` is true for the copy after the handover. The transfer
    took `seconds` and ended at the time.monotonic() value `at`.
    """

    guest: tuple[str, str]
    zone: int
    put: TransferredConnections
    lost: Collection[Connection]
    why: Mapping[str, int]
    whole: bool
    last: bool
    at: float
    seconds: float


@dataclass(slots=True)
class _ZoneConnections:
    """The transferred connections of an interface. `left` counts the lost connections by reason."""

    connections: set[tuple[object, ...]] = field(default_factory=set)
    left: Counter[str] = field(default_factory=Counter)


@dataclass(slots=True)
class _IncomingMigration:
    """A migration to this host, tracked until real packets have renewed all copied conntrack entries.

    `began` is a time.monotonic() value. `taken` contains the transferred connections of each conntrack zone.
    `unrenewed` contains the zones whose entries still await renewal. `transfers` are the transfers that
    `record` does not include yet.
    """

    record: MigrationView
    began: float
    taken: dict[int, _ZoneConnections] = field(default_factory=dict)
    unrenewed: set[int] = field(default_factory=set)
    transfers: list[Transfer] = field(default_factory=list)


class MigrationHistory:
    """Keeps the migration records of this host.

    Only the thread of the migration coordinator may use this object, but any thread may call `aborted`.
    """

    def __init__(
        self,
        host: str,
        store: IntentDatabase,
        keep: StoreRecords,
        journal: Journal,
        instruments: Instruments,
        paused: Callable[[str, float], int | None],
    ) -> None:
        """Create the migration history of `host`.

        `keep` queues all records for writing to the database, and must not block. `paused` returns the
        downtime that libvirt measured for a domain.
        """
        self._host = host
        self._store = store
        self._store_records = keep
        self._journal = journal
        self._instruments = instruments
        self._departures = OutgoingMigrations(host, store.handover, paused)
        self._cached_records: dict[str, MigrationView] | None = None
        self._ways: dict[tuple[str, str], _IncomingMigration] = {}
        self._handover_numbers: dict[tuple[str, str], int] | None = None

    def begin(self, guests: Collection[Guest]) -> None:
        """Open or update the migration records before this host acts on the state of the VMs.

        The first call reads the database, and may raise Unreachable.
        """
        self._known()
        self._departures.begin(guests)
        former_numbers, self._handover_numbers = self._handover_numbers, {}
        for guest in guests:
            key, move = (guest.topology, guest.node), find_last_handover(guest)
            migration, number = self._ways.get(key), 0 if move is None else move.number
            self._handover_numbers[key] = number
            # A namespace is handed over without a prior `Arrival` report, so a new handover opens a record.
            is_new_handover = (
                former_numbers is not None and guest.at == self._host and number > former_numbers.get(key, 0)
            )
            if (is_new_handover or is_migrating_to(guest, self._host)) and (
                migration is None or not migration.record.open
            ):
                migration = self._ways[key] = self._open_migration(guest, move)
            if migration is None or not migration.record.open:
                continue
            migration.record = with_reached_steps(migration.record, guest, _elapsed_ms(migration))
            if move is not None and guest.at == self._host and not migration.record.handover:
                migration.record = migration.record.model_copy(
                    update={"handover": self._store.handover(move)}
                )

    def under_way(self) -> Set[tuple[str, str]]:
        """Return (topology, node) for each VM or namespace that is migrating to this host.

        The first call reads the database, and may raise Unreachable.
        """
        self._known()
        return {key for key, migration in self._ways.items() if migration.record.open}

    def announced(self, guests: Mapping[tuple[str, str], int]) -> None:
        """Record that this host has announced the MAC addresses of arrived VMs.

        `guests` maps (topology, node) to the number of learned MAC addresses that were announced for the VM.
        """
        for key, macs in guests.items():
            migration = self._ways.get(key)
            if migration is not None and migration.record.open:
                record = migration.record.model_copy(update={"macs": macs})
                migration.record = with_step(record, Step.ANNOUNCED, _elapsed_ms(migration))

    def took(self, transfer: Transfer) -> None:
        """Add a transfer of conntrack entries to the connection counts of its migration."""
        migration = self._ways.get(transfer.guest)
        if migration is None:
            return
        if transfer.whole:
            migration.taken.pop(transfer.zone, None)
        zone = migration.taken.setdefault(transfer.zone, _ZoneConnections())
        zone.connections.difference_update(gone[:3] for gone in transfer.put.ended)
        zone.connections.update(new[:3] for new in transfer.put.connections)
        zone.connections.difference_update(lost[:3] for lost in transfer.lost)
        zone.left.update(
            {**transfer.why, DEFAULT_LOSS_REASON: len(transfer.lost) - sum(transfer.why.values())}
        )
        zone.left.update(transfer.put.left)
        migration.transfers.append(transfer)

    def update(
        self,
        guests: Iterable[Guest],
        moves: Iterable[Move],
        expected: Collection[tuple[str, str]],
        flows: Callable[[Guest], int],
    ) -> None:
        """Update the migration records with the transferred connections and the outcomes.

        `moves` are the handovers that this host publishes. `expected` contains (topology, node) for the VMs
        whose connection transfer is unfinished. `flows` counts the flows of a VM's ports.
        """
        records, guest_of_key = self._known(), {(guest.topology, guest.node): guest for guest in guests}
        needs_write = self._departures.update(guest_of_key.values(), moves)
        for key, migration in list(self._ways.items()):
            former = records.get(migration.record.id)
            if migration.record.open:
                guest = guest_of_key.get(key)
                migration.record = self._counted(migration)
                if guest is None or key not in expected:
                    migration.record = with_outcome(migration.record, guest)
                if guest is not None and migration.record.outcome is Outcome.FINISHED:
                    migration.record = migration.record.model_copy(update={"flows": flows(guest)})
                migration.unrenewed = {
                    zone for zone, received in migration.taken.items() if received.connections
                }
            if migration.record != former:
                self._publish_record(former, migration.record)
                # Do not write to the database between the handover and the moment when the VM resumes. The
                # write would delay the source host.
                needs_write |= migration.record.at(Step.HANDED_OVER) is None or not migration.record.open
            if not migration.record.open:
                migration.taken = {}
                if not migration.unrenewed:
                    del self._ways[key]
        if needs_write:
            self._write()

    @property
    def waiting(self) -> bool:
        """Return whether libvirt has yet to report the downtime of a VM that has left this host."""
        return self._departures.waiting

    def aborted(self, migration: str) -> None:
        """Note that an operator has aborted an outgoing migration.

        Any thread may call this method. The next call of `update` stores the record.
        """
        self._departures.aborted.put(migration)

    def renewed(self, zones: Collection[int]) -> None:
        """Record that real packets have renewed all copied conntrack entries in the given zones."""
        for key, migration in list(self._ways.items()):
            if migration.record.open or migration.unrenewed.isdisjoint(zones):
                continue
            migration.unrenewed.difference_update(zones)
            if not migration.unrenewed:
                del self._ways[key]
                self._publish_record(
                    migration.record,
                    with_step(migration.record, Step.CONNECTIONS_RENEWED, _elapsed_ms(migration)),
                )
                self._write()

    def _known(self) -> dict[str, MigrationView]:
        """Return the records of the incoming migrations, keyed by ID.

        The first call loads the records from the database, and resumes the records that were open when the
        daemon stopped.
        """
        if self._cached_records is None:
            records, self._departures.kept = self._store.kept_migrations()
            self._cached_records = {record.id: record for record in records}
            for record in self._cached_records.values():
                if record.open:
                    elapsed = (datetime.now(UTC) - record.began).total_seconds()
                    node = record.entity.partition("/")[2]
                    self._ways[record.topology, node] = _IncomingMigration(record, time.monotonic() - elapsed)
        return self._cached_records

    def _open_migration(self, guest: Guest, move: Move | None) -> _IncomingMigration:
        """Open the record of a new incoming migration. `move` is the VM's latest handover, or None."""
        source = move.host if move is not None and guest.at == self._host else guest.at
        record = MigrationView(
            began=datetime.now(UTC), id=secrets.token_hex(4), topology=guest.topology,
            entity=f"nodes/{guest.node}", domain=guest.domain or guest.node, from_host=source,
            to_host=self._host,
        )  # fmt: skip
        return _IncomingMigration(with_step(record, Step.COMING, 0), time.monotonic())

    def _counted(self, migration: _IncomingMigration) -> MigrationView:
        """Return the migration's record, updated with the connection transfers since the previous call."""
        if not migration.transfers:
            return migration.record
        untransferred = sum((zone.left for zone in migration.taken.values()), Counter[str]())
        count = sum(len(zone.connections) for zone in migration.taken.values())
        record = migration.record.model_copy(update={"connections": count, "left": dict(untransferred)})
        for step in (Step.CONNECTIONS_COPIED, Step.DIFFERENCE_TAKEN):
            transfers = [
                transfer
                for transfer in migration.transfers
                if transfer.last == (step is Step.DIFFERENCE_TAKEN)
            ]
            if transfers:
                end, duration = (
                    max(transfer.at for transfer in transfers) - migration.began,
                    sum(transfer.seconds for transfer in transfers),
                )
                record = with_step(record, step, round(end * 1000), round(duration * 1000))
        migration.transfers = []
        return record

    def _publish_record(self, former: MigrationView | None, record: MigrationView) -> None:
        self._known()[record.id] = record
        self._journal.record_all(migration_events(former, record))
        if not record.open and (former is None or former.open):
            self._instruments.migration(record)

    def _write(self) -> None:
        records = self._known()
        for old in [record.id for record in records.values() if not record.open][:-MAX_RECORDS]:
            del records[old]
        self._departures.kept = self._departures.kept[-MAX_RECORDS:]
        self._store_records(tuple(records.values()), self._departures.kept)


def _elapsed_ms(migration: _IncomingMigration) -> int:
    return round((time.monotonic() - migration.began) * 1000)


def count_port_flows(topology: Topology, node: str, tables: Iterable[PartedTable]) -> int:
    """Count the OpenFlow flows that belong to the ports of a node."""
    links = links_of(topology, node)
    entities = (name for end, _, link in links for name in (f"interfaces/{end}", f"links/{link_name(link)}"))
    owners = {beginning(Owner(topology.name, entity)) for entity in entities}
    return sum(table.owned(owners) for table in tables)
