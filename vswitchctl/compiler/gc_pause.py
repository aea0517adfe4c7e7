"""Pause the cyclic garbage collector during work that allocates many objects, and freeze these objects."""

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
"""At least this many new objects make the pauses of the garbage collector noticeable.

With 500 ports, a single collection stopped every thread for 70 ms, and delayed every 25th new port.
"""


LONG = 0.05
"""Work that takes at least this many seconds is assumed to have created many objects.

The garbage collector counts allocations minus deallocations, so its count hardly rises if one large result
replaces another.
"""


CHECKED = 100
"""The frozen objects are counted again after this many calls of `gc.freeze`.

Counting a million objects takes about 10 ms.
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
        try:  # Freeze without holding the lock. A finalizer may wait for another thread that needs the lock.
            if gc.get_count()[0] >= MIN_OBJECTS_TO_FREEZE or monotonic() - self._began >= LONG:
                self._freeze()
        finally:
            with self._lock:
                self._running -= 1
                if not self._running and self._was_on:
                    gc.enable()

    def _freeze(self) -> None:
        """Exempt all objects from garbage collection, until their number has grown by the factor `GROWTH`.

        Some frozen objects become garbage in reference cycles, such as the objects of the current API
        request. Without an occasional full collection, each topology change would leak memory.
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
