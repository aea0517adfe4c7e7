"""Pause Python's garbage collector while many objects are created, to avoid long delays.

Afterwards, `gc.freeze` exempts the new objects from later collections. `daemon/garbage.py` frees the
reference cycles among them.
"""

import gc
from collections.abc import Callable
from functools import wraps
from threading import Lock
from time import thread_time

MIN_OBJECTS_TO_FREEZE = 10_000
"""If a function creates at least this many objects, they are excluded from garbage collection.

Garbage collection would otherwise cause noticeable pauses. With 500 ports, it stopped all threads for 70 ms
about once per 25 added ports.
"""


LONG = 0.05
"""A function that uses at least this many seconds of CPU time is assumed to have created many objects.

The garbage collector's own counter can miss new objects, because it subtracts the objects that were freed.
The thread's CPU time is used instead of elapsed time, because every function is slow on a busy host.
"""


class _Pause:
    """Disables the garbage collector until the last thread that has begun a pause has ended it."""

    def __init__(self) -> None:
        self._lock = Lock()
        self._active_calls = 0
        self._was_enabled = False
        self.after_freeze: Callable[[], None] | None = None

    def begin(self) -> None:
        with self._lock:
            if not self._active_calls:
                self._was_enabled = gc.isenabled()
                gc.disable()
            self._active_calls += 1

    def end(self, *, was_long: bool) -> None:
        new_objects, _, _ = gc.get_count()
        should_freeze = new_objects >= MIN_OBJECTS_TO_FREEZE or was_long
        if should_freeze:
            gc.freeze()
        with self._lock:
            self._active_calls -= 1
            if not self._active_calls and self._was_enabled:
                gc.enable()
        after_freeze = self.after_freeze
        if should_freeze and after_freeze is not None:
            after_freeze()


_PAUSE = _Pause()


def watch_freezes(watcher: Callable[[], None] | None) -> None:
    """Set the function that is called after each freeze. It must return at once."""
    _PAUSE.after_freeze = watcher


def without_collecting[**P, T](function: Callable[P, T]) -> Callable[P, T]:
    """Decorate a function so that Python's garbage collector is paused while the function runs.

    Use this decorator if a function creates about a million long-lived objects without reference cycles. It
    saves a third of the run time.

    Afterwards, `gc.freeze` hides the new objects from the collector, because scanning them would stop all
    threads for a second. Reference counting still frees them.

    If the previous call was slow, the decorator collects garbage before the next call, when there are still
    few objects to scan.
    """
    was_long = False

    @wraps(function)
    def run(*args: P.args, **kwargs: P.kwargs) -> T:
        nonlocal was_long
        if was_long:
            gc.collect(1)
        began = thread_time()
        _PAUSE.begin()
        try:
            return function(*args, **kwargs)
        finally:
            was_long = thread_time() - began >= LONG
            _PAUSE.end(was_long=was_long)

    return run
