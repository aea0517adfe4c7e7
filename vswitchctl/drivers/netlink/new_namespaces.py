"""Create network namespaces in a background thread, before they are needed.

Creation takes about half of the time that is needed to set up a namespace. Python releases its global
interpreter lock meanwhile, so a second thread can configure namespaces in parallel.

A crash leaks no namespaces, because the kernel deletes an unnamed namespace when its last file descriptor is
closed.
"""

from __future__ import annotations

import os
from collections import deque
from concurrent.futures import Future, ThreadPoolExecutor

from vswitchctl.drivers.syscalls import unshare

MAX_PREPARED_NAMESPACES = 16
"""At most this many namespaces are created in advance."""


class NewNamespaces:
    """Creates up to `count` network namespaces in the background.

    The class is not thread-safe. The caller must call `close`.
    """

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
