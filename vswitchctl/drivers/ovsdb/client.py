"""A client of ovsdb-server (RFC 7047): one thread keeps a replica of a database, and writes to it.

Other threads read the replica under `lock`, and pass transactions to it through ovsdbapp's queue. Every wait
has a timeout, and none holds the lock. ovs' session reconnects by itself.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Iterable
from threading import Condition, Thread
from typing import Any

from ovs.db import idl
from ovs.poller import POLLIN, Poller
from ovsdbapp.backend.ovs_idl import connection

from vswitchctl.drivers.ovsidl import Identity, QuickParser, adopt, use_poll, use_quick_rows
from vswitchctl.errors import Unreachable, VswitchctlError

LOG = logging.getLogger(__name__)

MIN_BACKOFF_MS = 1000
"""Back-off between two attempts to connect; the minimum of ovs/reconnect.py."""


class ReplicaIdl(QuickParser, connection.OvsdbIdl):  # type: ignore[misc]
    """The replicated rows. identity: shown to the server where the remote has TLS."""

    _session: Any

    def __init__(
        self,
        remote: str,
        schema: idl.SchemaHelper,
        identity: Identity,
        max_backoff_ms: int = MIN_BACKOFF_MS,
        max_bytes: int = 0,
    ) -> None:
        """max_bytes: received on one connection, after which it ends; 0 for no limit."""
        use_poll()
        use_quick_rows()
        schema.register_all()
        super().__init__(remote, schema, leader_only=False)  # other members forward writes to the leader
        self._session = adopt(self._session, max_bytes)
        self._session.reconnect.set_backoff(MIN_BACKOFF_MS, max_backoff_ms)
        self.identity = identity

    def cooperative_yield(self) -> None:
        """Do nothing: ovsdbapp sleeps here for every row, which only green threads need."""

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
        """Whether it is connected and the replica complete."""
        return bool(self.is_connected() and self.state == self.IDL_S_MONITORING)

    def try_next_server(self) -> None:
        """Reconnect to another server, where there is one."""
        if self._session.get_num_of_remotes() > 1:
            self.force_reconnect()


class Client(connection.Connection):  # type: ignore[misc]
    """The thread of one replica. name: of the database, for messages.

    If `waits_for_reconnect` is false, a transaction fails as soon as the connection is lost.
    """

    waits_for_reconnect = True

    def __init__(self, replica: ReplicaIdl, timeout: float, name: str) -> None:
        super().__init__(replica, timeout)
        self.updated = Condition(self.lock)
        self.name = name

    def events(self) -> Iterable[Callable[[], None] | None]:
        """Callbacks that are due after a change. This is called with the lock, and they without."""
        return ()

    def unreachable(self, consequence: str = "", seconds: float | None = None) -> Unreachable:
        """The error after a timeout. seconds: its length, where it is not the usual."""
        raise NotImplementedError

    def refusal(self, txn: idl.Transaction) -> VswitchctlError:
        """The error of a refused transaction, for when no concurrent change follows that explains it.

        Raises it at once where none could.
        """
        raise NotImplementedError

    def start(self) -> None:
        """Start the thread; unlike ovsdbapp's it does not wait, for the server may start later."""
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
        """Wait without the lock for the server or a caller, or until the time `until`."""
        poller = Poller()
        self.idl.wait(poller)
        if until is None:
            poller.fd_wait(self.txns.alert_fileno, POLLIN)
        else:
            poller.timer_wait(max(0, int((until - time.monotonic()) * 1000)))
        poller.block()

    def pump(self) -> None:
        """Process what the server sent, and wake waiting threads. For the connection's thread only."""
        with self.updated:
            try:
                self.idl.run()
            except Exception:  # whatever it was, the replica may have missed an update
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
        """Call it without the lock."""
        if callback is not None:
            try:
                callback()
            except Exception:  # a defect in the callback must not end the replica's thread
                LOG.exception("a callback failed while it handled an update from %s", self.name)

    def close(self) -> None:
        """End the thread and the connection, after the write under way. Queued writes get Unreachable."""
        with self.updated:
            self.is_running = False
            self.updated.notify_all()
        self.txns.alert_notify()
        if self.thread is not None:
            self.thread.join()
