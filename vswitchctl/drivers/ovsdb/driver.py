"""The OVSDB driver: reads bridges and ports from a live replica, and changes them in one transaction."""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Mapping, Sequence, Set
from pathlib import Path
from typing import Final

from vswitchctl.drivers.ovsdb.bridge_commands import DeleteBridgeCommand, SetBridgeCommand
from vswitchctl.drivers.ovsdb.commands import (
    ChangeCommand,
    IncrementNextCfgCommand,
    IndexRowsCommand,
    root_row,
)
from vswitchctl.drivers.ovsdb.observed_state import RowReader, Snapshot, of_topologies
from vswitchctl.drivers.ovsdb.ofports import Numbering
from vswitchctl.drivers.ovsdb.port_commands import (
    ClearQueuesCommand,
    DeletePortCommand,
    DeleteUnusedQosCommand,
    SetPortCommand,
)
from vswitchctl.drivers.ovsdb.port_qos import NO_QOS, holds_queues
from vswitchctl.drivers.ovsdb.queues import read_queues
from vswitchctl.drivers.ovsdb.switch_database import SwitchDatabase, TransactionRefused
from vswitchctl.drivers.ovsdb.transaction import Command, DatabaseApi
from vswitchctl.drivers.ovsdb.zone_timeouts import set_zone_timeouts
from vswitchctl.drivers.ovsidl import Identity
from vswitchctl.errors import Unreachable
from vswitchctl.memo import Latest, Steady
from vswitchctl.model.state.changes import Action, Change, Failure, Kind
from vswitchctl.model.state.conntrack import TimeoutResult
from vswitchctl.model.state.resources import ObservedOvs, PortKey, PortQueue
from vswitchctl.time_scale import scaled

Progress = Callable[[int], None]
"""Called with the number of further changes done."""

CALL_SECONDS: Final = scaled(10.0)
"""Timeout of one call, after which the database counts as unreachable."""

_ONE_ROW_ERRORS: Final = frozenset(
    {"constraint violation", "domain error", "range error", "referential integrity violation"}
)
"""Errors of RFC 7047 sections 4.1.3 and 5.2 that a single row causes: without it the transaction succeeds."""

_COMMANDS: Final[Mapping[tuple[Action, Kind], type[ChangeCommand]]] = {
    (Action.REMOVE, Kind.PORT): DeletePortCommand,
    (Action.REMOVE, Kind.BRIDGE): DeleteBridgeCommand,
    (Action.CHANGE, Kind.BRIDGE): SetBridgeCommand,
    (Action.ADD, Kind.BRIDGE): SetBridgeCommand,
    (Action.CHANGE, Kind.PORT): SetPortCommand,
    (Action.ADD, Kind.PORT): SetPortCommand,
}

_ORDER: Final = (DeletePortCommand, DeleteBridgeCommand, SetBridgeCommand, SetPortCommand)
"""A port is deleted before its bridge, and before another bridge gets a port with the same name."""


class OvsdbDriver:
    """Bridges and ports of Open vSwitch at `remote` ('unix:/run/openvswitch/db.sock', or a function for it).

    Connects and reconnects by itself; without a connection, calls raise Unreachable. Thread-safe.
    on_change: called in another thread after any change of the replica, and on every connect and loss.
    on_transaction(seconds, done): called after each transaction, in the caller's thread.
    topologies: those with owned objects there, if another vswitchctl may use the switch, too; None: all.
    pki_dir: has the certificate for a remote with TLS.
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
        self._ours = Latest(of_topologies)
        self._same_names = Steady[frozenset[str]]()
        self._on_transaction = on_transaction or (lambda seconds, done: None)
        self._reader = RowReader()
        self._snapshot: Snapshot | None = None
        self._confirm_cfg = 0
        self._pki_dir = pki_dir
        self._identity = Identity(pki_dir)
        self._database = SwitchDatabase(remote, on_change, self._reader.forget, timeout, self._identity)
        self._api = DatabaseApi(self._database)

    def read(self) -> ObservedOvs:
        """The observed state; the same object as last time where nothing changed. Raises Unreachable."""
        observed = self._current().observed
        if self._topologies is None:
            return observed
        return self._ours(observed, self._same_names(frozenset(self._topologies)))

    @property
    def connected(self) -> bool:
        """Whether the replica is connected and complete."""
        return bool(self._database.idl.in_step)

    @property
    def version(self) -> str:
        """The version of ovs-vswitchd, e.g. '3.1.0'; '' until it ran once. Raises Unreachable."""
        return self._current().version

    def system_datapath(self) -> bool:
        """Whether bridges there use the kernel's datapath, judged by existing ones: for a remote machine.

        Raises Unreachable.
        """
        return self._current().system_datapath

    def apply(self, changes: Sequence[Change], progress: Progress | None = None) -> list[Failure]:
        """Make changes of kinds BRIDGE and PORT in one transaction, without those that are refused.

        Does not wait for ovs-vswitchd: see `wait_ofports` and `wait_applied`. Raises Unreachable, in which
        case any part may have been applied: read again.
        """
        failures = self._delete_queues(changes)
        if failures:
            left = {id(failure.change) for failure in failures}
            changes = [change for change in changes if id(change) not in left]
        pending = [_in_order(changes)] if changes else []
        while pending:
            batch = pending.pop()
            refused, refusal = self._transact(batch)
            if refusal is not None and len(batch) > 1 and refusal.error in _ONE_ROW_ERRORS:
                half = len(batch) // 2
                pending += [batch[half:], batch[:half]]
                continue
            failures += refused
            if refusal is not None:
                named = {id(failure.change) for failure in refused}
                reason = _reason(refusal)
                failures += [Failure(change, reason) for change in batch if id(change) not in named]
            if progress is not None:
                progress(len(batch))
        return failures

    def _delete_queues(self, changes: Sequence[Change]) -> list[Failure]:
        """Remove the queues from devices of ports that are removed or need none any more: see `holds_queues`.

        Returns failures where Open vSwitch does not do so in time.
        """
        ports = [one for one in changes if one.kind is Kind.PORT and _may_leave_queues(one)]
        if not ports:
            return []
        with self._database.lock:
            there = self._refresh().ports
            holding = [one for one in ports if one.key.name in there and holds_queues(there[one.key.name][0])]
        if not holding:
            return []
        index = IndexRowsCommand(self._api, self._snapshot_for_writing, ())
        refusal = self._commit([index, ClearQueuesCommand(index, [change.key.name for change in holding])])
        if refusal is None and self.wait_applied(CALL_SECONDS):
            return []
        return [
            Failure(one, f"Open vSwitch has not deleted the queues of port '{one.key.name}'")
            for one in holding
        ]

    def ofports_of(self, changes: Sequence[Change]) -> dict[PortKey, int]:
        """The OpenFlow numbers that new ports among these changes will request. Raises Unreachable.

        A port that exists on another bridge requests none. ovs-vswitchd assigns another number if that one is
        taken by then.
        """
        snapshot = self._current()
        numbering = Numbering(snapshot.observed.ofports)
        new = (
            change
            for change in _in_order(changes)
            if change.kind is Kind.PORT and change.action is Action.ADD
        )
        return {
            change.key: numbering.give(change.key, change.desired.owner)
            for change in new
            if change.key.name not in snapshot.ports
        }

    def wait_ofports(self, keys: Collection[PortKey], timeout: float) -> dict[PortKey, int]:
        """The OpenFlow numbers of these ports, once each has one or an error, or after `timeout` seconds.

        Does not wait for a port that is not in the database: its addition was refused, or it was removed
        since. Numbers and errors count once ovs-vswitchd has applied the last transaction: before, they may
        be those of an earlier configuration. `read().errors` has the reasons for ports without a number.
        Raises Unreachable.
        """
        deadline = time.monotonic() + timeout
        while True:
            seqno, applied = self._progress()
            if applied and self._settled(keys):
                break
            if not self._database.wait_past(seqno, deadline):
                break
        ofports = self._current().observed.ofports
        return {key: ofports[key] for key in keys if key in ofports}

    def _settled(self, keys: Collection[PortKey]) -> bool:
        observed = self._current().observed
        ofports, errors, ports = observed.ofports, observed.errors, observed.owned.ports
        return all(key in ofports or key in errors or key not in ports for key in keys)

    def wait_applied(self, timeout: float) -> bool:
        """Wait until ovs-vswitchd has applied the last transaction (Open_vSwitch.cur_cfg).

        False after `timeout` seconds: it is busy or does not run. Raises Unreachable.
        """
        deadline = time.monotonic() + timeout
        while True:
            seqno, applied = self._progress()
            if applied:
                return True
            if not self._database.wait_past(seqno, deadline):
                return False

    def queues(self, bridges: Collection[str]) -> tuple[PortQueue, ...]:
        """Queues of these bridges' ports, owned and foreign, read uncached. Raises Unreachable."""
        with self._identity.shown():
            return read_queues(self._database.remote, bridges)

    def set_zone_timeouts(self, zones: Mapping[str, Set[int]]) -> TimeoutResult:
        """Give NAT's timeouts to exactly these zones of each datapath. Raises Unreachable and ApplyError."""
        return set_zone_timeouts(self._database.remote, zones, self._pki_dir)

    def close(self) -> None:
        """End the connection and its thread."""
        self._database.close()

    def _progress(self) -> tuple[int, bool]:
        """The replica's seqno, and whether ovs-vswitchd has applied the last transaction. Raises Unreachable.

        It writes several times on the way there, and no snapshot is made for each.
        """
        self._database.require_contact()
        with self._database.lock:
            root = root_row(self._api.tables)
            # A recreated database counts from 0 again, so the awaited number may exceed its next_cfg.
            applied = root is None or root.cur_cfg >= min(self._confirm_cfg, root.next_cfg)
            return self._database.seqno, applied

    def _current(self) -> Snapshot:
        self._database.require_contact()
        snapshot = self._snapshot
        if snapshot is not None and snapshot.seqno == self._database.seqno:
            return snapshot
        with self._database.lock:
            return self._refresh()

    def _refresh(self) -> Snapshot:
        """The current snapshot; call this with the replica locked."""
        seqno = self._database.seqno
        if self._snapshot is None or self._snapshot.seqno != seqno:
            self._snapshot = self._reader.snapshot(self._database.idl.tables, seqno)
        return self._snapshot

    def _snapshot_for_writing(self) -> Snapshot:
        """Return the current snapshot of the locked replica. Raises Unreachable if the database is empty."""
        if root_row(self._api.tables) is None:
            raise Unreachable(
                f"Open vSwitch's database at {self._database.remote} is empty",
                "start ovs-vswitchd once, or run 'ovs-vsctl --no-wait init'",
            )
        return self._refresh()

    def _transact(self, changes: Sequence[Change]) -> tuple[list[Failure], TransactionRefused | None]:
        """Write the changes in one transaction. Return the refusals of the commands and of the database."""
        index = IndexRowsCommand(self._api, self._snapshot_for_writing, changes)
        commands = [_COMMANDS[change.action, change.kind](index, change) for change in changes]
        started, succeeded = time.monotonic(), False
        try:
            refusal = self._commit([index, *commands, DeleteUnusedQosCommand(index)])
            succeeded = refusal is None
        finally:
            self._on_transaction(time.monotonic() - started, succeeded)
        return [command.result for command in commands if command.result is not None], refusal

    def _commit(self, commands: Sequence[Command]) -> TransactionRefused | None:
        """Commit the commands, and record the confirmation that `wait_applied` has to wait for."""
        next_cfg = IncrementNextCfgCommand(self._api)
        try:
            self._database.commit([*commands, next_cfg])
        except TransactionRefused as refusal:
            return refusal
        if next_cfg.result is not None:
            self._confirm_cfg = next_cfg.result
        return None


def _may_leave_queues(change: Change) -> bool:
    """Return whether Open vSwitch has to delete the queues of a port's device before this change.

    That is the case if the port needs no queues but may have some. It is also the case if the port's QoS was
    cleared by hand, as `doctor` advises for lost queues. ovs-vswitchd must see the port without a QoS, or it
    does not create the qdisc again.
    """
    observed, wanted = change.observed, change.desired
    if observed is not None and NO_QOS in observed.drift:
        return True
    changed = observed is not None and (observed.queues is not None or observed.drift)
    return changed and (wanted is None or wanted.queues is None)


def _in_order(changes: Sequence[Change]) -> list[Change]:
    """Sort the changes into the order in which a transaction writes them."""
    return sorted(changes, key=lambda change: _ORDER.index(_COMMANDS[change.action, change.kind]))


def _reason(refusal: TransactionRefused) -> str:
    """Describe the database's error in one line."""
    reason = f"{refusal.error}: {refusal.details}" if refusal.details else refusal.error
    return f"Open vSwitch's database refused the change: {reason}"
