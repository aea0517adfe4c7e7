"""The connection to the intent database: its replica, its transactions, and why it is not reachable."""

from __future__ import annotations

import json
import logging
import time
from collections.abc import Callable, Iterator
from typing import Any
from uuid import UUID

from ovs.db import idl
from ovsdbapp.backend.ovs_idl import idlutils

from vswitchctl.cluster.quorum import has_lost_quorum
from vswitchctl.compiler.gc_pause import without_collecting
from vswitchctl.drivers.ovsdb.client import Client, ReplicaIdl
from vswitchctl.drivers.ovsdb.transaction import Command, DatabaseApi
from vswitchctl.drivers.ovsidl import CERTIFICATE_REMEDY, Identity
from vswitchctl.errors import ApplyError, Conflict, Forbidden, InternalError, Unreachable, VswitchctlError
from vswitchctl.intent.scope import Scope
from vswitchctl.intent.server import DATABASE, schema_path
from vswitchctl.intent.tables import (
    APPLIED,
    ARRIVAL,
    ASIDE,
    HOST,
    SAID_BY_HOSTS,
    STATUS_COLUMNS,
    TOKENS,
    TOPOLOGY,
)
from vswitchctl.intent.token_replica import TokenReplica
from vswitchctl.model.document.ovsdb_addresses import hosts_of
from vswitchctl.plurals import counted
from vswitchctl.settings import UNIX
from vswitchctl.time_scale import scaled

LOG = logging.getLogger(__name__)

MAX_BACKOFF_MS = 2000
"""Maximum back-off of reconnects. ovs' default is 8 s."""

PROBE_MS = int(scaled(1000))
"""Probe interval with several servers: a silent one is probed after it, and left after as long again."""

ENTITIES_PER_SECOND = 300
"""Minimum speed of a transaction, which extends its timeout. The usual speed is 3,000."""

Transacted = Callable[[float, bool], None]
"""Called after every transaction: its duration in seconds, and whether it succeeded."""


class IntentIdl(ReplicaIdl):
    """The replica.

    `touched`: rows of intent that changed since the last `take_touched()`, by UUID, with the changed columns;
    None for a row added or deleted. `rewritten`: whether one of these was changed after it was added.
    `unread`: whether anything changed since then, also where another database replaced this one, which sends
    no row events. `without_majority`: whether a server reported to have no quorum since the replica was last
    in step.

    With `only`, a host, it holds that host's topologies alone. The rows of a new one have to be requested:
    until all have come the replica is `half`, and must not be read, reported from or written by.
    """

    def __init__(self, remote: str, identity: Identity, only: str = "") -> None:
        schema = idlutils.create_schema_helper(json.loads(schema_path().read_text(encoding="utf-8")))
        super().__init__(remote, schema, identity, MAX_BACKOFF_MS)
        if self._session.get_num_of_remotes() > 1:
            self._session.reconnect.set_probe_interval(PROBE_MS)
        self.remote = remote
        self.without_majority = False
        self.touched: dict[Any, set[str] | None] = {}
        self.unread = True
        self.rewritten = False
        self.announced = True
        self.tokens_touched = False
        self.arrivals_touched = False
        self.half = False
        self._cluster: frozenset[Any] = frozenset()
        self._was_whole = False
        self._scope = Scope(self, only) if only else None
        self.report_lost = False
        self.reporting_host = ""

    def notify(self, event: str, row: Any, updates: Any = None) -> None:
        """Called for each changed row, in the connection's thread, with the lock held.

        updates: on a change, a row of the changed columns' old values.
        """
        table = row._table.name
        self.tokens_touched |= table == TOKENS
        self.arrivals_touched |= table == ARRIVAL
        if event == idl.ROW_DELETE and table in (APPLIED, HOST):
            self.report_lost |= getattr(row, SAID_BY_HOSTS[table]) == self.reporting_host
        if table in ASIDE or (updates is not None and set(updates._data) <= STATUS_COLUMNS):
            return
        columns = None if updates is None else set(updates._data)
        before = self.touched.get(row.uuid, columns)
        self.rewritten |= columns is not None and before is None
        self.touched[row.uuid] = None if columns is None or before is None else columns | before
        self.announced, self.unread = False, True

    @without_collecting
    def run(self) -> bool:
        """As ovs' own; where the server is lost, connects to the next at once."""
        changed = super().run()
        self._follow_cluster()
        if self.state == idl.Idl.IDL_S_MONITORING:
            self.half = self._scope is not None and self._scope.follow()
            self._was_whole |= not self.half
        if self.in_step:
            self._session.reset_backoff()
            self.without_majority = False
        elif self.server_tables is not None:
            rows = self.server_tables["Database"].rows.values()
            self.without_majority |= any(
                row.name == DATABASE and row.model == idl.CLUSTERED and not row.connected for row in rows
            )
        return changed

    def _follow_cluster(self) -> None:
        """Reset the log index for another cluster, which would else look like a member that is behind."""
        rows = self.server_tables["Database"].rows.values() if self.server_tables is not None else ()
        cluster = frozenset(id for row in rows if row.name == DATABASE for id in row.cid)
        if cluster and cluster != self._cluster:
            self._cluster, self._min_index = cluster, 0

    @property
    def followed(self) -> str:
        """Identity of the database: the UUID of the member's cluster, or the remote where a relay gives none.

        '' for a file of this host alone.
        """
        if self._cluster:
            return str(next(iter(self._cluster)))
        remote = str(self._session.get_name())
        return "" if remote.startswith(UNIX) else remote

    def has_ever_connected(self) -> bool:
        """Whether the replica was ever complete."""
        return self._was_whole

    def take_touched(self) -> dict[Any, set[str] | None]:
        """Return `touched` and empty it. The lock must be held."""
        touched, self.touched = self.touched, {}
        self.unread = self.rewritten = False
        return touched

    @property
    def in_step(self) -> bool:
        return super().in_step and not self.half


class IntentConnection(Client):
    """on_change is called in the replica's thread, without the lock, after intent has changed."""

    def __init__(
        self,
        replica: IntentIdl,
        timeout: float,
        on_change: Callable[[], None] | None,
        on_arrivals: Callable[[], None] | None = None,
    ) -> None:
        super().__init__(replica, timeout, "the intent database")
        self.remote = replica.remote
        self.on_transaction: Transacted = lambda seconds, done: None
        self.on_change = on_change
        self.on_arrivals = on_arrivals
        self._topologies: set[Any] = set()
        self.tokens = TokenReplica()
        self.on_tokens: Callable[[], None] | None = None
        self.on_lost_report: Callable[[], None] | None = None
        self.start()

    def execute(self, command: IntentCommand) -> Any:
        """The result of a command, run as one transaction: the more entities, the later its deadline.

        Raises what the command raises, Unreachable, Conflict, ApplyError.
        """
        started, done = time.monotonic(), False
        try:
            timeout = self.timeout + scaled(command.entities // ENTITIES_PER_SECOND)
            _WriteIntentCommand(DatabaseApi(self), command).execute(
                check_error=True, log_errors=False, timeout=timeout
            )
            done = True
            return command.result
        finally:
            self.on_transaction(time.monotonic() - started, done)

    def events(self) -> Iterator[Callable[[], None] | None]:
        """Those of changed tokens, a deleted report of this host, coming guests, and changed intent."""
        report_lost, self.idl.report_lost = self.idl.report_lost, False
        if self.idl.in_step:
            touched, self.idl.tokens_touched = self.idl.tokens_touched, False
            if self.tokens.look(self.idl.tables[TOKENS].rows, touched):
                yield self.on_tokens
        if report_lost:
            yield self.on_lost_report
        if self.idl.in_step and self.idl.arrivals_touched:
            self.idl.arrivals_touched = False
            yield self.on_arrivals
        if self.idl.in_step and self._intent_changed():
            yield self.on_change

    def _intent_changed(self) -> bool:
        """True once for every batch of changes, also where a server came back with another database."""
        topologies = set(self.idl.tables[TOPOLOGY.name].rows)
        changed = not self.idl.announced or topologies != self._topologies
        self.idl.announced, self._topologies = True, topologies
        self.idl.unread |= changed
        return changed

    def wait_for_replica(self) -> None:
        """Wait until there is a replica, however old. Raises Unreachable. The lock must be held."""
        self.updated.wait_for(lambda: self.idl.has_ever_connected() or not self.is_running, self.timeout)
        if not (self.is_running and self.idl.has_ever_connected()):
            raise self.unreachable()

    def unreachable(self, consequence: str = "", seconds: float | None = None) -> Unreachable:
        """The error after a timeout. seconds: its length, where it is not the usual."""
        remedy = (
            "start the database with 'vswitchctl up', and see the log of its ovsdb-server to find out why "
            "it stopped"
        )
        if not self.remote.startswith(UNIX):
            remedy = "run 'vswitchctl db status' on a host that is a member of the database cluster"
        if not self.is_running:
            why = "the connection to the database was closed"
        elif self.idl.server_tables is not None and not self.idl.has_ever_connected():
            why = (
                f"a server is listening, but it does not serve the database '{DATABASE}' with the schema "
                "that this version of vswitchctl needs"
            )
        elif self.idl.without_majority:
            return self._without_majority(consequence)
        elif self.idl.identity.failure:
            why, remedy = self.idl.identity.describe_failure("the server"), CERTIFICATE_REMEDY
        elif not self.idl.in_step:
            why = "no server responds at that address"
        elif has_lost_quorum(self.remote, DATABASE):
            return self._without_majority(consequence)
        else:
            why = f"the server did not reply within {counted(seconds or self.timeout, 'second')}"
        return Unreachable(
            _sentences(f"the intent database at {self.remote} is not reachable: {why}", consequence), remedy
        )

    def _without_majority(self, consequence: str) -> Unreachable:
        return Unreachable(
            (
                _sentences(
                    (
                        f"the intent database at {self.remote} does not accept writes, because it cannot "
                        "reach a majority of its cluster"
                    ),
                    consequence,
                )
            ),
            (
                "run 'vswitchctl db status' to see which cluster members are missing (existing networks "
                "keep working)"
            ),
        )

    def refusal(self, txn: Any) -> VswitchctlError:
        """See `Client.refusal`. Raises ApplyError, Forbidden for rows that are not this host's."""
        if txn.commit() != txn.ERROR:
            return ApplyError("another client changed the intent database at the same time", "try again")
        error = json.loads(txn.get_error())
        said = f"{error.get('error')}: {error.get('details', '')}"
        if error.get("error") == "permission error":  # ovsdb-server(1), RBAC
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
        if error.get("error") != "constraint violation":
            raise ApplyError(
                f"the intent database refused the change: {said}",
                "see the log of the intent database's ovsdb-server",
            )
        if " for index on " not in error.get("details", ""):
            raise InternalError(f"the intent database refused the change: {said}")
        return Conflict(
            f"the intent database refused the change: {said}", "rename the object that the error mentions"
        )


class IntentCommand:
    """One transaction. entities: number stored or deleted, which extends the deadline.

    row, revision: of the topology that it has written rows of; 0 where it has written none.
    """

    entities: int = 0
    result: Any = None
    row: UUID | None = None
    revision: int = 0

    def run_idl(self, txn: Any) -> None:
        """Compute the changes on the replica; runs again whenever another client was faster."""
        raise NotImplementedError


class _WriteIntentCommand(Command):
    """Runs an `IntentCommand` in a transaction while the garbage collector is paused."""

    def __init__(self, api: DatabaseApi, command: IntentCommand) -> None:
        super().__init__(api)
        self.run_idl = without_collecting(command.run_idl)


def _sentences(*sentences: str) -> str:
    """Join the sentences that are not empty."""
    return ". ".join(filter(None, sentences))
