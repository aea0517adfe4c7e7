"""Repeat a write that failed because of its disk, and explain such a failure of a database server."""

import errno
import logging
import os
import threading
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final

from vswitchctl.runtime.disk_faults import DiskFault, is_disk_fault, name_fault
from vswitchctl.runtime.time_scale import scaled

LOG = logging.getLogger(__name__)

RETRY_INTERVAL: Final = scaled(5.0)
"""A write is repeated at this interval, in seconds, while the disk takes no writes."""


class RetriedWrite:
    """Writes a file on which no operation depends, and catches up once its disk takes writes again.

    The class is thread-safe. `consequence` says what is lost as long as the file at `path` is out of date.
    """

    def __init__(self, path: Path | None, consequence: str) -> None:
        self._path = path
        self._consequence = consequence
        self._lock = threading.Lock()
        self._pending: Callable[[], object] | None = None
        self._has_timer = False

    def __call__(self, write: Callable[[], object]) -> None:
        """Run `write`, which replaces any write that still waits. An OSError is only logged."""
        with self._lock:
            self._attempt(write)

    def _retry(self) -> None:
        with self._lock:
            self._has_timer = False
            if self._pending is not None:
                self._attempt(self._pending)

    def _attempt(self, write: Callable[[], object]) -> None:
        was_faulty = self._pending is not None
        self._pending = None
        try:
            write()
        except OSError as error:
            is_faulty = is_disk_fault(error)
            if not (is_faulty and was_faulty):
                LOG.warning("cannot write %s, so %s: %s", self._path, self._consequence, error)
            if is_faulty:
                self._retry_later(write)
        else:
            if was_faulty:
                LOG.info("the disk takes writes again, and %s is up to date", self._path)

    def _retry_later(self, write: Callable[[], object]) -> None:
        self._pending = write
        if not self._has_timer:
            self._has_timer = True
            timer = threading.Timer(RETRY_INTERVAL, self._retry)
            timer.daemon = True
            timer.start()


def explain_failed_write(error: Mapping[str, Any], *, is_local: bool) -> DiskFault | None:
    """Return the cause if an OVSDB error is about a failed write, and otherwise None.

    The details name the file (ovsdb_log_write and ovsdb_log_commit_block in ovsdb/log.c), and `io-error` has
    the text of the errno (ovsdb_error_to_json in lib/ovsdb-error.c). `is_local` says that the server runs on
    this host.
    """
    file, _, failure = str(error.get("details")).rpartition(": ")
    # After a failed write, the server begins each later one by truncating the file (ovsdb_log_truncate).
    if not failure.startswith(("write failed", "fsync failed", "cannot truncate")):
        return None
    text = error.get("io-error", "unknown error")
    number = next((number for number in errno.errorcode if os.strerror(number) == text), None)
    fault = name_fault(Path(file), number, is_local=is_local)
    return fault or DiskFault(f"its server cannot write to {file} ({text})", "read the log of that server")
