"""Migration history: records of migrations to this host, in the database, as events, and for Prometheus.

The mover reports each evaluation and the transferred connections. Nothing here blocks: the reporter's thread
writes, and not between a guest's handover and its start.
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
from vswitchctl.migration.timeline import approached, comes, done, followed, handing, migration_events
from vswitchctl.model.flow import PartedTable
from vswitchctl.model.state.conntrack import Connection
from vswitchctl.model.state.migrated_vms import Move
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.topology import Topology, link_name, links_of
from vswitchctl.model.views.migrations import Departure, MigrationView, Outcome, Step
from vswitchctl.pipeline.cookies import beginning

MAX_RECORDS = 50
"""Maximum migrations to a host, and from it; the oldest go first."""

REFUSED = "rejected by the switch"
"""Reason for a lost connection that has no other."""


Keep = Callable[[tuple[MigrationView, ...], tuple[Departure, ...]], None]
"""Writes records of guests that came, and that left."""


class Transfer(NamedTuple):
    """Conntrack entries transferred with a guest's interface: all of them, or the difference.

    guest: topology and node. lost: entries that are missing here, and `why` for some. whole: replaces earlier
    transfers. last: made after the handover. at: its end, by time.monotonic(), after so many seconds.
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
    """Connections of an interface; left: number left behind, by reason."""

    connections: set[tuple[object, ...]] = field(default_factory=set)
    left: Counter[str] = field(default_factory=Counter)


@dataclass(slots=True)
class _IncomingMigration:
    """An incoming migration, until all of its connections are renewed.

    began: by time.monotonic(). taken: by conntrack zone. unrenewed: zones with connections still to renew.
    transfers: since the last look.
    """

    record: MigrationView
    began: float
    taken: dict[int, _ZoneConnections] = field(default_factory=dict)
    unrenewed: set[int] = field(default_factory=set)
    transfers: list[Transfer] = field(default_factory=list)


class MigrationHistory:
    """For the mover's thread alone."""

    def __init__(
        self,
        host: str,
        store: IntentDatabase,
        keep: Keep,
        journal: Journal,
        instruments: Instruments,
        paused: Callable[[str, float], int | None],
    ) -> None:
        """keep: has all records written to the database, and returns at once.

        paused: see `OutgoingMigrations`.
        """
        self._host = host
        self._store = store
        self._keep = keep
        self._journal = journal
        self._instruments = instruments
        self._departures = OutgoingMigrations(host, store.handover, paused)
        self._kept: dict[str, MigrationView] | None = None
        self._ways: dict[tuple[str, str], _IncomingMigration] = {}
        self._numbers: dict[tuple[str, str], int] | None = None

    def begin(self, guests: Collection[Guest]) -> None:
        """Open and update records, before this host acts. Raises Unreachable, the first time."""
        self._known()
        self._departures.begin(guests)
        former_numbers, self._numbers = self._numbers, {}
        for guest in guests:
            key, move = (guest.topology, guest.node), handing(guest)
            migration, number = self._ways.get(key), 0 if move is None else move.number
            self._numbers[key] = number
            # A namespace is here as soon as it is handed over: no `Arrival` comes first.
            at_once = (
                former_numbers is not None and guest.at == self._host and number > former_numbers.get(key, 0)
            )
            if (at_once or comes(guest, self._host)) and (migration is None or not migration.record.open):
                migration = self._ways[key] = self._begun(guest, move)
            if migration is None or not migration.record.open:
                continue
            migration.record = approached(migration.record, guest, _ms(migration))
            if move is not None and guest.at == self._host and not migration.record.handover:
                migration.record = migration.record.model_copy(
                    update={"handover": self._store.handover(move)}
                )

    def under_way(self) -> Set[tuple[str, str]]:
        """Topology and node of guests on their way here. Raises Unreachable, the first time."""
        self._known()
        return {key for key, migration in self._ways.items() if migration.record.open}

    def announced(self, guests: Mapping[tuple[str, str], int]) -> None:
        """guests: topology and node -> number of announced MACs that were learned behind them."""
        for key, macs in guests.items():
            migration = self._ways.get(key)
            if migration is not None and migration.record.open:
                record = migration.record.model_copy(update={"macs": macs})
                migration.record = done(record, Step.ANNOUNCED, _ms(migration))

    def took(self, transfer: Transfer) -> None:
        """Count transferred connections."""
        migration = self._ways.get(transfer.guest)
        if migration is None:
            return
        if transfer.whole:
            migration.taken.pop(transfer.zone, None)
        zone = migration.taken.setdefault(transfer.zone, _ZoneConnections())
        zone.connections.difference_update(gone[:3] for gone in transfer.put.ended)
        zone.connections.update(new[:3] for new in transfer.put.connections)
        zone.connections.difference_update(lost[:3] for lost in transfer.lost)
        zone.left.update({**transfer.why, REFUSED: len(transfer.lost) - sum(transfer.why.values())})
        zone.left.update(transfer.put.left)
        migration.transfers.append(transfer)

    def update(
        self,
        guests: Iterable[Guest],
        moves: Iterable[Move],
        expected: Collection[tuple[str, str]],
        flows: Callable[[Guest], int],
    ) -> None:
        """Update records, after connections were transferred.

        moves: what this host reports of guests. expected: topology and node of guests with connections still
        to come. flows: the number of flows for a guest's ports.
        """
        records, guest_of_key = self._known(), {(guest.topology, guest.node): guest for guest in guests}
        written = self._departures.update(guest_of_key.values(), moves)
        for key, migration in list(self._ways.items()):
            former = records.get(migration.record.id)
            if migration.record.open:
                guest = guest_of_key.get(key)
                migration.record = self._counted(migration)
                if guest is None or key not in expected:
                    migration.record = followed(migration.record, guest)
                if guest is not None and migration.record.outcome is Outcome.FINISHED:
                    migration.record = migration.record.model_copy(update={"flows": flows(guest)})
                migration.unrenewed = {
                    zone for zone, received in migration.taken.items() if received.connections
                }
            if migration.record != former:
                self._say(former, migration.record)
                # No writes between handover and start: they would delay the host that hands it over.
                written |= migration.record.at(Step.HANDED_OVER) is None or not migration.record.open
            if not migration.record.open:
                migration.taken = {}
                if not migration.unrenewed:
                    del self._ways[key]
        if written:
            self._write()

    @property
    def waiting(self) -> bool:
        """See `OutgoingMigrations`."""
        return self._departures.waiting

    def aborted(self, migration: str) -> None:
        """An operator aborted this one, from here to another host. By any thread; kept with the next look."""
        self._departures.aborted.put(migration)

    def renewed(self, zones: Collection[int]) -> None:
        """Every connection of these zones has been renewed by its own packets."""
        for key, migration in list(self._ways.items()):
            if migration.record.open or migration.unrenewed.isdisjoint(zones):
                continue
            migration.unrenewed.difference_update(zones)
            if not migration.unrenewed:
                del self._ways[key]
                self._say(migration.record, done(migration.record, Step.CONNECTIONS_RENEWED, _ms(migration)))
                self._write()

    def _known(self) -> dict[str, MigrationView]:
        """Records of incoming migrations, by id. Those under way when a daemon ended are resumed."""
        if self._kept is None:
            records, self._departures.kept = self._store.kept_migrations()
            self._kept = {record.id: record for record in records}
            for record in self._kept.values():
                if record.open:
                    passed = (datetime.now(UTC) - record.began).total_seconds()
                    node = record.entity.partition("/")[2]
                    self._ways[record.topology, node] = _IncomingMigration(record, time.monotonic() - passed)
        return self._kept

    def _begun(self, guest: Guest, move: Move | None) -> _IncomingMigration:
        """move: the handover to the host that has the guest."""
        source = move.host if move is not None and guest.at == self._host else guest.at
        record = MigrationView(
            began=datetime.now(UTC), id=secrets.token_hex(4), topology=guest.topology,
            entity=f"nodes/{guest.node}", domain=guest.domain or guest.node, from_host=source,
            to_host=self._host,
        )  # fmt: skip
        return _IncomingMigration(done(record, Step.COMING, 0), time.monotonic())

    def _counted(self, migration: _IncomingMigration) -> MigrationView:
        """The record with the connections transferred since the last look."""
        if not migration.transfers:
            return migration.record
        untransferred = sum((zone.left for zone in migration.taken.values()), Counter[str]())
        count = sum(len(zone.connections) for zone in migration.taken.values())
        record = migration.record.model_copy(update={"connections": count, "left": dict(untransferred)})
        for step in (Step.CONNECTIONS_COPIED, Step.DIFFERENCE_TAKEN):
            some = [
                transfer
                for transfer in migration.transfers
                if transfer.last == (step is Step.DIFFERENCE_TAKEN)
            ]
            if some:
                end, took = (
                    max(transfer.at for transfer in some) - migration.began,
                    sum(transfer.seconds for transfer in some),
                )
                record = done(record, step, round(end * 1000), round(took * 1000))
        migration.transfers = []
        return record

    def _say(self, former: MigrationView | None, record: MigrationView) -> None:
        self._known()[record.id] = record
        self._journal.record_all(migration_events(former, record))
        if not record.open and (former is None or former.open):
            self._instruments.migration(record)

    def _write(self) -> None:
        records = self._known()
        for old in [record.id for record in records.values() if not record.open][:-MAX_RECORDS]:
            del records[old]
        self._departures.kept = self._departures.kept[-MAX_RECORDS:]
        self._keep(tuple(records.values()), self._departures.kept)


def _ms(migration: _IncomingMigration) -> int:
    return round((time.monotonic() - migration.began) * 1000)


def port_flows(topology: Topology, node: str, tables: Iterable[PartedTable]) -> int:
    """Number of flows for the ports of a node."""
    links = links_of(topology, node)
    entities = (name for end, _, link in links for name in (f"interfaces/{end}", f"links/{link_name(link)}"))
    owners = {beginning(Owner(topology.name, entity)) for entity in entities}
    return sum(table.owned(owners) for table in tables)
