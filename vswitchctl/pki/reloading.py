"""Cache a value that is loaded from files, such as certificates, and reload it when they change."""

import logging
import threading
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import NamedTuple

from vswitchctl.errors import UserError

LOG = logging.getLogger(__name__)


REPLACING = threading.RLock()
"""This lock is held while the daemon replaces a certificate and its key, which match only as a pair."""


class Stamp(NamedTuple):
    """The properties by which a change of a file is detected."""

    inode: int
    modified_ns: int
    size: int


class FileBackedCache[T]:
    """A thread-safe cache for a value that is loaded from files.

    Each access checks whether the files have changed, which takes only microseconds. If the new files are
    invalid, the cache keeps the old value.
    """

    def __init__(self, make: Callable[[], T], files: Sequence[Path]) -> None:
        """Create an empty cache. `make` loads the value from `files`, and may raise UserError."""
        self._make = make
        self._files = files
        self._cached: tuple[list[Stamp | None], T] | None = None

    def __call__(self) -> T:
        """Return the cached value, after reloading it if its source files have changed.

        Raises UserError if loading fails and no earlier value is cached.
        """
        stamps = [_stamp(file) for file in self._files]
        cached = self._cached
        if cached is not None:
            cached_stamps, cached_value = cached
            if cached_stamps == stamps:
                return cached_value
        try:
            with REPLACING:
                stamps = [_stamp(file) for file in self._files]
                value = self._make()
            if cached is not None:
                LOG.info("reloaded the TLS files after a change: %s", " ".join(map(str, self._files)))
        except UserError as error:
            if cached is None:
                raise
            LOG.warning(
                "cannot load the changed TLS files, so the previous certificates stay in use: %s", error
            )
            value = cached_value
        self._cached = stamps, value
        return value


def _stamp(file: Path) -> Stamp | None:
    try:
        status = file.stat()
    except OSError:
        return None
    return Stamp(status.st_ino, status.st_mtime_ns, status.st_size)
