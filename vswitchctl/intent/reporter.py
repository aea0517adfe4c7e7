"""Background writer of status reports to the intent database, with retries."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Collection, Mapping
from functools import partial

from vswitchctl.errors import VswitchctlError
from vswitchctl.intent.database import IntentDatabase
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.views.migrations import Departure, MigrationView

LOG = logging.getLogger(__name__)

RETRY_SECONDS = 1.0
"""Delay of a retry, after a failure that usually took the database's timeout already."""


class Reporter:
    """The database as the reconcile loop needs it: neither reads nor reports wait for it.

    A thread writes the latest report on each subject, retries until the database has it, and repeats it where
    the database has lost something.
    """

    def __init__(self, store: IntentDatabase) -> None:
        self._store = store
        self._changed = threading.Condition()
        self._to_say: dict[str, Callable[[], None]] = {"host registration": store.register}
        self._said: dict[str, Callable[[], None]] = {}
        self._failed: frozenset[tuple[str, str, str]] | None = None
        self._closed = False
        self._thread = threading.Thread(target=self._run, name="intent-reports", daemon=True)
        self._thread.start()
        store.watch_reports(self._say_again)

    def read(self) -> Intent:
        """See `IntentDatabase.read`."""
        return self._store.read()

    def applied(self) -> Mapping[str, tuple[int, str, str]]:
        """See `IntentDatabase.applied`."""
        return self._store.applied()

    def report(self, topology: str, generation: int, status: str, reason: str) -> None:
        """See `IntentDatabase.report`; returns at once and raises nothing."""
        self._say(f"topology/{topology}", partial(self._report, topology, generation, status, reason))

    def report_removed(self, there: Collection[str], failed: Mapping[str, str]) -> None:
        """See `IntentDatabase.report_removed`; returns at once and raises nothing."""
        self._say("removed topologies", partial(self._store.report_removed, there, failed))

    def report_tunnels(self, failed: frozenset[tuple[str, str, str]]) -> None:
        """See `IntentDatabase.report_tunnels`; returns at once and raises nothing."""
        if failed != self._failed:
            self._failed = failed
            self._say("tunnels", partial(self._store.report_tunnels, failed))

    def keep_migrations(self, came: tuple[MigrationView, ...], left: tuple[Departure, ...]) -> None:
        """See `IntentDatabase.keep_migrations`; returns at once and raises nothing."""
        self._say("migrations", partial(self._store.keep_migrations, came, left))

    def close(self) -> None:
        """End the thread after the report under way. The next daemon reports the rest."""
        with self._changed:
            self._closed = True
            self._changed.notify()
        self._thread.join()

    def _say(self, about: str, write: Callable[[], None]) -> None:
        with self._changed:
            self._to_say[about] = write
            self._changed.notify()

    def _say_again(self) -> None:
        """Repeat all reports; unchanged rows are not written again."""
        with self._changed:
            self._to_say = self._said | self._to_say
            self._changed.notify()

    def _report(self, topology: str, generation: int, status: str, reason: str) -> None:
        if topology in self._store.read():
            self._store.report(topology, generation, status, reason)
        else:
            self._said.pop(f"topology/{topology}", None)

    def _run(self) -> None:
        complaint = ""
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._to_say or self._closed)
                if self._closed:
                    return
                about, write = self._to_say.popitem()
                self._said[about] = write
            try:
                write()
                complaint = ""
            except VswitchctlError as error:
                if complaint != str(error):
                    complaint = str(error)
                    topology = about.partition("topology/")[2]
                    LOG.warning(
                        (
                            "other hosts cannot see this host's status, because the report '%s' could not "
                            "be written to the intent database: %s"
                        ),
                        about,
                        error,
                        extra={"topology": topology},
                    )
                if error.retryable:
                    self._try_again(about, write)

    def _try_again(self, about: str, write: Callable[[], None]) -> None:
        """Retry after a delay, unless there is a newer report."""
        with self._changed:
            self._to_say.setdefault(about, write)
            self._changed.wait_for(lambda: self._closed, RETRY_SECONDS)
