"""The connection to the intent database and its replica, on which all reads and writes are built."""

from __future__ import annotations

import socket
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from vswitchctl.drivers.ovsidl import Identity
from vswitchctl.intent.connection import IntentConnection, IntentIdl, Transacted
from vswitchctl.intent.replica import Replica
from vswitchctl.time_scale import scaled

TIMEOUT_SECONDS = scaled(5.0)
"""Timeout of a call, with all its retries; longer for a topology of thousands of entities."""


class IntentClient:
    """The part of `IntentDatabase` that connects to the server and keeps the replica. Thread-safe."""

    def __init__(
        self,
        remote: str,
        *,
        on_change: Callable[[], None] | None = None,
        on_arrivals: Callable[[], None] | None = None,
        host: str | None = None,
        address: str = "",
        timeout: float = TIMEOUT_SECONDS,
        on_transaction: Transacted | None = None,
        pki_dir: Path | None = None,
        only_own: bool = False,
    ) -> None:
        """remote: as ovsdb(7), e.g. 'unix:/run/vswitchctl/intent.sock', or several with commas for a cluster.

        on_change: called after any client changed intent (status reports are no change), in the connection's
        thread: it must return at once and must not write here. on_arrivals: likewise, after a change of the
        reports on guests that come, for which no host has to compile anything.
        host: owner of claims and reports.
        address: where other hosts' daemons reach this one.
        on_transaction: called after each, in the caller's thread. pki_dir: our certificate for 'ssl:'
        remotes.
        only_own: replicate the host's topologies alone. Such a replica writes none and has no history.
        """
        self.host = host or socket.gethostname()
        self._address = address
        replica = IntentIdl(remote, Identity(pki_dir), self.host if only_own else "")
        self._connection = IntentConnection(replica, timeout, on_change, on_arrivals)
        if on_transaction is not None:
            self._connection.on_transaction = on_transaction
        self._replica = Replica(replica, self.host)
        self._replica.takeovers.wake_after = self._read_again_after
        self._timer: threading.Timer | None = None
        self._wake_times: list[float] = []

    def _read_again_after(self, seconds: float) -> None:
        """Read the intent again and call `on_change` when a takeover is due. The lock must be held."""
        self._wake_times.append(time.monotonic() + seconds)
        if self._timer is None:
            self._start_timer()

    def _start_timer(self) -> None:
        self._timer = threading.Timer(self._wake_times[0] - time.monotonic(), self._takeover_is_due)
        self._timer.daemon = True
        self._timer.start()

    def _takeover_is_due(self) -> None:
        with self._connection.lock:
            self._connection.idl.unread, self._timer = True, None
            self._wake_times = [due for due in self._wake_times if due > time.monotonic()]
            if self._wake_times and self._connection.is_running:
                self._start_timer()
        self._connection.call(self._connection.on_change)

    @property
    def connected(self) -> bool:
        """Whether the replica is up to date and writing is possible now."""
        return bool(self._connection.is_running and self._connection.idl.in_step)

    @property
    def followed(self) -> str:
        """See `IntentIdl.followed`."""
        return str(self._connection.idl.followed)

    @property
    def loaded(self) -> bool:
        """Whether there is a replica, however old."""
        return bool(self._connection.idl.has_ever_connected())

    @property
    def cut_off(self) -> bool:
        """Whether no server with the current database is reachable."""
        replica = self._connection.idl
        return not (self.connected or (replica.half and replica.is_connected()))

    def wait_loaded(self, seconds: float) -> None:
        """Block until there is a replica, or for this many seconds."""
        with self._connection.updated:
            self._connection.updated.wait_for(self._connection.idl.has_ever_connected, seconds)

    def close(self) -> None:
        """Disconnect. Calls after this raise Unreachable."""
        self._connection.close()
        if (timer := self._timer) is not None:
            timer.cancel()

    @contextmanager
    def _reading(self) -> Iterator[None]:
        with self._connection.lock:
            self._connection.wait_for_replica()
            yield
