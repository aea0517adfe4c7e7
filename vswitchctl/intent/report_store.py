"""Read and write what hosts report: their status, failed tunnels, joined VMs and migrations."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Mapping

from vswitchctl.errors import Forbidden
from vswitchctl.intent.client import IntentClient
from vswitchctl.intent.member_rows import MembersCommand, write_members
from vswitchctl.intent.migration_rows import MigrationRows, records_as_rows
from vswitchctl.intent.own_rows import Handed, arrivals, handover, moves
from vswitchctl.intent.status_commands import (
    ForgetHostCommand,
    OwnRowsCommand,
    RegisterCommand,
    RemovedCommand,
    ReportCommand,
)
from vswitchctl.intent.tables import APPLIED, ARRIVAL, DEPARTURE, FAILED_TUNNEL, MIGRATION, MOVE
from vswitchctl.model.document.placement import daemons
from vswitchctl.model.state.hosts import Report, StoredHost
from vswitchctl.model.state.members import JoiningNic, Member
from vswitchctl.model.state.migrated_vms import Arrival, Move
from vswitchctl.model.views.common import Status
from vswitchctl.model.views.migrations import Departure, MigrationView


class ReportStore(IntentClient):
    """The part of `IntentDatabase` that holds the reports of the hosts. Thread-safe."""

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
        self._replace_own_rows(FAILED_TUNNEL, rows)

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
        self._replace_own_rows(MOVE, [move._asdict() for move in sorted(handed)])
        self._replace_own_rows(ARRIVAL, [arrival._asdict() for arrival in sorted(coming)])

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
        self._replace_own_rows(MIGRATION, records_as_rows(came))
        self._replace_own_rows(DEPARTURE, [one._asdict() for one in left])

    def _replace_own_rows(self, table: str, rows: Collection[Mapping[str, str | int]]) -> None:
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

    def forget_host(self, name: str) -> None:
        """Delete all reports of a host; one that still runs reports again.

        Raises NotFound, Conflict where a topology has a part there, Unreachable, ApplyError.
        """
        self._connection.execute(ForgetHostCommand(self._replica, name))
