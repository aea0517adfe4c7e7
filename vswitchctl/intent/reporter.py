"""Background writer of status reports to the intent database, with retries."""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Callable, Collection, Mapping
from functools import partial

from vswitchctl.errors import VswitchctlError
from vswitchctl.intent.database import IntentDatabase
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.views.migrations import Departure, MigrationView
from vswitchctl.worker import Worker

LOG = logging.getLogger(__name__)

RETRY_INTERVAL = 1.0
"""Delay of a retry, after a failure that usually took the database's timeout already."""


class Reporter:
    """The database as the reconcile loop needs it: neither reads nor reports wait for it.

    A thread writes the latest report on each subject, retries until the database has it, and repeats it where
    the database has lost something.
    """

    def __init__(self, store: IntentDatabase) -> None:
        self._store = store
        self._lock = threading.Lock()
        self._pending: dict[str, Callable[[], None]] = {"host registration": store.register}
        self._written: dict[str, Callable[[], None]] = {}
        self._failed: frozenset[tuple[str, str, str]] | None = None
        self._last_error = ""
        self._retry_time = 0.0
        self._worker = Worker("intent-reports", self._write_next)
        self._worker.start()
        store.watch_reports(self._repeat_reports)

    def read(self) -> Intent:
        """See `IntentDatabase.read`."""
        return self._store.read()

    def applied(self) -> Mapping[str, tuple[int, str, str]]:
        """See `IntentDatabase.applied`."""
        return self._store.applied()

    def report(self, topology: str, generation: int, status: str, reason: str) -> None:
        """See `IntentDatabase.report`; returns at once and raises nothing."""
        self._enqueue(f"topology/{topology}", partial(self._report, topology, generation, status, reason))

    def report_removed(self, there: Collection[str], failed: Mapping[str, str]) -> None:
        """See `IntentDatabase.report_removed`; returns at once and raises nothing."""
        self._enqueue("removed topologies", partial(self._store.report_removed, there, failed))

    def report_tunnels(self, failed: frozenset[tuple[str, str, str]]) -> None:
        """See `IntentDatabase.report_tunnels`; returns at once and raises nothing."""
        if failed != self._failed:
            self._failed = failed
            self._enqueue("tunnels", partial(self._store.report_tunnels, failed))

    def keep_migrations(self, came: tuple[MigrationView, ...], left: tuple[Departure, ...]) -> None:
        """See `IntentDatabase.keep_migrations`; returns at once and raises nothing."""
        self._enqueue("migrations", partial(self._store.keep_migrations, came, left))

    def close(self) -> None:
        """End the thread after the report in progress. The next daemon writes the remaining reports."""
        self._worker.close()

    def _enqueue(self, subject: str, write: Callable[[], None]) -> None:
        with self._lock:
            self._pending[subject] = write
        self._worker.wake()

    def _repeat_reports(self) -> None:
        """Queue all reports again. Rows that the database still has are not rewritten."""
        with self._lock:
            self._pending = self._written | self._pending
        self._worker.wake()

    def _report(self, topology: str, generation: int, status: str, reason: str) -> None:
        if topology in self._store.read():
            self._store.report(topology, generation, status, reason)
        else:
            with self._lock:
                self._written.pop(f"topology/{topology}", None)

    def _write_next(self) -> float | None:
        """Write one pending report, and return the seconds until the next run."""
        if (delay := self._retry_time - time.monotonic()) > 0:
            return delay
        with self._lock:
            if not self._pending:
                return None
            subject, write = self._pending.popitem()
            self._written[subject] = write
        try:
            write()
            self._last_error = ""
        except VswitchctlError as error:
            self._log_once(subject, error)
            if error.retryable:
                self._retry_time = time.monotonic() + RETRY_INTERVAL
                with self._lock:
                    self._pending.setdefault(subject, write)  # A newer report replaces the failed report.
        return 0.0

    def _log_once(self, subject: str, error: VswitchctlError) -> None:
        if self._last_error != str(error):
            self._last_error = str(error)
            LOG.warning(
                (
                    "other hosts cannot see this host's status, because the report '%s' could not "
                    "be written to the intent database: %s"
                ),
                subject,
                error,
                extra={"topology": subject.partition("topology/")[2]},
            )
