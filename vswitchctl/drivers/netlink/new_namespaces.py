"""Create network namespaces ahead of their use, in a thread of their own.

The kernel takes as long to create one as marking and naming it takes, and does it without Python's lock.
A namespace without a name ends with its last descriptor, so a crash leaves none.
"""

from __future__ import annotations

import os
from collections import deque
from concurrent.futures import Future, ThreadPoolExecutor

from vswitchctl.drivers.syscalls import unshare

AHEAD = 16
"""Maximum number of namespaces that wait."""


class NewNamespaces:
    """So many new namespaces, for one thread. Close it."""

    def __init__(self, count: int) -> None:
        self._thread = ThreadPoolExecutor(1, "new-namespaces")
        self._left = count
        self._coming = deque[Future[int]]()

    def take(self) -> int:
        """A descriptor of the next one, which the caller closes. Raises OSError."""
        while self._left and len(self._coming) < AHEAD:
            self._left -= 1
            self._coming.append(self._thread.submit(_create))
        return self._coming.popleft().result()

    def close(self) -> None:
        """End the thread, and the namespaces that were not taken."""
        self._thread.shutdown()
        for made in self._coming:
            if made.exception() is None:
                os.close(made.result())


def _create() -> int:
    unshare()
    return os.open("/proc/thread-self/ns/net", os.O_RDONLY | os.O_CLOEXEC)
