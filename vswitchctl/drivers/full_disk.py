"""Repeat a write that failed on a full disk, and explain such a failure of a database server."""

from __future__ import annotations

import errno
import logging
import shutil
import threading
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

from vswitchctl.runtime.time_scale import scaled

LOG = logging.getLogger(__name__)

RETRY_INTERVAL: Final = scaled(5.0)
"""A write is repeated at this interval, in seconds, while the disk is full."""

FULL_DISK_BYTES: Final = 2**20
"""A failed write is blamed on the disk if fewer bytes than this are free."""

_WRITE_FAILED: Final = ": write failed"


class RetriedWrite:
    """Writes a file on which no operation depends, and catches up once a full disk has room again.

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
        was_full = self._pending is not None
        self._pending = None
        try:
            write()
        except OSError as error:
            is_full = error.errno in (errno.ENOSPC, errno.EDQUOT)
            if not (is_full and was_full):
                LOG.warning("cannot write %s, so %s: %s", self._path, self._consequence, error)
            if is_full:
                self._retry_later(write)
        else:
            if was_full:
                LOG.info("the disk has room again, and %s is up to date", self._path)

    def _retry_later(self, write: Callable[[], object]) -> None:
        self._pending = write
        if not self._has_timer:
            self._has_timer = True
            timer = threading.Timer(RETRY_INTERVAL, self._retry)
            timer.daemon = True
            timer.start()


def explain_failed_write(details: str, *, is_local: bool) -> str:
    """Return the cause if the details of an OVSDB error are about a failed write, and otherwise ''.

    The details have the form 'FILE: write failed', without the errno (ovsdb_log_write in ovsdb/log.c).
    `is_local` says that the server runs on this host.
    """
    if not details.endswith(_WRITE_FAILED):
        return ""
    file = Path(details.removesuffix(_WRITE_FAILED))
    with suppress(OSError):
        if is_local and shutil.disk_usage(file.parent).free < FULL_DISK_BYTES:
            return f"the disk that holds {file} is full"
    return f"its server cannot write to {file}, probably because the disk is full"
