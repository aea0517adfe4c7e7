"""Pause Python's garbage collector while many objects are created, to avoid long delays.

Afterwards, `gc.freeze` exempts the new objects from later collections.
"""

from __future__ import annotations

import gc
from collections.abc import Callable
from functools import wraps
from threading import Lock
from time import monotonic
from typing import ParamSpec, TypeVar

P = ParamSpec("P")
T = TypeVar("T")


MIN_OBJECTS_TO_FREEZE = 10_000
"""If a call creates at least this many objects, they are exempted from garbage collection.

Scanning so many objects causes noticeable pauses. With 500 ports, a single collection stopped every thread
for 70 ms, and delayed every 25th new port.
"""


LONG = 0.05
"""A call that takes at least this many seconds is assumed to have created many objects.

The garbage collector's own counter is not sufficient, because it subtracts the freed objects. The counter
hardly rises if a large result replaces an equally large old result.
"""


CHECKED = 100
"""The number of `gc.freeze` calls between two checks of how many objects are frozen.

The check is rare, because counting a million objects takes about 10 ms.
"""

GROWTH = 1.25
"""A full garbage collection runs when the number of frozen objects has grown by this factor.

Python uses the same rule for its oldest generation (`long_lived_pending` in CPython's gcmodule.c).
"""


class _Pause:
    """A context manager that disables the garbage collector until the last thread has left the context."""

    def __init__(self) -> None:
        self._lock = Lock()
        self._running = 0
        self._was_on = False
        self._began = 0.0
        self._freezes = 0
        self._survivor_count = 0

    def __enter__(self) -> None:
        with self._lock:
            if not self._running:
                self._was_on = gc.isenabled()
                self._began = monotonic()
                gc.disable()
            self._running += 1

    def __exit__(self, *_: object) -> None:
        try:  # Call `_freeze` without the lock, because a finalizer may wait for a thread that needs it.
            if gc.get_count()[0] >= MIN_OBJECTS_TO_FREEZE or monotonic() - self._began >= LONG:
                self._freeze()
        finally:
            with self._lock:
                self._running -= 1
                if not self._running and self._was_on:
                    gc.enable()

    def _freeze(self) -> None:
        """Exempt all existing objects from garbage collection, and occasionally run a full collection.

        The full collection runs when the number of exempt objects has grown by the factor `GROWTH`. Without
        it, each topology change would leak reference cycles, such as the objects of the current API request.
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
    """Decorate a function so that the cyclic garbage collector is paused while the function runs.

    Use this decorator for a function that creates about a million small, long-lived objects without reference
    cycles. Repeated collections would take a third of such a function's time.

    If the function creates many objects, they are also exempt from later collections, which would stop all
    threads for a second. Reference counting still frees these objects.

    If the previous call was slow, existing garbage is collected before the function runs. At that time the
    collector has only a few young objects to examine.
    """
    was_long = False

    @wraps(function)
    def run(*args: P.args, **kwargs: P.kwargs) -> T:
        nonlocal was_long
        if was_long:
            gc.collect(1)
        began = monotonic()
        try:
            with _PAUSE:
                return function(*args, **kwargs)
        finally:
            was_long = monotonic() - began >= LONG

    return run
