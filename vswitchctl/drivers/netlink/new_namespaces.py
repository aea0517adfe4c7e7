"""Create network namespaces in a background thread, before they are needed.

Creating a namespace takes as long as configuring and naming it. Python releases its global interpreter lock
during the creation, so one thread can create namespaces while another thread configures them.

The kernel deletes an unnamed namespace when its last file descriptor is closed, so a crash leaks no
namespaces.
"""

from __future__ import annotations

import os
from collections import deque
from concurrent.futures import Future, ThreadPoolExecutor

from vswitchctl.drivers.syscalls import unshare

MAX_PREPARED_NAMESPACES = 16
"""At most this many namespaces are created in advance."""


class NewNamespaces:
    """Supplies up to `count` new network namespaces to a single thread. The caller must call `close`."""

    def __init__(self, count: int) -> None:
        self._thread = ThreadPoolExecutor(1, "new-namespaces")
        self._remaining = count
        self._coming = deque[Future[int]]()

    def take(self) -> int:
        """Return a file descriptor of the next new namespace, which the caller must close. Raises OSError."""
        while self._remaining and len(self._coming) < MAX_PREPARED_NAMESPACES:
            self._remaining -= 1
            self._coming.append(self._thread.submit(_create_namespace))
        return self._coming.popleft().result()

    def close(self) -> None:
        """Stop the background thread, and delete the namespaces that were not used."""
        self._thread.shutdown()
        for future in self._coming:
            if future.exception() is None:
                os.close(future.result())


def _create_namespace() -> int:
    unshare()
    return os.open("/proc/thread-self/ns/net", os.O_RDONLY | os.O_CLOEXEC)
