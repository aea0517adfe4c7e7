"""Load a full replica of the topology database on demand, and close the replica when it is idle.

To save memory and time, a daemon normally replicates only its own host's topologies. It needs the full
replica to list all topologies, and to check writes for conflicts such as duplicate VNIs.

The full replica is closed after five idle minutes.
"""

import threading
import time
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from typing import Any

from vswitchctl.errors import Unreachable
from vswitchctl.intent.database import IntentDatabase
from vswitchctl.intent.topologies.write_command import TopologyWrite
from vswitchctl.model.state.acceptances import Acceptance, Acceptances, WarningKey
from vswitchctl.model.state.hosts import StoredHost
from vswitchctl.model.state.intent import Intent, Stored, Unconfirmed
from vswitchctl.runtime.time_scale import scaled

IDLE_TIMEOUT = 300.0
"""The replica of the whole database is closed after it has been unused for this many seconds."""

LOAD_TIMEOUT = scaled(120.0)
"""The timeout in seconds for loading the whole database, which takes a minute with 1,000 hosts."""

REPLICATION_TIMEOUT = scaled(40.0)
"""The timeout in seconds for a committed change to appear in this host's copy of the database.

The server sends the change to all hosts, so this replica may get it long after the write was confirmed. The
command line waits 60 seconds for the reply to a write.
"""

READ_METHODS = frozenset({"read", "basis", "migrations", "all_reports"})
"""The names of the methods that return only this host's data if the full database is unavailable."""


class FullReplica:
    """A thread-safe proxy for `IntentDatabase` that loads the topologies of all hosts on demand."""

    def __init__(
        self, own: IntentDatabase, connect: Callable[[], IntentDatabase], idle: float = IDLE_TIMEOUT
    ) -> None:
        """Create the proxy without loading the full database yet.

        `own` is the replica of this host's topologies. Each write waits until it is visible in that replica.
        """
        self._host_replica = own
        self._connect = connect
        self._idle = idle
        self._lock = threading.Lock()
        self._full_replica: IntentDatabase | None = None
        self._users = 0
        self._last_used = 0.0
        self._closed = False
        self._timer: threading.Timer | None = None
        self.announce: Callable[[Stored], None] | None = None
        """Gets each new generation just before it is stored. See `TopologyWrite`."""

    @property
    def connected(self) -> bool:
        return self._host_replica.connected

    @property
    def open(self) -> bool:
        """Return whether the full replica is currently open."""
        return self._full_replica is not None

    def __getattr__(self, name: str) -> Callable[..., Any]:
        """Forward calls of methods that this class does not define to the replica of the whole database."""
        if name.startswith("_"):
            raise AttributeError(name)
        use_replica = self._use_available_replica if name in READ_METHODS else self._use_full_replica

        def call(*args: object, **kwargs: object) -> Any:
            with use_replica() as database:
                return getattr(database, name)(*args, **kwargs)

        return call

    def commit(self, request: TopologyWrite) -> Stored:
        """Store a change, and wait until it reaches the local replica, from which this host is configured."""
        with self._use_full_replica() as database:
            stored = database.commit(replace(request, announce=self.announce))
        if stored.concerns(self._host_replica.host):
            self._host_replica.wait_until(
                lambda replicated: replicated is not None and replicated.generation >= stored.generation,
                stored.topology.name,
                REPLICATION_TIMEOUT,
            )
        return stored

    def maintenance(self) -> frozenset[str]:
        return self._host_replica.maintenance()

    def acceptances(self) -> Acceptances:
        return self._host_replica.acceptances()

    def change_acceptances(self, added: Collection[Acceptance], removed: Collection[WarningKey] = ()) -> None:
        self._host_replica.change_acceptances(added, removed)

    def unconfirmed(self) -> tuple[Unconfirmed, ...]:
        return self._host_replica.unconfirmed()

    def delete(
        self, name: str, *, expected_generation: int | None = None, unconfirmed: bool = False
    ) -> Stored | None:
        with self._use_full_replica() as database:
            deleted = database.delete(name, expected_generation=expected_generation, unconfirmed=unconfirmed)
        generation = deleted.generation if deleted is not None else 0
        self._host_replica.wait_until(
            lambda replicated: replicated is None or replicated.generation > generation,
            name,
            REPLICATION_TIMEOUT,
        )
        return deleted

    def hosts(self) -> Mapping[str, StoredHost]:
        with self._use_available_replica() as database:
            hosts = dict(database.hosts())
        # Take this host's database ID from its own replica, as the full replica may use another server.
        if self._host_replica.host in hosts:
            hosts[self._host_replica.host] = replace(
                hosts[self._host_replica.host], database=self._host_replica.followed
            )
        return hosts

    def close(self) -> None:
        """Close the connection that replicates the whole database. Later requests raise Unreachable."""
        with self._lock:
            self._closed = True
            database = self._full_replica
            self._full_replica = None
            if self._timer is not None:
                self._timer.cancel()
        if database is not None:
            database.close()

    @contextmanager
    def _use_available_replica(self) -> Iterator[IntentDatabase]:
        """Yield a client for the whole database, or for this host's cached data during an outage."""
        with self._use_full_replica() as database:
            is_unavailable = self._host_replica.cut_off and not database.loaded
            yield self._host_replica if is_unavailable else database

    @contextmanager
    def _use_full_replica(self) -> Iterator[IntentDatabase]:
        with self._lock:
            if self._closed:
                raise Unreachable(
                    "the intent database is not reachable, because this daemon is shutting down",
                    "try again later",
                )
            if self._full_replica is None:
                self._full_replica = self._connect()
                self._expire_in(self._idle)
            database = self._full_replica
            self._users += 1
        try:
            if not self._host_replica.cut_off:
                database.wait_loaded(LOAD_TIMEOUT)
            yield database
        finally:
            with self._lock:
                self._users -= 1
                self._last_used = time.monotonic()

    def _expire_in(self, seconds: float) -> None:
        self._timer = threading.Timer(seconds, self._expire)
        self._timer.daemon = True
        self._timer.start()

    def _expire(self) -> None:
        with self._lock:
            remaining = self._idle if self._users else self._last_used + self._idle - time.monotonic()
            if self._closed or self._full_replica is None:
                return
            if remaining > 0:
                self._expire_in(remaining)
                return
            database = self._full_replica
            self._full_replica = None
        database.close()


Database = IntentDatabase | FullReplica
"""The type of a database client that can access every topology.

On a standalone host, a plain `IntentDatabase` already holds every topology.
"""


def read_including(store: Database, name: str) -> Intent:
    """Return the stored topologies. The result lacks the named topology only if it does not exist.

    During an outage, `store.read` can return only this host's topologies. If the named topology is not among
    them, this function waits for the whole database, or raises Unreachable.
    """
    intent = store.read()
    return intent if name in intent else store.read_all()
