"""Read and write what hosts report: their status, failed tunnels, VM NICs and migrations."""

from collections import defaultdict
from collections.abc import Callable, Collection, Mapping, Set
from uuid import UUID

from vswitchctl.drivers.ovsidl import read_columns
from vswitchctl.errors import Forbidden
from vswitchctl.intent.client import IntentClient
from vswitchctl.intent.joined_nics.notes import NO_NOTES, read_notes
from vswitchctl.intent.joined_nics.rows import JoinedNicsCommand, write_joined_nics
from vswitchctl.intent.joined_nics.seals import SealCommand, select_open_handovers
from vswitchctl.intent.reports.migration_rows import MigrationRows, records_as_rows
from vswitchctl.intent.reports.own_rows import (
    LinkReport,
    LocalHandovers,
    handover,
    moves,
    read_arrivals,
    read_foreign_tunnel_reports,
)
from vswitchctl.intent.reports.receipts import MAX_REASON_LENGTH, Receipt
from vswitchctl.intent.reports.recovery_commands import (
    DeleteReservationsCommand,
    PruneRecoveriesCommand,
    ReassignVmCommand,
    ReleaseNicsCommand,
)
from vswitchctl.intent.reports.status_commands import (
    ForgetHostCommand,
    OwnRowsCommand,
    ReceiptsCommand,
    RegisterCommand,
    ReportCommand,
    ReportRemovalCommand,
    RowTest,
)
from vswitchctl.intent.topologies.held_links import FailureReportsCommand
from vswitchctl.intent.topologies.tables import APPLIED, ARRIVAL, DEPARTURE, FAILED_TUNNEL, MIGRATION, MOVE
from vswitchctl.intent.topologies.write_log import write_once
from vswitchctl.model.document.placement import HOME, daemons
from vswitchctl.model.identifiers import split_link_number
from vswitchctl.model.state.adopted_networks import NO_ADOPTIONS, Adoptions
from vswitchctl.model.state.hosts import Report, StoredHost, TunnelReport
from vswitchctl.model.state.joined_nics import JoinedNic, JoiningNic
from vswitchctl.model.state.migrated_vms import Arrival, Move
from vswitchctl.model.state.neighbours import LearnedNeighbour
from vswitchctl.model.views.common import Status
from vswitchctl.model.views.migrations import Departure, MigrationView


class ReportStore(IntentClient):
    """The thread-safe base class of `IntentDatabase` that reads and writes the reports of the hosts."""

    _shown_receipts: Mapping[str, Mapping[str, Receipt]] = frozendict()
    """The receipts that `reports` includes, by topology and host. A change replaces the whole mapping."""

    @property
    def is_filtered(self) -> bool:
        """Return whether this host reaches the database through a filter, and may write only its reports."""
        return self._connection.remote.startswith("ssl:")

    def report(self, topology: str, generation: int, status: str, reason: str) -> None:
        """Report the status of a topology on this host.

        `status` is a value of the enum `Status`. Nothing is written if the status is unchanged or the
        topology no longer exists. Raises Forbidden if this host's certificate was issued for another host.
        Also raises Unreachable and ApplyError.
        """
        values = (generation, Status(status).value, reason[:MAX_REASON_LENGTH])
        if self.applied().get(topology) == values:
            return
        columns = dict(zip(("generation", "status", "reason"), values, strict=True))
        command = ReportCommand(self._replica, self.host, topology, columns)
        try:
            self._connection.execute(command)
        except Forbidden as error:
            raise Forbidden(
                f"the certificate of this host was not issued for the host name '{self.host}'",
                "issue a new certificate, or set VSWITCHCTL_HOST to the name in the certificate",
            ) from error

    def report_row(self, topology: str) -> tuple[UUID | None, int]:
        """Return the row and the generation of this host's report, or (None, 0). Raises Unreachable."""
        with self._reading(or_restored=True):
            row = self._replica.applied(self.host).get(topology)
            return (None, 0) if row is None else (row.uuid, row.generation)

    def show_receipts(self, topology: str, receipts: Mapping[str, Receipt]) -> None:
        """Let `reports` include these receipts of a topology, by host, until `store_receipts` ends."""
        with self._connection.updated:
            if receipts != self._shown_receipts.get(topology, {}):
                shown = {**self._shown_receipts, topology: receipts}
                self._shown_receipts = {name: of_hosts for name, of_hosts in shown.items() if of_hosts}
                self._connection.updated.notify_all()

    def store_receipts(self, topology: str, receipts: Mapping[str, Receipt]) -> None:
        """Store the receipts of several hosts in one commit. Only a cluster member may do this.

        Raises Unreachable and ApplyError.
        """
        try:
            self._connection.execute(ReceiptsCommand(self._replica, topology, receipts))
        finally:
            self.show_receipts(topology, {})

    def report_removed(self, there: Collection[str], failed: Mapping[str, str]) -> None:
        """Record in the database which topologies this host has removed.

        The argument `there` names the topologies that still exist on this host. `failed` maps topology names
        to removal errors. Raises Unreachable or ApplyError.
        """
        command = ReportRemovalCommand(self._replica, self.host, there, failed)
        with self._reading():
            done = command.done
        if not done:
            self._connection.execute(command)

    def watch_reports(self, lost: Callable[[], None]) -> None:
        """Set the function to call when this host's registration or one of its status reports is deleted.

        The function runs in the connection's thread and must return immediately.
        """
        self._connection.idl.reporting_host = self.host
        self._connection.on_lost_report = lost

    def report_tunnels(self, failed: LinkReport) -> None:
        """Report this host's failed links, each given as (topology, bridge, bridge).

        A tunnel is skipped if its remote host has never run a daemon. This avoids a flood of reports while a
        large cluster starts host by host. The remote host reports its own failed tunnels once it has started.
        Raises Unreachable and ApplyError.
        """
        with self._reading():
            intent = self._replica.intent()
            # A topology without hosts has all its bridges on `HOME`, which is this host.
            registered = {HOME, *(row.name for row in self._replica.hosts())}
            hosts = {name: daemons(intent[name].topology) for name, _, _ in failed if name in intent}
        rows = []
        for name, bridge, other_bridge in sorted(failed):
            if name not in hosts:
                continue
            # In the findings of an uplink's probes, more words follow the name of the second end.
            other_node = split_link_number(other_bridge.partition(" ")[0]).name
            end_hosts = {hosts[name].get(bridge), hosts[name].get(other_node)}
            if end_hosts <= registered:
                rows.append({"topology": name, "a": bridge, "b": other_bridge})
        self._write_own_rows(FailureReportsCommand(self._replica, self.host, FAILED_TUNNEL, rows))

    def set_overdue_links(self, report: LinkReport | None) -> None:
        """Let this host use its last paths although `report_tunnels` has not succeeded. None ends that."""
        with self._connection.lock:
            has_changed = self._replica.set_overdue_links(report)
        if has_changed:
            self._connection.call(self._connection.on_change)

    def foreign_tunnel_reports(self) -> list[TunnelReport]:
        """Return the reports of failed tunnels whose host manages neither end. Raises Unreachable."""
        with self._reading():
            return read_foreign_tunnel_reports(self._replica.tables, self._replica.intent())

    def guests_on_their_way(self) -> tuple[tuple[Move, ...], tuple[Arrival, ...]]:
        """Return the records of migrating VMs as (records of source hosts, records of destination hosts).

        Raises Unreachable.
        """
        with self._reading():
            tables = self._replica.tables
            handovers = moves(tables, self._replica.handed)
            departed: list[Move] = []
            for topology_moves in handovers.values():
                departed += topology_moves
            return tuple(departed), read_arrivals(tables)

    def report_guests(self, handed: Collection[Move], coming: Collection[Arrival]) -> None:
        """Write to the database which VMs are migrating from or to this host.

        `handed` lists the VMs that have left. `coming` lists the VMs that are about to arrive.

        The local cache is updated before the write, and `on_change` is called. This host can therefore
        redirect a departed VM's traffic without waiting for the database. Raises Unreachable or ApplyError.
        """
        with self._reading():
            has_changed = self._replica.hand_over(LocalHandovers(self.host, frozenset(handed)))
        if has_changed:
            self._connection.call(self._connection.on_change)
        self._replace_own_rows(MOVE, [move._asdict() for move in sorted(handed)])
        self._replace_own_rows(ARRIVAL, [arrival._asdict() for arrival in sorted(coming)])

    def report_joined_nics(
        self,
        nics: Collection[JoiningNic],
        known: Collection[JoinedNic] = (),
        running: Collection[str] = (),
        adoptions: Adoptions = NO_ADOPTIONS,
        neighbours: Collection[LearnedNeighbour] = (),
    ) -> None:
        """Report this host's NICs that joined a network through libvirt, and allocate their addresses.

        - `known` holds deleted NIC records, so that a NIC gets its earlier addresses and IDs back.
        - `running` lists the UUIDs of the domains that are active on this host and are not leaving it.
        - `adoptions` has the facts and the leases of the adopted networks.
        - `neighbours` has the addresses that the routers have learned, which no other NIC gets.

        Raises Unreachable and ApplyError.
        """
        command = JoinedNicsCommand(self._replica, self.host, nics, known, running)
        command.adoptions = adoptions
        command.neighbours = frozenset(neighbours)
        command.has_quota = self.is_filtered
        with self._reading():
            done = command.done
        if not done:
            write_joined_nics(command, self._connection.execute)

    def disputed_hosts(self, topology: str, domain: str) -> Set[str]:
        """Return the hosts whose claims on a VM this host has rejected. Raises Unreachable."""
        with self._reading():
            return read_notes(self._replica.tables).get(topology, NO_NOTES).disputed_hosts(self.host, domain)

    def withdraw_handover(self, topology: str, node: str) -> None:
        """Forget that a VM has migrated away from this host, and call `on_change`.

        The migration coordinator then deletes the row with its next `report_guests`. Raises Unreachable.
        """
        with self._reading():
            kept = set[Move]()
            for topology_moves in moves(self._replica.tables, self._replica.handed).values():
                for move in topology_moves:
                    if move.host == self.host and (move.topology, move.node) != (topology, node):
                        kept.add(move)
            has_changed = self._replica.hand_over(LocalHandovers(self.host, frozenset(kept)))
        if has_changed:
            self._connection.call(self._connection.on_change)

    def reassign_vm(self, arrival: Arrival, old_host: str) -> bool:
        """Assign a silent host's VM to the host that now runs the VM. Only a cluster member may do this.

        Return False if the request is out of date. Raises Unreachable and ApplyError.
        """
        return bool(self._connection.execute(ReassignVmCommand(self._replica, arrival, old_host)))

    def release_nics(self, nics: Collection[JoinedNic]) -> None:
        """Delete the NICs of a lost VM, and reserve their IP addresses for their MAC addresses.

        Only a cluster member may do this. Raises Unreachable and ApplyError.
        """
        self._connection.execute(ReleaseNicsCommand(self._replica, nics))

    def delete_reservations(self, mac: str) -> None:
        """Free the IP addresses that are reserved for a MAC address.

        Only a cluster member may do this. Raises Unreachable and ApplyError.
        """
        self._connection.execute(DeleteReservationsCommand(self._replica, mac))

    def prune_recoveries(self) -> None:
        """Delete the obsolete rows of `reassign_vm` and `release_nics`. Raises Unreachable and ApplyError."""
        command = PruneRecoveriesCommand(self._replica)
        with self._reading():
            done = command.done
        if not done:
            self._connection.execute(command)

    def open_handovers(self) -> Mapping[str, Set[str]]:
        """Return the rows of the handovers that may lack a seal, for all topologies. Raises Unreachable."""
        with self._connection.idl.identity.shown():
            return select_open_handovers(self._connection.idl.server)

    def topologies_with_released_vms(self) -> list[str]:
        """Return the topologies in which a host has given up a joined VM that lacks its seal."""
        with self._reading():
            notes = read_notes(self._replica.tables)
        return sorted(name for name in notes if notes[name].successors)

    def seal_handovers(self, topology: str, old_rows: Set[str]) -> None:
        """Make the handovers in `old_rows` final. Only a cluster member may do this.

        Raises Unreachable and ApplyError.
        """
        command = SealCommand(self._replica, topology, old_rows)
        with self._reading():
            done = command.done
        if not done:
            self._connection.execute(command)

    def handover(self, move: Move) -> str:
        """Return the UUID of the record that hands a migrating VM over to its new host.

        Return '' if the record no longer exists. Raises Unreachable.
        """
        with self._reading():
            return handover(self._replica.tables, move)

    def migrations(self, host: str = "") -> tuple[MigrationView, ...]:
        """Return the migrations to `host`, or all migrations if `host` is empty, oldest first.

        Raises Unreachable.
        """
        with self._reading():
            rows = MigrationRows.of(self._replica.tables, host)
        return rows.migrations()

    def wait_migration(
        self, host: str, found: Callable[[MigrationView], bool], timeout: float
    ) -> MigrationView | None:
        """Wait for a migration to `host` that satisfies the predicate `found`, and return that migration.

        Return None after `timeout` seconds.
        """

        def find_migration() -> MigrationView | None:
            return next(filter(found, MigrationRows.of(self._replica.tables, host).migrations()), None)

        with self._connection.updated:
            return self._connection.updated.wait_for(find_migration, timeout)

    def kept_migrations(self) -> tuple[tuple[MigrationView, ...], tuple[Departure, ...]]:
        """Return this host's records of incoming and outgoing migrations. Raises Unreachable."""
        with self._reading():
            rows = MigrationRows.of(self._replica.tables, self.host)
        departures = sorted(departure for (host, _), departure in rows.left.items() if host == self.host)
        return tuple(rows.records()), tuple(departures)

    def keep_migrations(self, came: Collection[MigrationView], left: Collection[Departure]) -> None:
        """Replace the migration records of this host. Raises Unreachable and ApplyError."""
        self._replace_own_rows(MIGRATION, records_as_rows(came))
        self._replace_own_rows(DEPARTURE, [departure._asdict() for departure in left])

    def _replace_own_rows(
        self, table: str, rows: Collection[Mapping[str, str | int]], selects: RowTest = lambda _: True
    ) -> None:
        """Replace this host's selected rows in a table, unless the rows are already up to date."""
        self._write_own_rows(OwnRowsCommand(self._replica, self.host, table, rows, selects))

    def _write_own_rows(self, command: OwnRowsCommand) -> None:
        with self._reading():
            is_up_to_date = command.done
        if not is_up_to_date:
            self._connection.execute(command)

    def applied(self) -> Mapping[str, tuple[int, str, str]]:
        """Return the (generation, status, reason) that this host last reported for each topology.

        Raises Unreachable.
        """
        with self._reading(or_restored=True):
            rows = self._replica.applied(self.host)
            return {name: (row.generation, row.status, row.reason) for name, row in rows.items()}

    def reports(self, topology: str) -> Mapping[str, Report]:
        """Return the latest status reports and receipts for a topology, by host name. Raises Unreachable."""
        with self._reading():
            return self._reports(topology)

    def all_reports(self) -> Mapping[str, Mapping[str, Report]]:
        """Return all status reports, by topology name and then by host name. Raises Unreachable."""
        reports = defaultdict[str, dict[str, Report]](dict)
        with self._reading(or_restored=True):
            for row in self._replica.tables[APPLIED].rows.values():
                reports[row.topology][row.host] = Report(row.generation, row.status, row.reason)
        return reports

    def wait_reports(self, topology: str, seen: Mapping[str, Report], timeout: float) -> None:
        """Wait at most `timeout` seconds until the status reports for a topology differ from `seen`."""
        last_inputs = None

        def have_changed() -> bool:
            nonlocal last_inputs
            inputs = self._connection.idl.change_seqno, self._shown_receipts
            if inputs == last_inputs:  # The connection also wakes waiters for messages that change no row.
                return False
            last_inputs = inputs
            return self._reports(topology) != seen

        with self._connection.updated:
            self._connection.updated.wait_for(have_changed, timeout)

    def _reports(self, topology: str) -> Mapping[str, Report]:
        reports = {}
        for row in self._replica.tables[APPLIED].rows.values():
            if row.topology == topology:
                columns = read_columns(row, ("host", "generation", "status", "reason"))
                reports[columns["host"]] = Report(columns["generation"], columns["status"], columns["reason"])
        for host, receipt in self._shown_receipts.get(topology, {}).items():
            stored = reports[host].generation if host in reports else 0
            if stored < receipt.generation:
                reports[host] = Report(receipt.generation, receipt.status, receipt.reason, replaces=stored)
        return reports

    def register(self) -> None:
        """Register this host and its address, unless the registration is already up to date.

        Raises Unreachable and ApplyError.
        """
        command = RegisterCommand(self._replica, self.host, self._address)
        with self._reading():
            done = command.done
        if not done:
            self._connection.execute(command)

    def hosts(self) -> Mapping[str, StoredHost]:
        """Return all registered hosts by name.

        Raises Unreachable at once if the database was never loaded.
        """
        if not (self.loaded or self._connection.idl.restored):
            raise self._connection.unreachable()
        applied: dict[str, dict[str, int]] = defaultdict(dict)
        with self._reading(or_restored=True):
            for row in self._replica.tables[APPLIED].rows.values():
                applied[row.host][row.topology] = row.generation
            rows = sorted(self._replica.hosts(), key=lambda row: str(row.name))
            return {
                row.name: StoredHost(
                    name=row.name,
                    version=row.version,
                    address=row.address,
                    applied=applied[row.name],
                    database=self.followed if row.name == self.host else "",
                )
                for row in rows
            }

    def forget_host(self, name: str) -> None:
        """Delete the registration and all reports of a host.

        A host that is still running writes its reports again. Raises Conflict if a topology still uses the
        host. Also raises NotFound, Unreachable and ApplyError.
        """
        write_once(self._connection, ForgetHostCommand(self._replica, name))
