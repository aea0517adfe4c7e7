"""Maintain a live replica of the Open vSwitch database, and run transactions on that database."""

import json
import logging
import time
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any, Final
from uuid import UUID

from ovs.db import idl

from vswitchctl.drivers.ovsdb.client import Client, ReplicaIdl
from vswitchctl.drivers.ovsdb.ovs_locations import start_remedy
from vswitchctl.drivers.ovsdb.replica_schema import SCHEMA, idl_schema
from vswitchctl.drivers.ovsdb.transaction import Command, DatabaseApi
from vswitchctl.drivers.ovsidl import Identity
from vswitchctl.errors import Unreachable, VswitchctlError
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.settings import UNIX, answers

LOG = logging.getLogger(__name__)

CONNECT_TIMEOUT: Final = scaled(5.0)
"""A read or write waits at most this many seconds for the connection to Open vSwitch's database."""

MAX_BYTES: Final = 64 * 2**20
"""The maximum number of bytes that a remote switch may send on one OVSDB connection.

If the switch sends more, the client reconnects. For comparison, the rows of 10,000 ports take 15 MB.
"""

PROTOCOL_ERRORS = (AssertionError, AttributeError, LookupError, TypeError, ValueError)
"""The library `ovs` raises these exceptions if a message is valid JSON but violates the OVSDB protocol."""


class _Idl(ReplicaIdl):
    """Maintains a local copy of a switch's database, with protection against a misbehaving server.

    A remote server may send at most MAX_BYTES per connection. An invalid message only causes a reconnect.
    """

    def __init__(
        self,
        locate: Callable[[], str],
        on_row: Callable[[UUID], None],
        identity: Identity,
        schema: dict[str, Any],
    ) -> None:
        remote = locate()
        self._is_remote = not remote.startswith(UNIX)
        helper = idl.SchemaHelper(None, idl_schema(schema))
        super().__init__(remote, helper, identity, max_bytes=MAX_BYTES if self._is_remote else 0)
        self._session.locate = locate
        self._on_row = on_row

    def restart_fsm(self) -> None:
        """Synchronize the local copy of the database after connecting.

        If the switch is on another host, the local copy is discarded and downloaded again.
        """
        if self._is_remote:
            for table in self.tables.values():
                table.rows.clear()
            self.last_id = str(UUID(int=0))
        super().restart_fsm()

    def run(self) -> bool:
        try:
            return super().run()
        except PROTOCOL_ERRORS as error:
            name = self._session.get_name()
            LOG.warning(
                "the server at %s violates the OVSDB protocol: %s: %s", name, type(error).__name__, error
            )
            self.force_reconnect()
            return True

    def notify(self, event: str, row: Any, updates: Any = None) -> None:
        self._on_row(row.uuid)


class TransactionRefused(Exception):
    """The database replied to a transaction with an error object (RFC 7047 section 3.1)."""

    def __init__(self, reply: str) -> None:
        super().__init__(reply)
        self.fields = json.loads(reply)
        self.error = self.fields.get("error")
        self.details = self.fields.get("details")


class SwitchDatabase(Client):
    """Maintains a replica of an Open vSwitch database, and reconnects automatically.

    - `remote` is 'unix:PATH', 'tcp:ADDRESS:PORT', or a function that returns such an address. The function is
      called for each connection attempt.
    - `on_change` is called in the connection's thread whenever the replica changes, connects or disconnects.
      The callback must not do any I/O.
    - `timeout` is the number of seconds after which a call raises Unreachable.
    """

    waits_for_reconnect = False

    def __init__(
        self,
        remote: str | Callable[[], str],
        on_change: Callable[[], None] | None,
        on_row: Callable[[UUID], None],
        timeout: float,
        identity: Identity,
        schema: dict[str, Any] = SCHEMA,
    ) -> None:
        self._locate: Callable[[], str] = remote if callable(remote) else lambda: remote
        self._on_change = on_change
        self._seen = 0, False  # The values of `seqno` and `in_step` at the last call of `events`.
        self._first_contact_until = time.monotonic() + CONNECT_TIMEOUT
        super().__init__(_Idl(self._locate, on_row, identity, schema), timeout, "Open vSwitch's database")
        self.start()

    @property
    def remote(self) -> str:
        return self._locate()

    @property
    def seqno(self) -> int:
        """Return a counter that increases whenever the local copy of the database changes."""
        return int(self.idl.change_seqno)

    def events(self) -> Iterator[Callable[[], None] | None]:
        before = self._seen
        self._seen = (self.seqno, self.idl.in_step)
        if self._seen != before:
            yield self._on_change

    def require_contact(self) -> None:
        """Raise Unreachable unless the client is connected and has received the whole database.

        In two cases, the method first waits briefly for the connection:

        - The server is local and its socket is listening, for example just after a restart.
        - The server is remote and the client has only just been created.
        """
        if self.idl.in_step:
            return
        remote = self.remote
        if remote.startswith(UNIX):
            timeout = CONNECT_TIMEOUT if answers(Path(remote.removeprefix(UNIX))) else 0.0
        else:
            timeout = self._first_contact_until - time.monotonic()
        with self.updated:
            if not self.updated.wait_for(lambda: self.idl.in_step, max(timeout, 0.0)):
                raise self.unreachable()

    def commit(self, commands: Iterable[Command]) -> None:
        """Run the commands in one transaction. Raises TransactionRefused if the database rejects it.

        Raises Unreachable if the server does not reply. It is then unknown whether the change was stored.
        """
        self.require_contact()
        with DatabaseApi(self).transaction() as transaction:
            transaction.extend(commands)

    def refusal(self, txn: Any) -> VswitchctlError:
        # On a finished transaction, `commit` only returns the status.
        if txn.commit() == txn.TRY_AGAIN:
            return self.unreachable()
        raise TransactionRefused(txn.get_error())

    def wait_past(self, seqno: int, deadline: float) -> bool:
        """Wait until the database's sequence number differs from `seqno`, or the connection is lost.

        Return False on a timeout. `deadline` is a timestamp from `time.monotonic`.
        """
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
