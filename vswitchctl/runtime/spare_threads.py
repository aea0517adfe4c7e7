"""Run each task at once in a thread that an earlier task has left, because starting one costs more.

A blocked task does not keep the process alive, as it would in a ThreadPoolExecutor.
"""

import threading
from collections.abc import Callable
from queue import Empty, SimpleQueue
from typing import Final

IDLE_SECONDS: Final = 120.0
"""A thread ends after this long without a task."""


class SpareThreads:
    """A thread-safe pool without a limit. A task must catch its own exceptions."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._tasks = SimpleQueue[Callable[[], None]]()
        self._idle = threading.Semaphore(0)

    def run(self, task: Callable[[], None]) -> None:
        self._tasks.put(task)
        if not self._idle.acquire(blocking=False):
            threading.Thread(target=self._serve, name=self._name, daemon=True).start()

    def _serve(self) -> None:
        while True:
            try:
                self._tasks.get(timeout=IDLE_SECONDS)()
            except Empty:
                if self._idle.acquire(blocking=False):  # Otherwise, a caller has just counted on this thread.
                    return
            else:
                self._idle.release()
