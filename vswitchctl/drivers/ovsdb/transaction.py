"""Run OVSDB transactions with a deadline, so that a hung database server cannot block the daemon."""

import queue
import time
from collections.abc import Iterator
from contextlib import contextmanager
from math import inf
from typing import Any, Final

from ovs.db import idl
from ovsdbapp.api import API
from ovsdbapp.backend.ovs_idl import Backend
from ovsdbapp.backend.ovs_idl.command import BaseCommand
from ovsdbapp.backend.ovs_idl.transaction import Transaction
from ovsdbapp.exceptions import TimeoutException

from vswitchctl.drivers.ovsdb.client import Client
from vswitchctl.errors import ApplyError, VswitchctlError
from vswitchctl.runtime.time_scale import scaled

MAX_SERVERS_TRIED: Final = 3
"""The number of servers that can be tried within a transaction's timeout.

Each server gets an equal share of the time, so that a hung server cannot use all of it. For example, an OVSDB
relay (ovsdb(7)) hangs for 30 seconds after losing its upstream server.
"""

MAX_ATTEMPTS: Final = 50
"""A transaction is attempted at most this many times if it conflicts with other clients.

Retrying makes progress, because one of the competing clients succeeds each time.
"""

GRACE_TIMEOUT: Final = scaled(1.0)
"""After a transaction times out, the caller waits this many more seconds for a detailed error."""

MAX_TIMEOUT_FACTOR: Final = 3
"""A transaction's timeout is extended while the client is busy, but at most by this factor."""

MAYBE_STORED: Final = "It is unknown whether the change was stored"


class Command(BaseCommand):  # type: ignore[misc]
    """The base class of vswitchctl's OVSDB commands.

    A command's method `run_idl` runs again whenever its transaction is retried.
    """

    def __repr__(self) -> str:
        """Return only the class name, because the command's arguments can be too large to log."""
        return type(self).__name__

    __str__ = __repr__


class DatabaseApi(Backend, API):  # type: ignore[misc]
    """Offers ovsdbapp's generic commands, such as `db_create` and `db_set`, for one database."""

    # Give each instance its own connection, because ovsdbapp shares one connection by default.
    ovsdb_connection: Any = None

    def __init__(self, client: Client) -> None:
        super().__init__(client, start=False, auto_index=False)

    def create_transaction(
        self, check_error: bool = True, log_errors: bool = False, *, timeout: float | None = None
    ) -> DeadlineTransaction:
        """Return a new transaction. The transaction always raises its errors, and never logs them."""
        return DeadlineTransaction(self, self.ovsdb_connection, timeout, check_error=True, log_errors=False)


class DeadlineTransaction(Transaction):  # type: ignore[misc]
    """An OVSDB transaction that has a timeout and does not block readers.

    The base class from ovsdbapp holds the database lock until the server replies. With that class, a hung
    server would block all readers forever.

    The timeout does not run while the client builds the transaction or processes data from the server. The
    server sends all changed rows before its reply, and a busy host can take many seconds to process them.
    """

    ovsdb_connection: Client

    def commit(self) -> list[Any]:
        """Commit the transaction in the connection's thread, and return the results of its commands.

        Raises Unreachable on a timeout. The timeout includes the wait for earlier transactions. Raises
        ApplyError after too many conflicts with other clients. Other errors are passed on to the caller.
        """
        client = self.ovsdb_connection
        if not client.is_running:
            raise client.unreachable()
        self._started = time.monotonic()
        self._busy_seconds = 0.0
        self._busy_since: float | None = None
        try:
            client.queue_txn(self)
            results = self._await_results()
        except (TimeoutException, queue.Empty) as error:
            raise client.unreachable(MAYBE_STORED, self._allowed_seconds) from error
        if isinstance(results, Exception):
            raise results
        return results

    def _await_results(self) -> list[Any] | Exception:
        """Return the results from the connection's thread. Raises queue.Empty on a timeout."""
        while True:
            try:
                remaining = self._deadline + GRACE_TIMEOUT - time.monotonic()
                results: list[Any] | Exception = self.results.get(timeout=max(0.0, remaining))
                return results
            except queue.Empty:
                # The deadline moves while the client is busy, so it may not have passed yet.
                if time.monotonic() >= self._deadline + GRACE_TIMEOUT:
                    raise

    @property
    def _deadline(self) -> float:
        busy_since = self._busy_since
        busy_seconds = self._busy_seconds + (0.0 if busy_since is None else time.monotonic() - busy_since)
        return self._started + float(min(self.timeout + busy_seconds, MAX_TIMEOUT_FACTOR * self.timeout))

    @property
    def _allowed_seconds(self) -> float:
        """Return the timeout plus the whole seconds by which it has been extended."""
        extension = self._deadline - self._started - self.timeout
        return float(self.timeout + int(extension))

    @contextmanager
    def _timeout_paused(self) -> Iterator[None]:
        self._busy_since = busy_since = time.monotonic()
        try:
            yield
        finally:
            self._busy_seconds += time.monotonic() - busy_since
            self._busy_since = None

    def do_commit(self) -> list[Any]:
        """Send the transaction, and retry it if it conflicts with another client's change.

        This method runs in the thread of the database connection.
        """
        client = self.ovsdb_connection
        replica = client.idl
        for attempt in range(MAX_ATTEMPTS):
            # Send nothing after the deadline, because the caller may already have made another change.
            # `_wait_for_server` raises an error if the deadline has passed or the client has stopped.
            while not (replica.in_step and client.is_running and time.monotonic() < self._deadline):
                self._wait_for_server(MAYBE_STORED if attempt else "")
            seqno = replica.change_seqno
            txn = self._attempt()
            status = txn.commit()
            if status == txn.SUCCESS:
                self.post_commit(txn)
            if status in (txn.SUCCESS, txn.UNCHANGED):
                return [command.result for command in self.commands]
            if replica.change_seqno != seqno:
                # The transaction was based on outdated rows, so retry it with the current rows.
                continue
            # Wait for a database update before retrying, because the local copy may be outdated.
            refusal = client.refusal(txn)
            while replica.change_seqno == seqno:
                self._wait_for_server(MAYBE_STORED, refusal)
        raise ApplyError(
            (
                f"the write to {client.name} failed {MAX_ATTEMPTS} times, because other clients changed "
                "the database at the same time"
            ),
            "try again",
        )

    def _attempt(self) -> idl.Transaction:
        """Make one attempt at the transaction: build it, send it to the server, and wait for the reply."""
        replica = self.ovsdb_connection.idl
        with self._timeout_paused(), self.ovsdb_connection.lock:
            txn = idl.Transaction(replica)
            try:
                for command in self.commands:
                    command.run_idl(txn)
            except BaseException:
                txn.abort()
                raise
            txn.commit()
            # Free the request's memory before the reply arrives, because both can be large.
            txn._operations = []
        next_server_time = time.monotonic() + self.timeout / MAX_SERVERS_TRIED
        # Only the first call of `commit` sends the transaction. Later calls return its status.
        while txn.commit() == txn.INCOMPLETE:
            busy_before = self._busy_seconds
            seqno = replica.change_seqno
            self._wait_for_server(MAYBE_STORED, until=next_server_time)
            if replica.change_seqno != seqno:  # The server has sent rows, so it does not hang.
                next_server_time += self._busy_seconds - busy_before
            # Check for the reply again before switching servers, because a busy client may read it late.
            if time.monotonic() >= next_server_time and txn.commit() == txn.INCOMPLETE:
                replica.try_next_server()
                next_server_time = inf  # An attempt switches servers only once.
        return txn

    def _wait_for_server(
        self, consequence: str = "", refusal: VswitchctlError | None = None, until: float = inf
    ) -> None:
        """Wait for data from the database server, and process it. Raises Unreachable on a timeout.

        `refusal` is the server's error from an earlier attempt, if any. If the wait times out while the
        client is still connected, that error is raised instead of Unreachable.
        """
        client = self.ovsdb_connection
        is_lost = not client.waits_for_reconnect and not client.idl.in_step
        if is_lost or time.monotonic() >= self._deadline or not client.is_running:
            if refusal is not None and client.idl.in_step:
                raise refusal
            raise client.unreachable(consequence, self._allowed_seconds)
        client.block(min(self._deadline, until))
        with self._timeout_paused():
            client.pump()
