"""Implement an OVSDB client (RFC 7047) that maintains a local copy of a database.

A background thread updates the copy, sends queued transactions, and reconnects automatically.

Hold the client's `lock` while reading the copy. When waiting for the server, release the lock and use a
timeout.
"""

import logging
import time
from collections.abc import Callable, Iterable
from threading import Condition, Thread
from typing import Any

from ovs.db import idl
from ovs.poller import POLLIN, Poller
from ovsdbapp.backend.ovs_idl import connection

from vswitchctl.drivers.ovsidl import Identity, QuickParser, adopt, use_quick_rows
from vswitchctl.errors import Unreachable, VswitchctlError

LOG = logging.getLogger(__name__)

MIN_BACKOFF_MS = 1000
"""The delay in milliseconds before reconnecting, which is the minimum that ovs/reconnect.py allows."""


class ReplicaIdl(QuickParser, connection.OvsdbIdl):  # type: ignore[misc]
    """The local copy of an OVSDB database. `identity` provides the TLS client certificate."""

    _session: Any

    def __init__(
        self,
        remote: str,
        schema: idl.SchemaHelper,
        identity: Identity,
        max_backoff_ms: int = MIN_BACKOFF_MS,
        max_bytes: int = 0,
    ) -> None:
        """Create the local copy of the database.

        `max_bytes` limits how much data the server may send per connection. 0 means no limit.
        """
        use_quick_rows()
        schema.register_all()
        # The client need not connect to the Raft leader, because followers forward writes to the leader.
        super().__init__(remote, schema, leader_only=False)
        self._session = adopt(self._session, max_bytes)
        self._session.reconnect.set_backoff(MIN_BACKOFF_MS, max_backoff_ms)
        self.identity = identity

    def cooperative_yield(self) -> None:
        """Do nothing. The base class sleeps here to let green threads run, but vswitchctl has none."""

    def run(self) -> bool:
        with self.identity.shown():
            changed = bool(super().run())
        if self.in_step:
            self.identity.failure = ""
        return changed

    def is_connected(self) -> bool:
        return bool(self._session.is_connected())

    @property
    def in_step(self) -> bool:
        """Return whether the client is connected and has received the whole database."""
        return bool(self.is_connected() and self.state == self.IDL_S_MONITORING)

    def try_next_server(self) -> None:
        """Reconnect to the next server, if more than one server is configured."""
        if self._session.get_num_of_remotes() > 1:
            self.force_reconnect()


class Client(connection.Connection):  # type: ignore[misc]
    """An OVSDB client whose background thread keeps a local copy of one database up to date.

    If the connection is lost, a transaction waits for the client to reconnect. Set `waits_for_reconnect` to
    False to make the transaction fail immediately instead.
    """

    waits_for_reconnect = True

    def __init__(self, replica: ReplicaIdl, timeout: float, name: str) -> None:
        super().__init__(replica, timeout)
        self.updated = Condition(self.lock)
        self.name = name

    def events(self) -> Iterable[Callable[[], None] | None]:
        """Return the callbacks to run after a database update.

        This method is called with `self.lock` held. The callbacks run after the lock is released.
        """
        return ()

    def unreachable(self, consequence: str = "", seconds: float | None = None) -> Unreachable:
        """Build the error that reports an unreachable database.

        `seconds` is how long the caller waited. None means the default timeout.
        """
        raise NotImplementedError

    def refusal(self, txn: idl.Transaction) -> VswitchctlError:
        """Handle a rejected transaction: raise a permanent error, or return an error that allows a retry."""
        raise NotImplementedError

    def start(self) -> None:
        """Start the connection's thread without waiting for the server, which may start later."""
        self.is_running = True
        self.thread = Thread(target=self.run, name=self.name, daemon=True)
        self.thread.start()

    def run(self) -> None:
        while self.is_running:
            self.block()
            self.pump()
            self._commit_next()
        self.idl.close()
        self._commit_next()

    def _commit_next(self) -> None:
        """Commit the queued transaction, if there is one, and pass its result to the waiting thread."""
        transaction = self.txns.get_nowait()
        if transaction is None:
            return
        try:
            transaction.results.put(transaction.do_commit())
        except Exception as error:  # noqa: BLE001 - The waiting thread raises the error again.
            transaction.results.put(error)
        self.txns.task_done()

    def block(self, until: float | None = None) -> None:
        """Wait for data from the database server. The caller must not hold `self.lock`.

        The wait ends at the deadline `until`. If `until` is None, a newly queued transaction ends the wait
        instead.
        """
        poller = Poller()
        self.idl.wait(poller)
        if until is None:
            poller.fd_wait(self.txns.alert_fileno, POLLIN)
        else:
            poller.timer_wait(max(0, int((until - time.monotonic()) * 1000)))
        poller.block()

    def pump(self) -> None:
        """Process the messages from the server, and wake the waiting threads.

        Only the connection's thread may call this method.
        """
        with self.updated:
            try:
                self.idl.run()
            except Exception:  # An update may have been lost, so reconnect and reload the database.
                LOG.exception(
                    (
                        "the daemon could not process an update from %s, and will read the whole database "
                        "again to repair its local copy"
                    ),
                    self.name,
                )
                self.idl.force_reconnect()
            self.updated.notify_all()
            callbacks = tuple(self.events())
        for callback in callbacks:
            self.call(callback)

    def call(self, callback: Callable[[], None] | None) -> None:
        """Run a callback and log any exception that it raises. The caller must not hold `self.lock`."""
        if callback is not None:
            try:
                callback()
            except Exception:  # Keep the client's thread running even if the callback has a bug.
                LOG.exception("a callback failed while it handled an update from %s", self.name)

    def close(self) -> None:
        """Stop the thread and close the connection once the current transaction has ended.

        Transactions that are still queued fail with Unreachable.
        """
        with self.updated:
            self.is_running = False
            self.updated.notify_all()
        self.txns.alert_notify()
        if self.thread is not None:
            self.thread.join()
