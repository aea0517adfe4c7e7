"""Free the reference cycles that `gc.freeze` has hidden from Python's garbage collector.

A freeze (see `compiler/gc_pause.py`) covers the objects of all threads, so every cycle that exists at that
moment would stay for ever. A full collection frees them, but stops all threads for 0.3 s with 1,000 VMs. It
therefore runs only after the heap has grown, and waits for the daemon to be idle.
"""

import gc
import time
from collections.abc import Callable

from vswitchctl.compiler import gc_pause
from vswitchctl.daemon.heap_size import heap_bytes
from vswitchctl.runtime.priority import URGENT_WORK
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.runtime.worker import Worker

GROWTH = 1.03
"""A full collection is due when the heap has grown by this factor since the last one.

Counting objects would not suffice, because a small cycle can hold a large text, such as a request's body.
"""

QUIET_SECONDS = 1.0
IDLE_SHARE = 0.05
"""The daemon is idle if it has used at most this share of one CPU for `QUIET_SECONDS`."""

PATIENCE = scaled(30.0)
"""After this many seconds, a due collection runs even if the daemon is still busy."""


class GarbageCollector:
    """Runs the full collections in a background thread, which sleeps unless one is due.

    `is_changing` says whether a change is under way, which may be waiting for the switch without using a CPU.
    """

    def __init__(self, is_changing: Callable[[], bool]) -> None:
        self._is_changing = is_changing
        self._limit = heap_bytes() * GROWTH
        self._due_since: float | None = None
        self._cpu_seconds = 0.0
        self._worker = Worker("garbage", self._collect_when_idle, settle=QUIET_SECONDS)

    def start(self) -> None:
        gc_pause.watch_freezes(self._after_freeze)
        self._worker.start()

    def close(self) -> None:
        gc_pause.watch_freezes(None)
        self._worker.close()

    def _has_grown(self) -> bool:
        return heap_bytes() > self._limit

    def _after_freeze(self) -> None:
        if self._due_since is None and self._has_grown():
            self._worker.wake()

    def _collect_when_idle(self) -> float | None:
        # The growth may have been temporary objects of a change, which reference counting has freed since.
        if not self._has_grown():
            self._due_since = None
            return None
        used = time.process_time() - self._cpu_seconds
        self._cpu_seconds += used
        if self._due_since is None:
            self._due_since = time.monotonic()
            return QUIET_SECONDS
        is_busy = used > QUIET_SECONDS * IDLE_SHARE or self._is_changing()
        if is_busy and time.monotonic() - self._due_since < PATIENCE:
            return QUIET_SECONDS
        URGENT_WORK.wait()
        gc.unfreeze()
        gc.collect()
        gc.freeze()
        self._limit = heap_bytes() * GROWTH
        self._due_since = None
        return None
