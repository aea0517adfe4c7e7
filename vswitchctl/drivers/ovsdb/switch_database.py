"""A live replica of the columns in use of Open vSwitch's database, and transactions on it."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final
from uuid import UUID

from ovs.db import idl

from vswitchctl.drivers.ovsdb.client import Client, ReplicaIdl
from vswitchctl.drivers.ovsdb.place import start_remedy
from vswitchctl.drivers.ovsdb.replica_schema import idl_schema
from vswitchctl.drivers.ovsidl import Identity
from vswitchctl.errors import Unreachable, VswitchctlError
from vswitchctl.settings import UNIX, answers
from vswitchctl.time_scale import scaled

LOG = logging.getLogger(__name__)

CONTACT_SECONDS: Final = scaled(5.0)
"""How long a call waits for an expected connection: see `SwitchDatabase.require_contact`."""

MAX_BYTES: Final = 64 * 2**20
"""Maximum received from a remote machine on one connection; then it reconnects. 10,000 ports take 15 MB."""

HOSTILE = (AssertionError, AttributeError, LookupError, TypeError, ValueError)
"""Exceptions of ovs' library on valid JSON that violates the OVSDB protocol."""


class _Idl(ReplicaIdl):
    """A replica of a machine that is not trusted.

    Its data is limited to MAX_BYTES, and an invalid message ends only the connection.
    """

    def __init__(self, locate: Callable[[], str], on_row: Callable[[UUID], None], identity: Identity) -> None:
        remote = locate()
        self._far = not remote.startswith(UNIX)
        schema = idl.SchemaHelper(None, idl_schema())
        super().__init__(remote, schema, identity, max_bytes=MAX_BYTES if self._far else 0)
        self._session.locate = locate
        self._on_row = on_row

    def restart_fsm(self) -> None:
        """Start a connection. Rows of a remote machine are dropped, so that all are from this connection."""
        if self._far:
            for table in self.tables.values():
                table.rows.clear()
            self.last_id = str(UUID(int=0))
        super().restart_fsm()

    def run(self) -> bool:
        try:
            return super().run()
        except HOSTILE as error:
            name = self._session.get_name()
            LOG.warning(
                "the server at %s violates the OVSDB protocol: %s: %s", name, type(error).__name__, error
            )
            self.force_reconnect()
            return True

    def notify(self, event: str, row: Any, updates: Any = None) -> None:
        self._on_row(row.uuid)


@dataclass(frozen=True, slots=True)
class TransactionResult:
    """The result of a transaction. error: the database's answer, a JSON text, where it refused.

    next_cfg: the configuration number that ovs-vswitchd confirms in cur_cfg; None where nothing changed.
    """

    error: str | None
    next_cfg: int | None


class _Refused(Exception):
    """The database's answer to a transaction, a JSON text."""


class SwitchDatabase(Client):
    """The replica of the database at `remote` ('unix:PATH', 'tcp:ADDRESS:PORT'); reconnects by itself.

    remote: or a function that returns it, called for each attempt to connect.
    on_change: called by the connection's thread after any change and on every connect and loss; no I/O there.
    timeout: seconds that one call may take before it raises Unreachable.
    """

    patient = False

    def __init__(
        self,
        remote: str | Callable[[], str],
        on_change: Callable[[], None] | None,
        on_row: Callable[[UUID], None],
        timeout: float,
        identity: Identity,
    ) -> None:
        self._locate: Callable[[], str] = remote if callable(remote) else lambda: remote
        self._on_change = on_change
        self._seen = 0, False
        self._first_contact_until = time.monotonic() + CONTACT_SECONDS
        super().__init__(_Idl(self._locate, on_row, identity), timeout, "Open vSwitch's database")
        self.start()

    @property
    def remote(self) -> str:
        return self._locate()

    @property
    def seqno(self) -> int:
        """Sequence number, which increases with every change of the replica."""
        return int(self.idl.change_seqno)

    def events(self) -> Iterator[Callable[[], None] | None]:
        before, self._seen = self._seen, (self.seqno, self.idl.in_step)
        if self._seen != before:
            yield self._on_change

    def require_contact(self) -> None:
        """Raise Unreachable unless the replica is live.

        Waits where a connection is expected: always for a local server that listens, as after its restart;
        for a remote one only for the first connection.
        """
        if self.idl.in_step:
            return
        remote = self.remote
        if remote.startswith(UNIX):
            patience = CONTACT_SECONDS if answers(Path(remote.removeprefix(UNIX))) else 0.0
        else:
            patience = self._first_contact_until - time.monotonic()
        with self.updated:
            if not self.updated.wait_for(lambda: self.idl.in_step, max(patience, 0.0)):
                raise self.unreachable()

    def transact(self, build: Callable[[Any], None]) -> TransactionResult:
        """Run one transaction. `build(transaction)` sets rows; a retry calls it again with current rows.

        Raises Unreachable where the server is gone or silent; the transaction may have been committed or not.
        """
        self.require_contact()
        try:
            done = self.write(build, self.timeout)
        except _Refused as refused:
            return TransactionResult(str(refused), None)
        return TransactionResult(
            None, done.get_increment_new_value() if done.commit() == done.SUCCESS else None
        )

    def refusal(self, txn: Any) -> VswitchctlError:
        if txn.commit() == txn.TRY_AGAIN:
            return self.unreachable()
        raise _Refused(txn.get_error())

    def wait_past(self, seqno: int, deadline: float) -> bool:
        """Sleep until the replica differs from `seqno` or is lost; False after the (monotonic) deadline."""
        with self.updated:
            return self.updated.wait_for(
                lambda: self.seqno != seqno or not self.idl.in_step, deadline - time.monotonic()
            )

    def unreachable(self, consequence: str = "", seconds: float | None = None) -> Unreachable:
        remote = self.remote
        if remote.startswith(UNIX):
            return Unreachable(f"{self.name} at {remote} does not answer", start_remedy(remote))
        return Unreachable(
            self.idl.identity.describe_failure(f"{self.name} at {remote}")
            or f"{self.name} at {remote} does not answer",
            "check that the remote switch is running and that its ovsdb-server listens on that address",
        )
