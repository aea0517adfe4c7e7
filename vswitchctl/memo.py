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
        """reads: all parts of the arguments that the function reads, to be compared in their place."""
        self._function = function
        self._reads = reads
        self._known: tuple[tuple[object, ...], T] | None = None

    def __call__(self, *args: Any) -> T:
        """Raises whatever the function raises."""
        known, parts = self._known, args if self._reads is None else tuple(self._reads(*args))
        if known is None or not same(known[0], parts):
            self._known = known = parts, self._function(*args)
        return known[1]


class Steady(Generic[T]):
    """Returns the former object where the new one is equal, so that memoized results stay valid."""

    def __init__(self) -> None:
        self._last: tuple[T, T] | None = None
        """What was returned, and for what: an equal object that comes again and again is compared once."""

    def __call__(self, new: T) -> T:
        kept = new if self._last is None else self._last[0]
        if self._last is not None and new is not self._last[1] and kept != new:
            kept = new
        self._last = kept, new
        return kept


def same(some: tuple[object, ...], others: tuple[object, ...]) -> bool:
    """Whether both hold the same objects, in the same places."""
    return len(some) == len(others) and all(map(is_, some, others))
