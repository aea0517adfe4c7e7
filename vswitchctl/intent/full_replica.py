"""On-demand full replica of the intent database, dropped when idle.

A daemon needs only its host's topologies, and those of a thousand hosts would cost it memory and time at each
change. Lists of all topologies need the rest, and so do writes: devices and numbers are claimed among all.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from typing import Any

from vswitchctl.errors import Unreachable
from vswitchctl.intent.database import IntentDatabase
from vswitchctl.model.state.hosts import StoredHost
from vswitchctl.model.state.intent import Stored, Unconfirmed
from vswitchctl.time_scale import scaled

IDLE_SECONDS = 300.0
"""Time after the last call until the replica is dropped."""

LOAD_SECONDS = scaled(120.0)
"""Timeout of the first call while the server is reachable: a thousand hosts' topologies take a minute."""


READS = frozenset({"read", "migrations"})
"""Calls that this host's own replica answers while no server is there to load the full one from."""

WRITES = frozenset({"write", "write_entities"})
"""Calls that return what is stored, and only once this host's own replica has it."""


class WholeIntent:
    """See `IntentDatabase` for each call. Thread-safe."""

    def __init__(
        self, own: IntentDatabase, connect: Callable[[], IntentDatabase], idle: float = IDLE_SECONDS
    ) -> None:
        """own: the replica that this host is configured from; it has a write before the call returns."""
        self._own = own
        self._connect = connect
        self._idle = idle
        self._lock = threading.Lock()
        self._there: IntentDatabase | None = None
        self._users = 0
        self._used = 0.0
        self._closed = False
        self._timer: threading.Timer | None = None

    @property
    def connected(self) -> bool:
        return self._own.connected

    @property
    def open(self) -> bool:
        """Whether the full replica exists now."""
        return self._there is not None

    def __getattr__(self, name: str) -> Callable[..., Any]:
        """Every other call of `IntentDatabase`, made on the full replica."""
        if name.startswith("_"):
            raise AttributeError(name)
        replica = self._known if name in READS else self._all

        def call(*given: object, **named: object) -> Any:
            with replica() as database:
                result = getattr(database, name)(*given, **named)
            return self._seen(result) if name in WRITES else result

        return call

    def _seen(self, stored: Stored) -> Stored:
        """Wait for the own replica: the loop's next pass must have the write."""
        if stored.concerns(self._own.host):
            self._own.wait_until(
                lambda found: found is not None and found.generation >= stored.generation,
                stored.topology.name,
            )
        return stored

    def unconfirmed(self) -> tuple[Unconfirmed, ...]:
        return self._own.unconfirmed()

    def delete(self, name: str, *, expected_generation: int | None = None, unconfirmed: bool = False) -> None:
        with self._all() as database:
            before = database.read().get(name)
            database.delete(name, expected_generation=expected_generation, unconfirmed=unconfirmed)
        generation = before.generation if before is not None else 0
        self._own.wait_until(lambda found: found is None or found.generation != generation, name)

    def hosts(self) -> Mapping[str, StoredHost]:
        with self._known() as database:
            found = dict(database.hosts())
        if self._own.host in found:  # this host uses its own replica, which may have another server
            found[self._own.host] = replace(found[self._own.host], database=self._own.followed)
        return found

    def close(self) -> None:
        """Disconnect. Calls after this raise Unreachable."""
        with self._lock:
            self._closed = True
            database, self._there = self._there, None
            if self._timer is not None:
                self._timer.cancel()
        if database is not None:
            database.close()

    @contextmanager
    def _known(self) -> Iterator[IntentDatabase]:
        """The full replica; while no server is there to load it from, this host's own."""
        with self._all() as database:
            yield self._own if self._own.cut_off and not database.loaded else database

    @contextmanager
    def _all(self) -> Iterator[IntentDatabase]:
        with self._lock:
            if self._closed:
                raise Unreachable(
                    "the intent database is not reachable, because this daemon is shutting down",
                    "try again later",
                )
            if self._there is None:
                self._there = self._connect()
                self._expire_in(self._idle)
            database = self._there
            self._users += 1
        try:
            if not self._own.cut_off:
                database.wait_loaded(LOAD_SECONDS)
            yield database
        finally:
            with self._lock:
                self._users -= 1
                self._used = time.monotonic()

    def _expire_in(self, seconds: float) -> None:
        self._timer = threading.Timer(seconds, self._expire)
        self._timer.daemon = True
        self._timer.start()

    def _expire(self) -> None:
        with self._lock:
            left = self._idle if self._users else self._used + self._idle - time.monotonic()
            if self._closed or self._there is None:
                return
            if left > 0:
                self._expire_in(left)
                return
            database, self._there = self._there, None
        database.close()


Database = IntentDatabase | WholeIntent
"""The intent database with every topology: a host that has it for itself needs no second replica."""
