"""Lock a directory with flock(2), so that only one process changes its contents at a time."""

import fcntl
import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from vswitchctl.settings import make_private


@contextmanager
def lock_directory(directory: Path) -> Iterator[None]:
    """Hold an exclusive lock on a directory during the `with` block.

    The directory is created if necessary, and may be deleted inside the block. Raises UserError if it cannot
    be created. The kernel releases the lock if the process dies.
    """
    lock = _acquire_lock(directory)
    try:
        yield
    finally:
        os.close(lock)


def _acquire_lock(directory: Path) -> int:
    """Lock a directory and return its file descriptor.

    Try again if another process has deleted or replaced the directory in the meantime.
    """
    while True:
        make_private(directory)
        with suppress(FileNotFoundError):
            lock = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
            fcntl.flock(lock, fcntl.LOCK_EX)
            with suppress(FileNotFoundError):
                if os.path.samestat(os.fstat(lock), directory.stat()):
                    return lock
            os.close(lock)
