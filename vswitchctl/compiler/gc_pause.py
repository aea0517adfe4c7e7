"""Pause Python's garbage collector while many objects are created, to avoid long delays.

Afterwards, `gc.freeze` exempts the new objects from later collections.
"""

from __future__ import annotations

import gc
from collections.abc import Callable
from functools import wraps
from threading import Lock
from time import process_time
from typing import ParamSpec, TypeVar

P = ParamSpec("P")
T = TypeVar("T")


MIN_OBJECTS_TO_FREEZE = 10_000
"""If a function creates at least this many objects, they are excluded from garbage collection.

Garbage collection would otherwise cause noticeable pauses. With 500 ports, it stopped all threads for 70 ms
about once per 25 added ports.
"""


LONG = 0.05
"""A function that uses at least this many seconds of CPU time is assumed to have created many objects.

The garbage collector's own counter can miss new objects, because it subtracts the objects that were freed.
CPU time is used instead of elapsed time, because every function is slow on a busy host.
"""


CHECKED = 100
"""The number of `gc.freeze` calls between two checks of how many objects are frozen.

Checking after every call would be slow, because counting a million objects takes about 10 ms.
"""

GROWTH = 1.25
"""A full garbage collection runs when the number of long-lived objects has grown by this factor.

Python uses the same rule for its oldest generation (`long_lived_pending` in CPython's gcmodule.c).
"""


class _Pause:
    """A context manager that disables the garbage collector until the last thread has left the context."""

    def __init__(self) -> None:
        self._lock = Lock()
        self._active_calls = 0
        self._was_enabled = False
        self._began = 0.0
        self._freezes = 0
        self._survivor_count = 0

    def __enter__(self) -> None:
        with self._lock:
            if not self._active_calls:
                self._was_enabled = gc.isenabled()
                self._began = process_time()
                gc.disable()
            self._active_calls += 1

    def __exit__(self, *_exception: object) -> None:
        try:  # Do not hold `self._lock` during garbage collection, because a finalizer could deadlock.
            new_objects, _, _ = gc.get_count()
            if new_objects >= MIN_OBJECTS_TO_FREEZE or process_time() - self._began >= LONG:
                self._freeze()
        finally:
            with self._lock:
                self._active_calls -= 1
                if not self._active_calls and self._was_enabled:
                    gc.enable()

    def _freeze(self) -> None:
        """Call `gc.freeze`, so that the garbage collector skips all existing objects.

        Some frozen objects become garbage later and would leak memory. This method therefore occasionally
        unfreezes all objects and runs a full collection.
        """
        gc.freeze()
        self._freezes += 1
        if self._freezes % CHECKED == 0 and gc.get_freeze_count() > self._survivor_count * GROWTH:
            gc.unfreeze()
            gc.collect()
            gc.freeze()
            self._survivor_count = gc.get_freeze_count()


_PAUSE = _Pause()


def without_collecting(function: Callable[P, T]) -> Callable[P, T]:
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
        began = process_time()
        try:
            with _PAUSE:
                return function(*args, **kwargs)
        finally:
            was_long = process_time() - began >= LONG

    return run
