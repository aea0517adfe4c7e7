"""Create network namespaces in a background thread, before they are needed.

Creating a namespace takes about as long as configuring it. The two steps can run in parallel, because Python
releases the GIL during the system call.

The namespaces do not leak if the daemon crashes. They are held only by file descriptors, so the kernel
deletes them when the process exits.
"""

import os
from collections import deque
from concurrent.futures import Future, ThreadPoolExecutor

MAX_PREPARED_NAMESPACES = 16
"""The maximum number of network namespaces that are created before they are needed."""


class NewNamespaces:
    """Creates up to `count` network namespaces in the background.

    The class is not thread-safe. The caller must call `close`.
    """

    def __init__(self, count: int) -> None:
        self._thread = ThreadPoolExecutor(1, "new-namespaces")
        self._remaining = count
        self._prepared = deque[Future[int]]()

    def take(self) -> int:
        """Return a file descriptor for a newly created network namespace.

        The caller must close the descriptor. Raises OSError.
        """
        while self._remaining and len(self._prepared) < MAX_PREPARED_NAMESPACES:
            self._remaining -= 1
            self._prepared.append(self._thread.submit(_create_namespace))
        return self._prepared.popleft().result()

    def close(self) -> None:
        """Stop creating namespaces in the background, and delete any unused namespaces."""
        self._thread.shutdown()
        for future in self._prepared:
            if future.exception() is None:
                os.close(future.result())


def _create_namespace() -> int:
    os.unshare(os.CLONE_NEWNET)
    return os.open("/proc/thread-self/ns/net", os.O_RDONLY | os.O_CLOEXEC)
