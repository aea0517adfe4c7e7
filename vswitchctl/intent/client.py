"""Manage the connection to the database of topologies, and the in-memory replica of its rows."""

import socket
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from vswitchctl.drivers.ovsidl import Identity
from vswitchctl.errors import InvalidTopology
from vswitchctl.intent.connection import IntentConnection, IntentIdl, TransactionCallback
from vswitchctl.intent.copies.saved_conflicts import drop_conflicting_topologies
from vswitchctl.intent.copies.saved_rows import RowFile
from vswitchctl.intent.replica import Replica
from vswitchctl.intent.topologies.tables import CLUSTER_RECORD
from vswitchctl.runtime.time_scale import scaled

DATABASE_TIMEOUT = scaled(5.0)
"""The timeout of a database call, including retries. Calls for very large topologies get more time."""


class IntentClient:
    """Manages the database connection and the in-memory replica of the database rows.

    This class is the thread-safe base class of `IntentDatabase`.
    """

    def __init__(
        self,
        remote: str,
        *,
        on_change: Callable[[], None] | None = None,
        on_policy: Callable[[], None] | None = None,
        on_worker_rows: Callable[[], None] | None = None,
        host: str | None = None,
        address: str = "",
        timeout: float = DATABASE_TIMEOUT,
        on_transaction: TransactionCallback | None = None,
        pki_dir: Path | None = None,
        only_own: bool = False,
        locate_servers: Callable[[], str] | None = None,
    ) -> None:
        """Start connecting to the database in the background.

        `remote` is an ovsdb(7) address, such as 'unix:/run/vswitchctl/intent.sock'. For a cluster, separate
        the addresses with commas.

        - `pki_dir` contains this host's certificate for 'ssl:' addresses.
        - `host` is this host's name in resource reservations and status reports.
        - `address` is the address at which other daemons reach this daemon.
        - `on_change` is called after any client changes a topology, but not after a status report.
        - `on_policy`, if given, is called instead if only ACLs and groups have changed.
        - `on_worker_rows` is called when the incoming VM migrations or the unconfirmed changes differ, which
          needs no compilation.
        - `on_transaction` is called in the caller's thread after each transaction.
        - `locate_servers` returns the current value of `remote`, which changes with the cluster's members.

        The first three callbacks run in the connection's thread. They must return immediately, and must not
        write to the database.

        If `only_own` is true, the client replicates only this host's topologies. The client then cannot write
        topologies or read their history.
        """
        self.host = host or socket.gethostname()
        self._address = address
        idl = IntentIdl(remote, Identity(pki_dir), only=self.host if only_own else "")
        idl.locate_servers = locate_servers
        self._connection = IntentConnection(idl, timeout, on_change, on_worker_rows, on_policy)
        if on_transaction is not None:
            self._connection.on_transaction = on_transaction
        self._replica = Replica(idl, self.host)

    @property
    def connected(self) -> bool:
        """Return whether the replica is up to date and the client can write to the database."""
        return bool(self._connection.is_running and self._connection.idl.in_step)

    @property
    def followed(self) -> str:
        """Return the identifier of the database that this client replicates."""
        return str(self._connection.idl.followed)

    @property
    def loaded(self) -> bool:
        """Return whether the replica has been loaded at least once, even if it is now outdated."""
        return bool(self._connection.idl.has_ever_connected())

    @property
    def cut_off(self) -> bool:
        """Return whether the client has no connection to an up-to-date database server."""
        if self.connected:
            return False
        idl = self._connection.idl
        awaits_requested_rows = idl.awaits_rows and idl.is_connected()
        return not awaits_requested_rows

    @property
    def is_downloading(self) -> bool:
        """Return whether this client is connected and is still waiting for rows that it has requested."""
        return bool(self._connection.idl.is_downloading)

    def cluster_record(self) -> str:
        """Return the record of the cluster's members and CAs as JSON, or '' if there is no such record."""
        with self._connection.lock:
            rows = self._connection.idl.tables[CLUSTER_RECORD].rows.values()
            return next((str(row.record) for row in rows if row.kind == "cluster"), "")

    def wait_loaded(self, seconds: float) -> None:
        """Wait at most `seconds` for the replica to be loaded for the first time."""
        with self._connection.updated:
            self._connection.updated.wait_for(self._connection.idl.has_ever_connected, seconds)

    def watch_stored(self, stored: Callable[[], None]) -> None:
        """Set the function to call in the writer's thread when a change of this client is on the disk."""
        self._connection.on_stored = stored

    def watch_unsaved(self, changed: Callable[[], None]) -> None:
        """Set the function to call when `save` has work to do. The function must return immediately."""
        self._connection.on_unsaved = changed

    def save(self, file: RowFile) -> None:
        """Write the rows that have changed to this host's disk. Raises ApplyError."""
        idl = self._connection.idl
        with self._connection.lock:
            changes = idl.unsaved.take(idl.tables) if idl.in_step else None
        try:
            if changes is not None:
                file.write(changes)
        except BaseException:
            with self._connection.lock:
                idl.unsaved.note_all()
            raise

    def restore(self, file: RowFile) -> bool:
        """Use the rows from this host's disk until a server replies. Raises ApplyError and InvalidTopology.

        Return False, and change nothing, if a server has already sent rows.
        """
        rows = file.read()
        idl = self._connection.idl
        with self._connection.updated:
            if self.loaded or any(table.rows for table in idl.tables.values()):
                return False
            for table, uuid, columns in rows:
                if table in idl.tables:  # A newer release may have written the file.
                    idl.preload_row(idl.tables[table], uuid, columns)
            idl.unread = True
            try:
                drop_conflicting_topologies(self._replica, self.host)
                self._replica.intent()
            except InvalidTopology:
                for table in idl.tables.values():
                    table.rows.clear()
                raise
            idl.restored = True
            self._connection.updated.notify_all()
        self._connection.call(self._connection.on_change)
        return True

    def close(self) -> None:
        """Disconnect from the database. Later calls raise Unreachable."""
        self._connection.close()

    @contextmanager
    def _reading(self, *, or_restored: bool = False) -> Iterator[None]:
        """Lock the replica. Pass `or_restored` only if outdated rows from this host's disk do no harm."""
        with self._connection.lock:
            self._connection.wait_for_replica(or_restored=or_restored)
            yield
