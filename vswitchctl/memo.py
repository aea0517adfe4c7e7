"""Memoize a pure function by the identity of its last arguments."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from operator import is_
from typing import Any, Generic, TypeVar

T = TypeVar("T")


class Latest(Generic[T]):
    """A pure function that returns its last result while the arguments are the same objects.

    Identity is compared, never equality, so a call costs the same however large the arguments are.
    Arguments are positional, and must not be altered afterwards.
    """

    def __init__(
        self, function: Callable[..., T], reads: Callable[..., Iterable[object]] | None = None
    ) -> None:
        """Wrap a function. If `reads` is given, it selects the parts of the arguments that are compared."""
        self._function = function
        self._reads = reads
        self._known: tuple[tuple[object, ...], T] | None = None

    def __call__(self, *args: Any) -> T:
        """Return the cached result, or call the function. Exceptions are not cached."""
        cached, parts = self._known, args if self._reads is None else tuple(self._reads(*args))
        if cached is None or not same(cached[0], parts):
            self._known = cached = parts, self._function(*args)
        return cached[1]


class Steady(Generic[T]):
    """Replaces an object with the previous object if both are equal, so that cached results stay valid."""

    def __init__(self) -> None:
        self._last: tuple[T, T] | None = None
        """The last result and the last argument. A repeated argument is not compared again."""

    def __call__(self, new: T) -> T:
        result = new if self._last is None else self._last[0]
        if self._last is not None and new is not self._last[1] and result != new:
            result = new
        self._last = result, new
        return result


def same(some: tuple[object, ...], others: tuple[object, ...]) -> bool:
    """Check whether two tuples hold identical objects in the same order."""
    return len(some) == len(others) and all(map(is_, some, others))
