"""Notice that a report of failed links does not reach the database, and let this host act on it alone."""

import threading
import time
from typing import Final

from vswitchctl.intent.reports.own_rows import LinkReport
from vswitchctl.intent.reports.store import ReportStore
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.runtime.worker import Worker

PATIENCE: Final = scaled(0.5)
"""A report is overdue after this many seconds. A write to a lost server takes much longer to fail."""


class OverdueLinks(Worker):
    """A thread-safe worker that passes the latest report to the replica for as long as it is overdue."""

    def __init__(self, store: ReportStore) -> None:
        super().__init__("overdue reports of links", self._update)
        self._store = store
        self._lock = threading.Lock()
        self._unwritten: LinkReport | None = None
        self._due = 0.0

    def expect(self, report: LinkReport) -> None:
        with self._lock:
            if self._unwritten is None:
                self._due = time.monotonic() + PATIENCE
            self._unwritten = report
        self.wake()

    def confirm(self, report: LinkReport) -> None:
        with self._lock:
            if self._unwritten == report:
                self._unwritten = None
        self.wake()

    def _update(self) -> float | None:
        with self._lock:
            report = self._unwritten
            remaining = self._due - time.monotonic()
        if remaining > 0:
            self._store.set_overdue_links(None)
            return remaining
        self._store.set_overdue_links(report)
        return None
