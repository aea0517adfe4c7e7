"""Read Open vSwitch bridges and ports from a database replica, and change them in transactions."""

import time
from collections.abc import Callable, Collection, Mapping, Sequence, Set
from contextlib import suppress
from pathlib import Path
from typing import Final

from vswitchctl.drivers.full_disk import explain_failed_write
from vswitchctl.drivers.ovsdb.bridge_commands import (
    AllowOwnVersionsCommand,
    DeleteBridgeCommand,
    SetBridgeCommand,
    lacks_own_versions,
)
from vswitchctl.drivers.ovsdb.commands import (
    ChangeCommand,
    IncrementNextCfgCommand,
    IndexRowsCommand,
    ReconfigureCommand,
    root_row,
)
from vswitchctl.drivers.ovsdb.observed_state import RowReader, Snapshot, restrict_to_topologies
from vswitchctl.drivers.ovsdb.ofports import OfportAllocator
from vswitchctl.drivers.ovsdb.port_commands import (
    ClearQueuesCommand,
    DeletePortCommand,
    DeleteUnusedQosCommand,
    SetPortCommand,
)
from vswitchctl.drivers.ovsdb.port_qos import NO_QOS, holds_queues
from vswitchctl.drivers.ovsdb.queues import read_queues
from vswitchctl.drivers.ovsdb.removal_batches import divide_removals
from vswitchctl.drivers.ovsdb.sflow import SetSflowSourcesCommand
from vswitchctl.drivers.ovsdb.switch_database import SwitchDatabase, TransactionRefused
from vswitchctl.drivers.ovsdb.transaction import Command, DatabaseApi
from vswitchctl.drivers.ovsdb.zone_timeouts import ZoneTimeouts
from vswitchctl.drivers.ovsidl import Identity
from vswitchctl.errors import Unreachable
from vswitchctl.model.state.changes import Action, Change, Failure, Kind
from vswitchctl.model.state.conntrack import TimeoutResult
from vswitchctl.model.state.resources import ObservedOvs, PortKey, PortQueue
from vswitchctl.runtime.differences import look_up_each
from vswitchctl.runtime.memo import Latest, Steady
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.settings import UNIX

Progress = Callable[[int], None]
"""A progress callback receives the number of changes completed since its previous call."""

CALL_SECONDS: Final = scaled(10.0)
"""The database is considered unreachable if a call takes longer than this many seconds."""

_ONE_ROW_ERRORS: Final = frozenset(
    {"constraint violation", "domain error", "range error", "referential integrity violation"}
)
"""The OVSDB errors that one invalid row can cause (RFC 7047 sections 4.1.3 and 5.2).

The transaction may succeed if it is retried without the invalid row.
"""

_COMMANDS: Final[Mapping[tuple[Action, Kind], type[ChangeCommand]]] = {
    (Action.REMOVE, Kind.PORT): DeletePortCommand,
    (Action.REMOVE, Kind.BRIDGE): DeleteBridgeCommand,
    (Action.CHANGE, Kind.BRIDGE): SetBridgeCommand,
    (Action.ADD, Kind.BRIDGE): SetBridgeCommand,
    (Action.CHANGE, Kind.PORT): SetPortCommand,
    (Action.ADD, Kind.PORT): SetPortCommand,
}

_ORDER: Final = (DeletePortCommand, DeleteBridgeCommand, SetBridgeCommand, SetPortCommand)
"""The order in which the commands of a transaction run.

Deletions run first, so that a new port can reuse the name of a deleted port.
"""


class OvsdbDriver:
    """Reads and changes the bridges and ports in an Open vSwitch database.

    The driver connects and reconnects automatically. Calls raise Unreachable while there is no connection.
    The class is thread-safe.

    - `remote` is an address such as 'unix:/run/openvswitch/db.sock', or a function that returns the address.
    - `on_change` runs in a background thread when the database changes or the connection opens or closes.
    - `on_transaction(seconds, succeeded)` runs in the caller's thread after each transaction.
    - `topologies` names the topologies to manage if several vswitchctl daemons share the switch. None means
      all topologies.
    - `pki_dir` contains the client certificate for a TLS connection.
    """

    def __init__(
        self,
        remote: str | Callable[[], str],
        on_change: Callable[[], None] | None = None,
        timeout: float = CALL_SECONDS,
        on_transaction: Callable[[float, bool], None] | None = None,
        topologies: Collection[str] | None = None,
        pki_dir: Path | None = None,
    ) -> None:
        self._topologies = topologies
        # `Latest` caches by identity, so `Steady` turns equal sets of names into the same object.
        self._filter_topologies = Latest(restrict_to_topologies)
        self._same_names = Steady[frozenset[str]]()
        self._on_transaction = on_transaction or (lambda seconds, done: None)
        self._reader = RowReader()
        self._snapshot: Snapshot | None = None
        self._awaited_cfg = 0
        self._zone_timeouts = ZoneTimeouts(remote, pki_dir)
        self._identity = Identity(pki_dir)
        self._database = SwitchDatabase(remote, on_change, self._reader.forget, timeout, self._identity)
        self._api = DatabaseApi(self._database)

    def read(self) -> ObservedOvs:
        """Return the current bridges and ports. Raises Unreachable.

        If nothing has changed, the result is the same object as in the previous call.
        """
        observed = self._current_snapshot().observed
        if self._topologies is None:
            return observed
        return self._filter_topologies(observed, self._same_names(frozenset(self._topologies)))

    @property
    def connected(self) -> bool:
        """Return whether the driver is connected and has received the whole database."""
        return bool(self._database.idl.in_step)

    @property
    def version(self) -> str:
        """Return the version of ovs-vswitchd, such as '3.1.0'. Raises Unreachable.

        The version is empty if ovs-vswitchd has never run.
        """
        return self._current_snapshot().version

    def system_datapath(self) -> bool:
        """Return whether a remote switch uses the kernel datapath, judging by its existing bridges.

        Raises Unreachable.
        """
        return self._current_snapshot().system_datapath

    def apply(self, changes: Sequence[Change], progress: Progress | None = None) -> list[Failure]:
        """Write changes to bridges and ports to the database, and return the changes that failed.

        All changes go into one transaction, unless `divide_removals` divides them. If a row is invalid, the
        transaction is split until that row is isolated. Call `wait_applied` afterwards to wait for
        ovs-vswitchd.

        After an Unreachable error, read the state again, because some changes may have been stored.
        """
        failures = self._delete_queues(changes)
        if failures:
            failed_ids = {id(failure.change) for failure in failures}
            changes = [change for change in changes if id(change) not in failed_ids]
        if not changes:
            return failures
        pending = divide_removals(_sort_changes(changes), self._current_snapshot().observed)
        pending.reverse()
        awaits_switch = len(pending) > 1
        removals = [change for change in changes if change.action is Action.REMOVE]
        while pending:
            batch = pending.pop()
            batch_failures, refusal = self._transact(batch, removals)
            if refusal is not None and len(batch) > 1 and refusal.error in _ONE_ROW_ERRORS:
                half = len(batch) // 2
                # `pending` is a stack, so the first half is tried first.
                pending += [batch[half:], batch[:half]]
                continue
            failures += batch_failures
            if refusal is not None:
                reported_ids = {id(failure.change) for failure in batch_failures}
                reason = _describe_refusal(refusal, self._database.remote)
                failures += [Failure(change, reason) for change in batch if id(change) not in reported_ids]
            if progress is not None:
                progress(len(batch))
            if awaits_switch and pending:
                # ovs-vswitchd would otherwise apply several batches at once. One timeout ends the waiting.
                awaits_switch = self.wait_applied(CALL_SECONDS)
        return failures

    def _delete_queues(self, changes: Sequence[Change]) -> list[Failure]:
        """Make Open vSwitch delete unneeded traffic control (tc) queues. Return any failures.

        Open vSwitch deletes queues only when the `qos` column of an existing port is cleared. This step
        therefore runs in its own transaction, before the port is changed or deleted.
        """
        port_changes = [
            change for change in changes if change.kind is Kind.PORT and _must_clear_queues(change)
        ]
        if not port_changes:
            return []
        with self._database.lock:
            port_rows = self._refresh().ports
            with_queues = [
                change
                for change in port_changes
                if change.key.name in port_rows and holds_queues(port_rows[change.key.name][0])
            ]
        if not with_queues:
            return []
        index = IndexRowsCommand(self._api, self._snapshot_for_writing, ())
        refusal = self._commit(
            [index, ClearQueuesCommand(index, [change.key.name for change in with_queues])]
        )
        if refusal is None and self.wait_applied(CALL_SECONDS):
            return []
        return [
            Failure(change, f"Open vSwitch has not deleted the queues of port '{change.key.name}'")
            for change in with_queues
        ]

    def ofports_of(self, changes: Sequence[Change]) -> dict[PortKey, int]:
        """Predict the OpenFlow port number of each port that the changes will create.

        The numbers are not reserved, so a prediction can be wrong. Raises Unreachable.
        """
        snapshot = self._current_snapshot()
        numbering = OfportAllocator(snapshot.observed.ofports)
        new = (
            change
            for change in _sort_changes(changes)
            if change.kind is Kind.PORT and change.action is Action.ADD
        )
        return {
            change.key: numbering.give(change.key, change.desired.owner)
            for change in new
            if change.key.name not in snapshot.ports
        }

    def wait_ofports(self, keys: Collection[PortKey], timeout: float) -> dict[PortKey, int]:
        """Wait up to `timeout` seconds for the ports to get OpenFlow port numbers, and return them.

        To avoid stale numbers, the method also waits for ovs-vswitchd to apply the last transaction. Missing
        and failed ports are omitted (see `read().errors`). Raises Unreachable.
        """
        deadline = time.monotonic() + timeout
        while True:
            seqno, applied = self._seqno_and_applied()
            if applied and self._have_ofports_or_errors(keys):
                break
            if not self._database.wait_past(seqno, deadline):
                break
        ofports = self._current_snapshot().observed.ofports
        return look_up_each(ofports, keys)

    def _have_ofports_or_errors(self, keys: Collection[PortKey]) -> bool:
        observed = self._current_snapshot().observed
        ofports = observed.ofports
        errors = observed.errors
        ports = observed.owned.ports
        return all(key in ofports or key in errors or key not in ports for key in keys)

    def wait_applied(self, timeout: float) -> bool:
        """Wait until ovs-vswitchd has applied the last transaction (Open_vSwitch.cur_cfg).

        Return False after `timeout` seconds, which means that ovs-vswitchd is busy or is not running. Raises
        Unreachable.
        """
        deadline = time.monotonic() + timeout
        while True:
            seqno, applied = self._seqno_and_applied()
            if applied:
                return True
            if not self._database.wait_past(seqno, deadline):
                return False

    def queues(self, bridges: Collection[str]) -> tuple[PortQueue, ...]:
        """Query the database for the queues of all ports on the given bridges. Raises Unreachable.

        The result includes ports that vswitchctl does not manage.
        """
        with self._identity.shown():
            return read_queues(self._database.remote, bridges)

    def set_zone_timeouts(self, zones: Mapping[str, Set[int]], instance: str = "") -> TimeoutResult:
        """Set the timeouts for NAT on the given conntrack zones, and remove them from other zones.

        `zones` maps a datapath type, such as 'netdev', to zone IDs. `instance` identifies the running
        ovs-vswitchd. Raises Unreachable and ApplyError.
        """
        with self._database.lock:
            root = root_row(self._api.tables)
            next_cfg = root.next_cfg if root and self.connected else 0
        return self._zone_timeouts.assign(zones, next_cfg, instance)

    def reconfigure(self) -> None:
        """Make ovs-vswitchd apply its configuration and store its status again. Raises Unreachable.

        If the database refuses the request, the status stays as it is, so the caller will ask again.
        """
        with suppress(TransactionRefused):
            self._database.commit([ReconfigureCommand(self._api)])

    def allow_own_versions(self) -> None:
        """Add the daemon's OpenFlow versions to the managed bridges that lack them. Raises Unreachable."""
        self._database.require_contact()
        with self._database.lock:
            snapshot = self._refresh()
            rows = (snapshot.bridges[name] for name in snapshot.observed.owned.bridges)
            is_needed = any(map(lacks_own_versions, rows))
        if is_needed:  # After a refusal, the status names the bridge, and the next pass tries again.
            self._commit([AllowOwnVersionsCommand(self._api)])

    def set_sflow_sources(self, sources: Mapping[str, str]) -> None:
        """Make ovs-vswitchd reconnect to the sFlow collectors if `sources` changed. Raises Unreachable."""
        command = SetSflowSourcesCommand(self._api, sources)
        self._database.commit([command, IncrementNextCfgCommand(self._api)])

    def close(self) -> None:
        """Close the database connections and stop their threads."""
        self._zone_timeouts.close()
        self._database.close()

    def _seqno_and_applied(self) -> tuple[int, bool]:
        """Return the database's sequence number, and whether ovs-vswitchd has applied the last write.

        This method is called often, so it must stay cheap and must not parse bridges or ports. Raises
        Unreachable.
        """
        self._database.require_contact()
        with self._database.lock:
            root = root_row(self._api.tables)
            # Use `min`, because the counter `next_cfg` restarts at 0 if the database is recreated.
            applied = root is None or root.cur_cfg >= min(self._awaited_cfg, root.next_cfg)
            return self._database.seqno, applied

    def _current_snapshot(self) -> Snapshot:
        self._database.require_contact()
        snapshot = self._snapshot
        if snapshot is not None and snapshot.seqno == self._database.seqno:
            return snapshot
        with self._database.lock:
            return self._refresh()

    def _refresh(self) -> Snapshot:
        """Return an up-to-date snapshot of bridges and ports. The caller must hold the database lock."""
        seqno = self._database.seqno
        if self._snapshot is None or self._snapshot.seqno != seqno:
            self._snapshot = self._reader.snapshot(self._database.idl.tables, seqno)
        return self._snapshot

    def _snapshot_for_writing(self) -> Snapshot:
        """Return the snapshot of bridges and ports on which a new transaction is based.

        The caller must hold the database lock. Raises Unreachable if the database has not been initialized.
        """
        if root_row(self._api.tables) is None:
            raise Unreachable(
                f"Open vSwitch's database at {self._database.remote} is empty",
                "start ovs-vswitchd once, or run 'ovs-vsctl --no-wait init'",
            )
        return self._refresh()

    def _transact(
        self, changes: Sequence[Change], removals: Sequence[Change]
    ) -> tuple[list[Failure], TransactionRefused | None]:
        """Write the changes in one transaction, and return the pair (failures, error).

        `failures` lists the changes that could not be made. `error` is set if the database rejected the
        entire transaction. `removals` also covers later transactions, so that no port of libvirt
        returns to a bridge that is about to be deleted.
        """
        index = IndexRowsCommand(self._api, self._snapshot_for_writing, [*changes, *removals])
        commands = [_COMMANDS[change.action, change.kind](index, change) for change in changes]
        started = time.monotonic()
        succeeded = False
        try:
            refusal = self._commit([index, *commands, DeleteUnusedQosCommand(index)])
            succeeded = refusal is None
        finally:
            self._on_transaction(time.monotonic() - started, succeeded)
        return [command.result for command in commands if command.result is not None], refusal

    def _commit(self, commands: Sequence[Command]) -> TransactionRefused | None:
        """Commit the commands in one transaction. Return the database's error, or None on success.

        The transaction also increments the sequence number `next_cfg`. ovs-vswitchd acknowledges this number
        once it has applied the change.
        """
        next_cfg = IncrementNextCfgCommand(self._api)
        try:
            self._database.commit([*commands, next_cfg])
        except TransactionRefused as refusal:
            return refusal
        if next_cfg.result is not None:
            self._awaited_cfg = next_cfg.result
        return None


def _must_clear_queues(change: Change) -> bool:
    """Return whether a port's tc queues must be deleted before the port is changed.

    Queues are deleted if they are no longer needed, or if they must be rebuilt. A user requests a rebuild by
    clearing the port's `qos` column. ovs-vswitchd must then see the empty column before vswitchctl fills it
    again.
    """
    observed = change.observed
    wanted = change.desired
    if observed is not None and NO_QOS in observed.drift:
        return True
    if observed is not None and observed.number and not (wanted is not None and wanted.number):
        return True  # The port leaves a user's controller, which may have given it queues.
    may_have_queues = observed is not None and (observed.queues is not None or observed.drift)
    return may_have_queues and (wanted is None or wanted.queues is None)


def _sort_changes(changes: Sequence[Change]) -> list[Change]:
    """Sort the changes into the order in which a transaction writes them."""
    return sorted(changes, key=lambda change: _ORDER.index(_COMMANDS[change.action, change.kind]))


def _describe_refusal(refusal: TransactionRefused, remote: str) -> str:
    """Describe the database's error in one line."""
    reason = f"{refusal.error}: {refusal.details}" if refusal.details else refusal.error
    fault = explain_failed_write(refusal.fields, is_local=remote.startswith(UNIX))
    return f"Open vSwitch's database refused the change: {fault.reason if fault else reason}"
