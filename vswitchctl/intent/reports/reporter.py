"""Write status reports to the intent database in the background, and retry failed writes.

A separate thread writes the status of each topology, so a reconcile pass never waits for the database.
The first report on a generation usually goes to its writer instead (see `receipts.py`). Each further one is a
Raft commit, so an edit that lacks only its host settings gets 0.2 seconds before it is reported as `pending`.

A transaction that removes a host's part of a topology leaves a row for that host until it has cleaned up,
which shows the caller what is still outstanding.
"""

import logging
import threading
import time
from collections.abc import Callable, Collection, Mapping
from functools import partial

from vswitchctl.errors import VswitchctlError
from vswitchctl.intent.database import IntentDatabase
from vswitchctl.intent.reports.overdue_links import OverdueLinks
from vswitchctl.intent.reports.own_rows import LinkReport
from vswitchctl.intent.reports.receipts import MAX_REASON_LENGTH, ReceiptSender
from vswitchctl.model.state.hosts import Report
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.views.migrations import Departure, MigrationView
from vswitchctl.runtime.worker import Worker

LOG = logging.getLogger(__name__)

REGISTRATION = "host registration"

RETRY_INTERVAL = 1.0
"""The delay in seconds before a failed database write is retried.

The delay is short because the failed attempt has usually already waited for a timeout.
"""


class Reporter:
    """Writes this host's status reports to the database in a background thread.

    Callers never wait for the database. A newer version of a report replaces an older version in the queue. A
    report is written again if its write fails or the database loses it.
    """

    def __init__(self, store: IntentDatabase) -> None:
        self._store = store
        self._lock = threading.Lock()
        self._pending: dict[str, Callable[[], None]] = {REGISTRATION: store.register}
        """The function that writes each queued report, by the report's subject."""
        self._written: dict[str, Callable[[], None]] = {}
        """The last attempted write of each subject, which is repeated if the database loses a report."""
        self._failed_tunnels: LinkReport | None = None
        self._overdue_links = OverdueLinks(store)
        self._overdue_links.start()
        self._last_error = ""
        self._retry_time = 0.0
        self._worker = Worker("intent-reports", self._write_next)
        self.receipts = ReceiptSender(self._worker.wake)
        self._worker.start()
        store.watch_reports(self._repeat_reports)

    def read(self) -> Intent:
        """Return all stored topologies. See `IntentDatabase.read`."""
        return self._store.read()

    def applied(self) -> Mapping[str, tuple[int, str, str]]:
        """Return the status that this host last reported for each topology. See `IntentDatabase.applied`."""
        return self._store.applied()

    def report(self, topology: str, generation: int, status: str, reason: str) -> None:
        """Queue a report of a topology's status on this host. See `IntentDatabase.report`."""
        self._enqueue(f"topology/{topology}", partial(self._report, topology, generation, status, reason))

    def report_removed(self, there: Collection[str], failed: Mapping[str, str]) -> None:
        """Queue a report of the topologies that this host removed. See `IntentDatabase.report_removed`."""
        self._enqueue("removed topologies", partial(self._store.report_removed, there, failed))

    def report_tunnels(self, failed: LinkReport) -> None:
        """Queue a report of this host's failed tunnels. See `IntentDatabase.report_tunnels`."""
        if failed != self._failed_tunnels:
            self._failed_tunnels = failed
            self._overdue_links.expect(failed)
            self._enqueue("tunnels", partial(self._report_tunnels, failed))

    def keep_migrations(self, came: tuple[MigrationView, ...], left: tuple[Departure, ...]) -> None:
        """Queue a write of this host's migration records. See `IntentDatabase.keep_migrations`."""
        self._enqueue("migrations", partial(self._store.keep_migrations, came, left))

    def close(self) -> None:
        """Stop the background thread after its current write.

        Queued reports are not written. The daemon reports its status again at its next start.
        """
        self._worker.close()
        self._overdue_links.close()

    def _enqueue(self, subject: str, write: Callable[[], None]) -> None:
        with self._lock:
            self._pending[subject] = write
        self._worker.wake()

    def _repeat_reports(self) -> None:
        """Queue all earlier reports again, to restore any reports that the database has lost."""
        with self._lock:
            self._pending = self._written | self._pending  # A queued report is newer, so it wins.
        self._worker.wake()

    def _report(self, topology: str, generation: int, status: str, reason: str) -> None:
        if topology not in self._store.read():
            with self._lock:  # The topology is gone, so its report must not be repeated.
                self._written.pop(f"topology/{topology}", None)
            return
        report = Report(generation, status, reason[:MAX_REASON_LENGTH])
        if not self.receipts.hand_over(topology, report, *self._store.report_row(topology)):
            self._store.report(topology, generation, status, reason)

    def _report_tunnels(self, failed: LinkReport) -> None:
        self._store.report_tunnels(failed)
        self._overdue_links.confirm(failed)

    def _write_next(self) -> float | None:
        """Write one pending report. Return the seconds until the next run, or None if nothing waits."""
        delay = self._retry_time - time.monotonic()
        if delay > 0:
            return delay
        overdue = {f"topology/{topology}" for topology in self.receipts.take_overdue()}
        with self._lock:
            for subject in overdue & self._written.keys():
                self._pending.setdefault(subject, self._written[subject])
            if not self._pending:
                return self.receipts.seconds_until_due()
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
                    self._pending.setdefault(subject, write)  # Retry unless a newer report is queued.
        return 0.0

    def _log_once(self, subject: str, error: VswitchctlError) -> None:
        if self._last_error != str(error):
            self._last_error = str(error)
            _, _, topology = subject.partition("topology/")  # The name is empty for other subjects.
            LOG.warning(
                (
                    "other hosts cannot see this host's status, because the report '%s' could not "
                    "be written to the intent database: %s"
                ),
                subject,
                error,
                extra={"topology": topology},
            )
