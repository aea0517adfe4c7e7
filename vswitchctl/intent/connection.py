"""Connect to the intent database, which is the OVSDB database that stores the topologies.

This module keeps an in-memory replica, runs transactions, and explains connection failures.

A member's daemon need not find the leader, because its own server forwards writes. Servers can hang, so the
client has several time limits:

- It tries the next server if a write gets no reply within a third of its timeout. The clock stops while the
  daemon builds the transaction or processes rows, which can extend a write to three times the timeout.
- It leaves a silent server after 2 seconds. During a download it waits 10 seconds, because a server is silent
  while it encodes rows for many hosts.
- A member's daemon treats its replica as outdated when its own server has been silent for 10 seconds, because
  the other members can accept writes meanwhile.

After `db init --recover`, the members of the old cluster could return and continue as a second one. Each host
therefore reports which database it uses.
"""

import json
import time
from collections.abc import Callable, Iterator
from typing import Any

from ovs.db import idl
from ovsdbapp.backend.ovs_idl import idlutils

from vswitchctl.cluster.database.quorum import has_lost_quorum
from vswitchctl.compiler.gc_pause import without_collecting
from vswitchctl.drivers.full_disk import explain_failed_write
from vswitchctl.drivers.ovsdb.client import Client, ReplicaIdl
from vswitchctl.drivers.ovsdb.transaction import MAYBE_STORED, Command, DatabaseApi
from vswitchctl.drivers.ovsidl import CERTIFICATE_REMEDY, Identity
from vswitchctl.drivers.processes.database_copy import DURABLE_COMMIT
from vswitchctl.errors import ApplyError, Conflict, Forbidden, InternalError, Unreachable, VswitchctlError
from vswitchctl.intent.copies.saved_rows import UnsavedRows
from vswitchctl.intent.schema_file import DATABASE, schema_path
from vswitchctl.intent.scope import Scope
from vswitchctl.intent.tokens.replica import TokenReplica
from vswitchctl.intent.topologies.tables import (
    ACL,
    ACL_RULE,
    APPLIED,
    ARRIVAL,
    CLUSTER_RECORD,
    CONFIRMATION,
    GENERATION,
    GROUP,
    HOST,
    HOST_ADDRESS,
    HOST_REPORT_TABLES,
    LINE_SHIFTS,
    LINE_SHIFTS_REVISION,
    MAINTENANCE,
    MEMBER,
    NON_INTENT_TABLES,
    STATUS_COLUMNS,
    TOKENS,
    TOPOLOGY,
    UPGRADE_KEYS_GENERATION,
)
from vswitchctl.model.document.ovsdb_addresses import hosts_of
from vswitchctl.runtime.plurals import counted
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.settings import UNIX

MAX_BACKOFF_MS = 2000
"""The maximum delay between attempts to reconnect. The default of the ovs library is 8 seconds."""

PROBE_INTERVAL_MS = int(scaled(1000))
"""The inactivity probe interval for a database that has several servers.

The client probes a silent server after one interval, and disconnects after a second interval.
"""

LONG_PROBE_INTERVAL_MS = 5 * PROBE_INTERVAL_MS
"""The client uses this inactivity probe interval during a download, or if the database has only one server.

A server is silent while it encodes a large topology for many hosts. If the hosts disconnected during that
time, they would request the same rows again and overload the next server.
"""

ENTITIES_PER_SECOND = 300
"""The write speed that is assumed when calculating the timeout of a transaction.

The unit is topology objects, such as nodes and links, per second. The real speed is usually 3,000.
"""

TransactionCallback = Callable[[float, bool], None]
"""A callback that receives the duration of a transaction in seconds and whether it succeeded."""

SERVER_LOOKUP_INTERVAL = 1.0
"""While its server works, a client reads the addresses of the servers at most once in this many seconds."""

_POLICY_TABLES = frozenset((ACL.name, ACL_RULE.name, GROUP.name))
_POLICY_COLUMNS = frozenset(
    ("acls", "groups", "generation", "revision", LINE_SHIFTS, LINE_SHIFTS_REVISION, UPGRADE_KEYS_GENERATION)
)
"""An edit of ACLs or groups changes only these columns in the row of its topology."""


class IntentIdl(ReplicaIdl):
    """The in-memory replica of the topology database, which tracks the rows that change.

    If `only` names a host, the replica holds only that host's topologies. The replica must then request the
    rows of each new topology from the server.

    - `announced` is false if a topology has changed since the last call of `on_change`.
    - `policy_touched` takes its place for the changes of ACLs and groups.
    - `awaits_rows` is true while requested rows are missing. The replica must not be used during that time.
    - `touched` maps each changed row's UUID to its changed columns. An added or deleted row maps to None.
    - `member_changes` counts the changes to the rows of table Member.
    - `rewritten` is true if a row was added and then changed since the last `take_touched()`.
    - `unread` is true after any change. This includes a replaced database, which causes no row events.
    - `without_majority` is true if a server has lost quorum since the replica was last up to date.
    - `restored` is true while the rows come from this host's disk, because no server has replied yet.
    """

    def __init__(self, remote: str, identity: Identity, only: str = "") -> None:
        schema = json.loads(schema_path().read_text(encoding="utf-8"))
        del schema["tables"][GENERATION]["columns"]["text"]  # See text_rows.py.
        super().__init__(remote, idlutils.create_schema_helper(schema), identity, MAX_BACKOFF_MS)
        self.remote = remote
        self.locate_servers: Callable[[], str] | None = None
        self._next_server_lookup = 0.0
        self.without_majority = False
        self.touched: dict[Any, set[str] | None] = {}
        self.unread = True
        self.rewritten = False
        self.announced = True
        self.tokens_touched = False
        self.policy_touched = False
        self.worker_rows_touched = False
        self.member_changes = 0
        self.awaits_rows = False
        self._cluster_ids: frozenset[Any] = frozenset()
        self._was_loaded = False
        self._scope = Scope(self, only) if only else None
        self.report_lost = False
        self.reporting_host = ""
        self.restored = False
        self.unsaved = UnsavedRows()

    def notify(self, event: str, row: Any, updates: Any = None) -> None:
        """Record that a row was added, changed or deleted.

        The ovs library calls this method in the connection's thread with the lock held. For a changed row,
        `updates` names the changed columns.
        """
        table = row._table.name
        self.unsaved.note(table, row.uuid, None if updates is None else updates._data)
        self.tokens_touched |= table == TOKENS
        self.worker_rows_touched |= table in (ARRIVAL, CONFIRMATION)
        if table == MEMBER:
            self.member_changes += 1
        if event == idl.ROW_DELETE and table in (APPLIED, HOST):
            self.report_lost |= getattr(row, HOST_REPORT_TABLES[table]) == self.reporting_host
        if table == HOST_ADDRESS and (updates is None or "address" in updates._data):
            self.announced = False  # Exit hosts and DNS rules have flows for the addresses of all hosts.
        if table == HOST:  # Besides its address, a host's release decides whether equal paths share the load.
            self.announced = False
            self.unread = True
        if table == CLUSTER_RECORD and row.kind == MAINTENANCE:
            self.announced = False
            self.unread = True
        if table in NON_INTENT_TABLES or (updates is not None and set(updates._data) <= STATUS_COLUMNS):
            return
        if updates is None:  # The row was added or deleted.
            self.touched[row.uuid] = None
        else:
            earlier_columns = self.touched.get(row.uuid, set())
            if earlier_columns is None:
                self.rewritten = True
            else:
                self.touched[row.uuid] = earlier_columns.union(updates._data)
        is_new_version = (
            table == TOPOLOGY.name and updates is not None and updates._data.keys() <= _POLICY_COLUMNS
        )
        if table in _POLICY_TABLES or is_new_version:
            self.policy_touched = True
        else:
            self.announced = False
        self.unread = True

    @without_collecting
    def run(self) -> bool:
        """Process the messages from the server, and return whether the replica has changed.

        The reconnect delay is reset while the replica is up to date. If the server fails, the client
        therefore tries the next server immediately.
        """
        self._follow_servers()
        changed = super().run()
        self._follow_cluster()
        if self.state == idl.Idl.IDL_S_MONITORING:
            self.awaits_rows = self._scope is not None and self._scope.follow()
            self._was_loaded |= not self.awaits_rows
        else:
            self.unsaved.note_all()  # After a reconnect, the server can replace all rows without events.
        if self.restored and self._was_loaded:
            self.restored = False
            self.announced = False
            self.unread = True
        if self.in_step:
            self._session.reset_backoff()
            self.without_majority = False
        elif self.server_tables is not None:
            rows = self.server_tables["Database"].rows.values()
            self.without_majority |= any(
                row.name == DATABASE and row.model == idl.CLUSTERED and not row.connected for row in rows
            )
        self._session.reconnect.set_probe_interval(self._choose_probe_interval())
        return changed

    def _choose_probe_interval(self) -> int:
        """Return the inactivity probe interval in milliseconds, or 0 if the connection needs no probes."""
        if self._session.get_num_of_remotes() == 1:
            # A standalone server needs no probes, because nothing changes while it hangs. If the server of a
            # cluster member hangs, the other members keep writing, and this replica becomes outdated.
            is_standalone = self.remote.startswith(UNIX) and not self._cluster_ids
            return 0 if is_standalone else LONG_PROBE_INTERVAL_MS
        return LONG_PROBE_INTERVAL_MS if self.is_downloading else PROBE_INTERVAL_MS

    @property
    def is_downloading(self) -> bool:
        """Return whether this client is connected and is still waiting for rows that it has requested."""
        return self.is_connected() and self.state >= self.IDL_S_DATA_MONITOR_REQUESTED and not self.in_step

    def _follow_servers(self) -> None:
        """Switch to the current database servers after the members of the cluster have changed."""
        if self.locate_servers is None or (self.in_step and time.monotonic() < self._next_server_lookup):
            return
        self._next_server_lookup = time.monotonic() + SERVER_LOOKUP_INTERVAL
        remote = self.locate_servers()
        if remote != self.remote:
            self.remote = remote
            self._session.replace_remotes(remote.split(","))

    def _follow_cluster(self) -> None:
        """Reset the minimum Raft log index if the server belongs to a different cluster than before.

        Otherwise, the client would mistake the server for an outdated member of the old cluster.
        """
        rows = self.server_tables["Database"].rows.values() if self.server_tables is not None else ()
        cluster: frozenset[Any] = frozenset()
        for row in rows:
            if row.name == DATABASE:
                cluster = cluster.union(row.cid)
        if cluster and cluster != self._cluster_ids:
            self._cluster_ids = cluster
            self._min_index = 0

    @property
    def followed(self) -> str:
        """Return the ID of the replicated database.

        The ID is the UUID for a cluster, the address for an OVSDB relay, and '' for a local standalone
        database.
        """
        if self._cluster_ids:
            return str(next(iter(self._cluster_ids)))
        return "" if self.server.startswith(UNIX) else self.server

    @property
    def server(self) -> str:
        """Return the address of the server that this client currently uses."""
        return str(self._session.get_name())

    @property
    def is_standalone(self) -> bool:
        """Return whether the server stores the database by itself, unlike a member or a relay."""
        rows = self.server_tables["Database"].rows.values() if self.server_tables is not None else ()
        return any(row.name == DATABASE and row.model == "standalone" for row in rows)

    def has_ever_connected(self) -> bool:
        """Return whether the replica has been loaded completely at least once."""
        return self._was_loaded

    def take_touched(self) -> dict[Any, set[str] | None]:
        """Return the rows that changed since the last call. The caller must hold the connection's lock."""
        touched = self.touched
        self.touched = {}
        self.unread = False
        self.rewritten = False
        return touched

    @property
    def in_step(self) -> bool:
        return super().in_step and not self.awaits_rows


class IntentConnection(Client):
    """A connection to the intent database that runs transactions and reports changes.

    After a topology changes, the connection's thread calls `on_change` without holding the lock.
    """

    def __init__(
        self,
        replica: IntentIdl,
        timeout: float,
        on_change: Callable[[], None] | None,
        on_worker_rows: Callable[[], None] | None = None,
        on_policy: Callable[[], None] | None = None,
    ) -> None:
        super().__init__(replica, timeout, "the intent database")
        self.on_transaction: TransactionCallback = lambda seconds, succeeded: None
        self.on_stored: Callable[[], None] = lambda: None
        self.on_change = on_change
        self.on_worker_rows = on_worker_rows
        self.on_policy = on_policy or on_change
        self._topologies: set[Any] = set()
        self.tokens = TokenReplica()
        self.on_tokens: Callable[[], None] | None = None
        self.on_lost_report: Callable[[], None] | None = None
        self.on_unsaved: Callable[[], None] | None = None
        self.start()

    @property
    def remote(self) -> str:
        return str(self.idl.remote)

    def execute(self, command: IntentCommand) -> Any:
        """Run a command as one transaction, and return the command's result.

        Larger commands get a longer timeout. A failed transaction raises Unreachable, Conflict or ApplyError.
        """
        started = time.monotonic()
        succeeded = False
        try:
            timeout = self.timeout + scaled(command.entities // ENTITIES_PER_SECOND)
            _WriteIntentCommand(DatabaseApi(self), command).execute(
                check_error=True, log_errors=False, timeout=timeout
            )
            succeeded = True
            if command.is_durable:
                self.on_stored()
            return command.result
        finally:
            self.on_transaction(time.monotonic() - started, succeeded)

    def events(self) -> Iterator[Callable[[], None] | None]:
        """Yield the callbacks to run after the latest database update.

        Each of these events has a callback:
        - An API token changed.
        - A status report of this host was deleted.
        - The incoming VM migrations or the unconfirmed changes changed.
        - A topology changed, or only its ACLs and groups did.
        - Rows must be saved to this host's disk.
        """
        report_lost = self.idl.report_lost
        self.idl.report_lost = False
        if self.idl.in_step:
            touched = self.idl.tokens_touched
            self.idl.tokens_touched = False
            if self.tokens.look(self.idl.tables[TOKENS].rows, touched):
                yield self.on_tokens
        if report_lost:
            yield self.on_lost_report
        if self.idl.in_step and self.idl.worker_rows_touched:
            self.idl.worker_rows_touched = False
            yield self.on_worker_rows
        if self.idl.in_step:
            policy_touched = self.idl.policy_touched
            self.idl.policy_touched = False
            if self._intent_changed():
                yield self.on_change
            elif policy_touched:
                yield self.on_policy
        if self.idl.in_step and self.idl.unsaved.exist:
            yield self.on_unsaved

    def _intent_changed(self) -> bool:
        """Return whether the topologies have changed since the last call.

        The result is also true if a server has restarted with a different database.
        """
        topologies = set(self.idl.tables[TOPOLOGY.name].rows)
        changed = not self.idl.announced or topologies != self._topologies
        self.idl.announced = True
        self._topologies = topologies
        self.idl.unread |= changed
        return changed

    def wait_for_replica(self, *, or_restored: bool = False) -> None:
        """Wait until the replica has been loaded at least once, or raise Unreachable after the timeout.

        If `or_restored` is true, the rows from this host's disk are enough. The caller must hold the
        connection's lock.
        """

        def has_rows() -> bool:
            return bool(self.idl.has_ever_connected() or (or_restored and self.idl.restored))

        self.updated.wait_for(lambda: has_rows() or not self.is_running, self.timeout)
        if not (self.is_running and has_rows()):
            raise self.unreachable()

    def unreachable(self, consequence: str = "", seconds: float | None = None) -> Unreachable:
        """Return an error that explains why the database is not reachable.

        `seconds` is the timeout that expired, if that timeout differs from the default.
        """
        remedy = (
            "start the database with 'vswitchctl up', and see the log of its ovsdb-server to find out why "
            "it stopped"
        )
        if not self.remote.startswith(UNIX):
            remedy = "run 'vswitchctl db status' on a host that is a member of the database cluster"
        if not self.is_running:
            reason = "the connection to the database was closed"
        elif self.idl.without_majority:
            return self._without_majority(consequence)
        elif self.idl.server_tables is not None and not self.idl.has_ever_connected():
            reason = (
                f"a server is listening, but it does not serve the database '{DATABASE}' with the schema "
                "that this version of vswitchctl needs"
            )
        elif self.idl.identity.failure:
            reason = self.idl.identity.describe_failure("the server")
            remedy = CERTIFICATE_REMEDY
        elif not self.idl.in_step:
            reason = "no server responds at that address"
        elif has_lost_quorum(self.remote, DATABASE):
            return self._without_majority(consequence)
        else:
            reason = f"the server did not reply within {counted(seconds or self.timeout, 'second')}"
        return Unreachable(
            _join_sentences(f"the intent database at {self.remote} is not reachable: {reason}", consequence),
            remedy,
        )

    def _without_majority(self, consequence: str) -> Unreachable:
        return Unreachable(
            _join_sentences(
                f"the intent database at {self.remote} does not accept writes, because it cannot reach a "
                "majority of its cluster",
                consequence,
            ),
            (
                "run 'vswitchctl db status' to see which cluster members are missing (existing networks "
                "keep working)"
            ),
        )

    def refusal(self, txn: Any) -> VswitchctlError:
        """Convert a failed database transaction into an exception.

        Temporary errors are returned, so that the caller can retry. Permanent errors are raised.
        """
        try:
            error = json.loads(txn.get_error())
        except ValueError:
            # The ovs library gives neither a conflict nor a cancelled request any details. A relay that loses
            # its member cancels what it has forwarded (`ovsdb_txn_forward_cancel` in transaction-forward.c).
            return self.unreachable(MAYBE_STORED)
        reason = f"{error.get('error')}: {error.get('details', '')}"
        # This error comes from role-based access control. See RBAC in ovsdb-server(1).
        if error.get("error") == "permission error":
            raise Forbidden(
                (
                    "this host is not a member of the database cluster, so the database allows this "
                    "host to write only its own status"
                ),
                (
                    "send the request to the daemon of a host that is a member of the database cluster: "
                    f"{', '.join(hosts_of(self.remote))}"
                ),
            )
        fault = explain_failed_write(error, is_local=self.remote.startswith(UNIX))
        if fault is not None:
            raise ApplyError(f"the intent database cannot store the change: {fault.reason}", fault.remedy)
        if error.get("error") != "constraint violation":
            raise ApplyError(
                f"the intent database refused the change: {reason}",
                "see the log of the intent database's ovsdb-server",
            )
        if " for index on " not in error.get("details", ""):
            raise InternalError(f"the intent database refused the change: {reason}")
        return Conflict(
            f"the intent database refused the change: {reason}", "rename the object that the error mentions"
        )


class IntentCommand:
    """The base class for commands that change the topology database in one transaction.

    `entities` counts the objects to write or delete. A larger count extends the timeout.
    """

    entities: int = 0
    result: Any = None
    is_durable: bool = True
    """Only a report that the daemon writes again after a boot may be lost in a power cut."""

    def run_idl(self, txn: Any) -> None:
        """Add the command's changes to `txn`. This method runs again if another client commits first."""
        raise NotImplementedError


class _WriteIntentCommand(Command):
    """Runs an `IntentCommand` in a transaction while the garbage collector is paused."""

    def __init__(self, api: DatabaseApi, command: IntentCommand) -> None:
        super().__init__(api)
        self._command = command

    @without_collecting
    def run_idl(self, txn: Any) -> None:
        self._command.run_idl(txn)
        # A cluster needs no such request, and its filter would refuse it.
        if self._command.is_durable and txn.idl.is_standalone:
            txn.add_op(DURABLE_COMMIT)


def _join_sentences(*sentences: str) -> str:
    """Join the sentences that are not empty."""
    return ". ".join(filter(None, sentences))
