"""The intent database: declared topologies, shared by all daemons through ovsdb-server."""

from __future__ import annotations

import socket
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from pydantic import ValidationError

from vswitchctl.drivers.ovsidl import Identity
from vswitchctl.errors import Forbidden, InvalidTopology, NotFound
from vswitchctl.intent.confirmations import ConfirmCommand, unconfirmed
from vswitchctl.intent.connection import IntentConnection, IntentIdl, Transacted
from vswitchctl.intent.delete_command import DeleteTopologyCommand
from vswitchctl.intent.history import DESTROYED_KEPT, document_of, form_of
from vswitchctl.intent.member_rows import MembersCommand, write_members
from vswitchctl.intent.migration_rows import MigrationRows, records_as_rows
from vswitchctl.intent.own_rows import Handed, arrivals, handover, moves
from vswitchctl.intent.past import UNKNOWN, Past, all_past
from vswitchctl.intent.replica import Replica
from vswitchctl.intent.status_commands import (
    ForgetHostCommand,
    OwnRowsCommand,
    RegisterCommand,
    RemovedCommand,
    ReportCommand,
)
from vswitchctl.intent.tables import APPLIED, ARRIVAL, DEPARTURE, FAILED_TUNNEL, MIGRATION, MOVE
from vswitchctl.intent.token_commands import AddTokenCommand, RemoveTokenCommand
from vswitchctl.intent.write_command import DocumentWrite, EntityWrite, WriteCommand
from vswitchctl.model.document.placement import daemons
from vswitchctl.model.state.hosts import Report, StoredHost
from vswitchctl.model.state.intent import Generation, Intent, Stored, Unconfirmed
from vswitchctl.model.state.members import JoiningNic, Member
from vswitchctl.model.state.migrated_vms import Arrival, Move
from vswitchctl.model.topology import Topology
from vswitchctl.model.views.common import Status
from vswitchctl.model.views.migrations import Departure, MigrationView
from vswitchctl.model.views.tokens import StoredToken, Tokens
from vswitchctl.time_scale import scaled

TIMEOUT_SECONDS = scaled(5.0)
"""Timeout of a call, with all its retries; longer for a topology of thousands of entities."""


class IntentDatabase:
    """Topologies in an OVSDB database, replicated into memory. Thread-safe.

    It connects in the background, and reconnects when ovsdb-server returns. Meanwhile reads are served from
    the replica; writes wait up to `timeout` seconds, then raise Unreachable.
    """

    def __init__(
        self,
        remote: str,
        *,
        on_change: Callable[[], None] | None = None,
        on_arrivals: Callable[[], None] | None = None,
        host: str | None = None,
        address: str = "",
        timeout: float = TIMEOUT_SECONDS,
        on_transaction: Transacted | None = None,
        pki_dir: Path | None = None,
        only_own: bool = False,
    ) -> None:
        """remote: as ovsdb(7), e.g. 'unix:/run/vswitchctl/intent.sock', or several with commas for a cluster.

        on_change: called after any client changed intent (status reports are no change), in the connection's
        thread: it must return at once and must not write here. on_arrivals: likewise, after a change of the
        reports on guests that come, for which no host has to compile anything.
        host: owner of claims and reports.
        address: where other hosts' daemons reach this one.
        on_transaction: called after each, in the caller's thread. pki_dir: our certificate for 'ssl:'
        remotes.
        only_own: replicate the host's topologies alone. Such a replica writes none and has no history.
        """
        self.host = host or socket.gethostname()
        self._address = address
        replica = IntentIdl(remote, Identity(pki_dir), self.host if only_own else "")
        self._connection = IntentConnection(replica, timeout, on_change, on_arrivals)
        if on_transaction is not None:
            self._connection.on_transaction = on_transaction
        self._replica = Replica(replica, self.host)
        self._replica.takeovers.wake_after = self._read_again_after
        self._timer: threading.Timer | None = None
        self._wake_times: list[float] = []

    def _read_again_after(self, seconds: float) -> None:
        """Read the intent again and call `on_change` when a takeover is due. The lock must be held."""
        self._wake_times.append(time.monotonic() + seconds)
        if self._timer is None:
            self._start_timer()

    def _start_timer(self) -> None:
        self._timer = threading.Timer(self._wake_times[0] - time.monotonic(), self._takeover_is_due)
        self._timer.daemon = True
        self._timer.start()

    def _takeover_is_due(self) -> None:
        with self._connection.lock:
            self._connection.idl.unread, self._timer = True, None
            self._wake_times = [due for due in self._wake_times if due > time.monotonic()]
            if self._wake_times and self._connection.is_running:
                self._start_timer()
        self._connection.call(self._connection.on_change)

    @property
    def connected(self) -> bool:
        """Whether the replica is up to date and writing is possible now."""
        return bool(self._connection.is_running and self._connection.idl.in_step)

    def read(self) -> Intent:
        """Every topology, as of one moment; the same object until something changes.

        Raises Unreachable where the database was never read, InvalidTopology where its rows are invalid.
        """
        known = self._replica.known()
        if known is not None and self._connection.is_running:
            return known
        with self._reading():
            return self._replica.intent()

    def write(
        self,
        topology: Topology,
        sources: Mapping[str, str],
        *,
        expected_generation: int | None = None,
        rolled_back_to: int | None = None,
        confirm: int | None = None,
        unconfirmed: bool = False,
        exact: bool = False,
    ) -> Stored:
        """Store a topology in one transaction; former parts that it lacks are deleted.

        The generation rises by one where the topology differs from the stored one. Sources ('networks/red' ->
        'file:line') and the order of names are stored without that. expected_generation: 0 for 'not stored'.
        rolled_back_to: for its history, the generation that the document comes from.
        confirm: seconds until the new generation is to be rolled back, unless `confirm` is called.
        exact: remove nodes that were added one by one, too, where the topology lacks them.
        unconfirmed: for that roll-back: raises NotFound where the stored generation was confirmed.
        Raises Outdated where another generation is stored, Conflict where a device belongs to another
        topology, or the stored generation awaits its confirmation, InvalidTopology
        where a text cannot be stored, Unreachable, ApplyError.
        """
        command = WriteCommand(
            self._replica,
            self.host,
            DocumentWrite(topology, sources, exact),
            expected_generation,
            rolled_back_to=rolled_back_to,
            confirm=confirm,
            unconfirmed=unconfirmed,
        )
        return self._write(command)

    def write_entities(self, request: EntityWrite, *, expected_generation: int | None = None) -> Stored:
        """Store a change set of an existing topology in one transaction, in the same way as `write`.

        Raises NotFound, the errors of `write`, and the errors of the request's functions.
        """
        return self._write(WriteCommand(self._replica, self.host, request, expected_generation))

    def _write(self, command: WriteCommand) -> Stored:
        stored: Stored = self._connection.execute(command)
        self._replica.wrote(command.row, command.revision, whole=command.is_document)
        return stored

    def delete(self, name: str, *, expected_generation: int | None = None, unconfirmed: bool = False) -> None:
        """Delete a topology and everything it holds except its history.

        unconfirmed: as of `write`. Raises NotFound, Outdated where another generation is stored, Unreachable,
        ApplyError.
        """
        with self._reading():
            part = self._replica.part(name)
            count = 0 if part is None else sum(1 for _ in part.walk())
        command = DeleteTopologyCommand(
            self._replica, self.host, name, count, expected_generation, unconfirmed
        )
        self._connection.execute(command)

    def unconfirmed(self) -> tuple[Unconfirmed, ...]:
        """Generations that await their confirmation, on any host. Raises Unreachable."""
        with self._reading():
            return tuple(unconfirmed(self._replica.tables))

    def confirm(self, topology: str) -> Unconfirmed:
        """Keep the stored generation. Raises NotFound where it awaits no confirmation, Unreachable."""
        command = ConfirmCommand(self._replica, topology)
        waiting: Unconfirmed = self._connection.execute(command)
        return waiting

    def history(self, name: str) -> tuple[Generation, ...]:
        """The kept generations of a topology, ascending; also of a destroyed one. Raises NotFound."""
        with self._reading():
            return self._history(name)

    def histories(self) -> Mapping[str, tuple[Generation, ...]]:
        """The kept generations of every topology, as of `history`; also of destroyed ones."""
        with self._reading():
            intent, past = self._replica.intent(), all_past(self._replica.tables)
            found = {name: _generations(intent.get(name), past.get(name)) for name in {**intent, **past}}
        return {name: generations for name, generations in found.items() if generations}

    def _history(self, name: str) -> tuple[Generation, ...]:
        found = _generations(self._replica.intent().get(name), self._replica.past(name))
        if not found:
            raise NotFound(
                f"topology '{name}' has no history",
                (
                    "check the spelling of the topology name. vswitchctl keeps the history of existing "
                    f"topologies and of the last {DESTROYED_KEPT} destroyed topologies"
                ),
            )
        return found

    def document(self, name: str, generation: int) -> tuple[Topology, Mapping[str, str]]:
        """Topology and sources as they were in a generation of the history.

        Raises NotFound where it is not kept, or is a destroy; InvalidTopology where this version rejects the
        old document.
        """
        with self._reading():
            numbers = [one.number for one in self._history(name)]
            stored, past = self._replica.stored(name), self._replica.past(name)
            if stored is not None and stored.generation == generation:
                return stored.topology, stored.sources
            if past is None or generation not in numbers:
                raise NotFound(
                    f"topology '{name}' has no generation {generation}",
                    f"choose a generation from {numbers[0]} to {numbers[-1]}",
                )
            form = past.form(
                form_of(stored.topology, stored.sources) if stored is not None else {}, generation
            )
        if not form:
            raise NotFound(
                (
                    f"generation {generation} of topology '{name}' has no document, because the topology "
                    "was destroyed in that generation"
                ),
                f"use the previous generation, {generation - 1}",
            )
        try:
            return document_of(form)
        except ValidationError as error:
            found = error.errors()[0]
            where = ".".join(map(str, found["loc"]))
            raise InvalidTopology(
                (
                    f"generation {generation} of topology '{name}' is no longer valid, because the key "
                    f"{where} has an error: {found['msg']}",
                )
            ) from error

    def report(self, topology: str, generation: int, status: str, reason: str) -> None:
        """Report the status of a topology on this host; an unchanged one is not written.

        status: a `model.views.Status`. Nothing is written for a topology that is gone.
        Raises Unreachable, ApplyError, Forbidden where our certificate is another host's.
        """
        said = (generation, Status(status).value, reason)
        if self.applied().get(topology) == said:
            return
        columns = dict(zip(("generation", "status", "reason"), said, strict=True))
        command = ReportCommand(self._replica, self.host, topology, columns)
        try:
            self._connection.execute(command)
        except Forbidden as error:
            raise Forbidden(
                f"the certificate of this host was not issued for the host name '{self.host}'",
                "issue a new certificate, or set VSWITCHCTL_HOST to the name in the certificate",
            ) from error

    def report_removed(self, there: Collection[str], failed: Mapping[str, str]) -> None:
        """Report that this host has removed all other topologies. failed: except these -> why.

        Raises Unreachable, ApplyError.
        """
        command = RemovedCommand(self._replica, self.host, there, failed)
        with self._reading():
            done = command.done
        if not done:
            self._connection.execute(command)

    def watch_reports(self, lost: Callable[[], None]) -> None:
        """Set the callback for a deleted report or own row of this host, in the connection's thread.

        It returns at once.
        """
        self._connection.idl.reporting_host = self.host
        self._connection.on_lost_report = lost

    def report_tunnels(self, failed: frozenset[tuple[str, str, str]]) -> None:
        """Report tunnels of this host that carry nothing: (topology, bridge, bridge).

        Those to hosts where no daemon ever ran are left out: while a thousand hosts start one by one, all
        would report all others. Each reports once it has started. Raises Unreachable, ApplyError.
        """
        with self._reading():
            intent, known = self._replica.intent(), {row.name for row in self._replica.hosts()}
            hosts = {name: daemons(intent[name].topology) for name, _, _ in failed if name in intent}
        rows = [
            {"topology": name, "a": a, "b": b}
            for name, a, b in sorted(failed)
            if name in hosts and {hosts[name].get(a), hosts[name].get(b)} <= known
        ]
        self._say(FAILED_TUNNEL, rows)

    def documents(self) -> Mapping[str, Topology]:
        """Topologies with their members, wherever VMs have migrated since. Raises Unreachable."""
        with self._reading():
            return {name: stored.topology for name, stored in self._replica.documents().items()}

    def guests_on_their_way(self) -> tuple[tuple[Move, ...], tuple[Arrival, ...]]:
        """VMs in live migration, as reported by all hosts. Raises Unreachable."""
        with self._reading():
            tables = self._replica.tables
            handed = moves(tables, self._replica.handed)
            return tuple(move for some in handed.values() for move in some), arrivals(tables)

    def report_guests(self, handed: Collection[Move], coming: Collection[Arrival]) -> None:
        """Report VMs that this host handed over, and those that have a port here and run elsewhere.

        The former take effect here at once, and `on_change` is called: so this host redirects their traffic
        while others learn of it. Raises Unreachable, ApplyError.
        """
        with self._reading():
            news = self._replica.hand_over(Handed(self.host, frozenset(handed)))
        if news:
            self._connection.call(self._connection.on_change)
        self._say(MOVE, [move._asdict() for move in sorted(handed)])
        self._say(ARRIVAL, [arrival._asdict() for arrival in sorted(coming)])

    def report_members(
        self,
        nics: Collection[JoiningNic],
        known: Collection[Member] = (),
        lost: Collection[tuple[str, str]] = (),
        running: Collection[str] = (),
    ) -> None:
        """Report the NICs on this host that joined a network by its name, and allocate their missing values.

        `known` contains deleted reports. A NIC that has such a report gets the same values again. `lost`
        contains the (domain, MAC address) of each NIC whose former host has failed. The reports of the former
        host stop counting unless that host disputes the claim. `running` contains the UUIDs of the domains
        that are active on this host.

        Raises Unreachable and ApplyError.
        """
        command = MembersCommand(self._replica, self.host, nics, known, lost, running)
        with self._reading():
            done = command.done
        if not done:
            write_members(command, self._connection.execute)

    def handover(self, move: Move) -> str:
        """Unique identifier of a hand-over; '' where it was taken back. Raises Unreachable."""
        with self._reading():
            return handover(self._replica.tables, move)

    def migrations(self, host: str = "") -> tuple[MigrationView, ...]:
        """Migration records of VMs that went to a host, or to any, the latest last. Raises Unreachable."""
        with self._reading():
            rows = MigrationRows.of(self._replica.tables, host)
        return rows.migrations()

    def wait_migration(
        self, host: str, found: Callable[[MigrationView], bool], timeout: float
    ) -> MigrationView | None:
        """Block until there is such a migration to a host, or for `timeout` seconds."""

        def first() -> MigrationView | None:
            return next(filter(found, MigrationRows.of(self._replica.tables, host).migrations()), None)

        with self._connection.updated:
            return self._connection.updated.wait_for(first, timeout)

    def kept_migrations(self) -> tuple[tuple[MigrationView, ...], tuple[Departure, ...]]:
        """Records that this host keeps of VMs that came and that left. Raises Unreachable."""
        with self._reading():
            rows = MigrationRows.of(self._replica.tables, self.host)
        left = sorted(one for (host, _), one in rows.left.items() if host == self.host)
        return tuple(rows.records()), tuple(left)

    def keep_migrations(self, came: Collection[MigrationView], left: Collection[Departure]) -> None:
        """Replace the migration records of this host. Raises Unreachable, ApplyError."""
        self._say(MIGRATION, records_as_rows(came))
        self._say(DEPARTURE, [one._asdict() for one in left])

    def _say(self, table: str, rows: Collection[Mapping[str, str | int]]) -> None:
        """Replace this host's rows of a table; nothing is written where they are equal."""
        command = OwnRowsCommand(self._replica, self.host, table, rows)
        with self._reading():
            said = command.said
        if not said:
            self._connection.execute(command)

    def applied(self) -> Mapping[str, tuple[int, str, str]]:
        """Topology -> (generation, status, reason) as last reported by this host. Raises Unreachable."""
        with self._reading():
            rows = self._replica.applied(self.host)
            return {name: (row.generation, row.status, row.reason) for name, row in rows.items()}

    def reports(self, topology: str) -> Mapping[str, Report]:
        """Host -> its last report on a topology. Raises Unreachable."""
        with self._reading():
            return self._reports(topology)

    def all_reports(self) -> Mapping[str, Mapping[str, Report]]:
        """Topology -> `reports` of it. Raises Unreachable."""
        found = defaultdict[str, dict[str, Report]](dict)
        with self._reading():
            for row in self._replica.tables[APPLIED].rows.values():
                found[row.topology][row.host] = Report(row.generation, row.status, row.reason)
        return found

    def wait_reports(self, topology: str, seen: Mapping[str, Report], timeout: float) -> None:
        """Block until reports differ from those seen, or for `timeout` seconds."""
        with self._connection.updated:
            self._connection.updated.wait_for(lambda: self._reports(topology) != seen, timeout)

    def _reports(self, topology: str) -> Mapping[str, Report]:
        rows = self._replica.tables[APPLIED].rows.values()
        return {r.host: Report(r.generation, r.status, r.reason) for r in rows if r.topology == topology}

    def register(self) -> None:
        """Register this host and its address; an unchanged row is not written.

        Raises Unreachable, ApplyError.
        """
        command = RegisterCommand(self._replica, self.host, self._address)
        with self._reading():
            done = command.done
        if not done:
            self._connection.execute(command)

    def hosts(self) -> Mapping[str, StoredHost]:
        """Every host ever registered, by name. Raises Unreachable, at once where none was ever read."""
        if not self._connection.idl.has_ever_connected():
            raise self._connection.unreachable()
        applied: dict[str, dict[str, int]] = defaultdict(dict)
        with self._reading():
            for row in self._replica.tables[APPLIED].rows.values():
                applied[row.host][row.topology] = row.generation
            rows = sorted(self._replica.hosts(), key=lambda row: str(row.name))
            return {
                row.name: StoredHost(
                    row.name, row.version, row.address, applied[row.name],
                    self.followed if row.name == self.host else "",
                )
                for row in rows
            }  # fmt: skip

    @property
    def followed(self) -> str:
        """See `IntentIdl.followed`."""
        return str(self._connection.idl.followed)

    def forget_host(self, name: str) -> None:
        """Delete all reports of a host; one that still runs reports again.

        Raises NotFound, Conflict where a topology has a part there, Unreachable, ApplyError.
        """
        self._connection.execute(ForgetHostCommand(self._replica, name))

    def tokens(self) -> Tokens:
        """Every token by its id, as of the last change, at once. Raises Unreachable where none was read."""
        if not self._connection.idl.has_ever_connected():
            raise self._connection.unreachable()
        return self._connection.tokens.tokens

    def watch_tokens(self, changed: Callable[[], None]) -> None:
        """Set the callback for changed tokens, in the connection's thread: it must return at once."""
        self._connection.on_tokens = changed

    def add_token(self, token: StoredToken) -> None:
        """Store a token for `tokens`. Raises Conflict where the name is taken, Unreachable, ApplyError."""
        self._connection.execute(AddTokenCommand(token))

    def remove_token(self, token_id: str) -> None:
        """Delete a token from `tokens`. Raises NotFound, Unreachable, ApplyError."""
        self._connection.execute(RemoveTokenCommand(token_id))

    def wait_until(self, reached: Callable[[Stored | None], bool], topology: str) -> None:
        """Block until the replica's topology satisfies the predicate. Raises Unreachable after a timeout."""
        connection = self._connection
        with self._reading():
            if not connection.updated.wait_for(
                lambda: reached(self._replica.stored(topology)), connection.timeout
            ):
                raise connection.unreachable(" (the requested change is already stored)")

    @property
    def loaded(self) -> bool:
        """Whether there is a replica, however old."""
        return bool(self._connection.idl.has_ever_connected())

    @property
    def cut_off(self) -> bool:
        """Whether no server with the current database is reachable."""
        replica = self._connection.idl
        return not (self.connected or (replica.half and replica.is_connected()))

    def wait_loaded(self, seconds: float) -> None:
        """Block until there is a replica, or for this many seconds."""
        with self._connection.updated:
            self._connection.updated.wait_for(self._connection.idl.has_ever_connected, seconds)

    def close(self) -> None:
        """Disconnect. Calls after this raise Unreachable."""
        self._connection.close()
        if (timer := self._timer) is not None:
            timer.cancel()

    @contextmanager
    def _reading(self) -> Iterator[None]:
        with self._connection.lock:
            self._connection.wait_for_replica()
            yield


def _generations(stored: Stored | None, past: Past | None) -> tuple[Generation, ...]:
    """The kept generations of a topology; () where there are none."""
    if past is not None and past.fits(stored.generation if stored is not None else 0):
        return past.views()
    return () if stored is None else (Generation(stored.generation, None, "apply", UNKNOWN, ""),)
