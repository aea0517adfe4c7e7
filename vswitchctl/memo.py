"""Cache the results of pure functions, either by the identity or by the value of their arguments."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import lru_cache
from operator import is_
from threading import RLock
from typing import TYPE_CHECKING, Any, Generic, TypeVar

if TYPE_CHECKING:
    from functools import _lru_cache_wrapper

T = TypeVar("T")

_function_caches: list[_lru_cache_wrapper[Any]] = []


def function_cache(maxsize: int) -> Callable[[Callable[..., T]], _lru_cache_wrapper[T]]:
    """Return a decorator like `lru_cache` for a module's function. `clear_function_caches` empties it."""

    def decorate(function: Callable[..., T]) -> _lru_cache_wrapper[T]:
        cached = lru_cache(maxsize)(function)
        _function_caches.append(cached)
        return cached

    return decorate


def clear_function_caches() -> None:
    """Forget the results of all functions that use `function_cache`.

    These caches are large enough for the largest site, and their keys contain names, addresses and port
    numbers. On a small site, they would otherwise keep filling with deleted entities for years.
    """
    for cached in _function_caches:
        cached.cache_clear()


class Latest(Generic[T]):
    """Wraps a pure function, and reuses its last result if it is called with the same objects again.

    Arguments are compared with `is`, so the check is fast even for large arguments. Arguments must be
    positional, and must not be modified after the call.
    """

    def __init__(
        self, function: Callable[..., T], reads: Callable[..., Iterable[object]] | None = None
    ) -> None:
        """Wrap `function` with a cache for its last result.

        By default, the arguments are the cache key. To use a different key, pass a function `reads` that
        computes the key objects from the arguments.
        """
        self._function = function
        self._reads = reads
        self._known: tuple[tuple[object, ...], T] | None = None

    def __call__(self, *args: Any) -> T:
        """Return the cached result, or call the function. Exceptions are not cached."""
        cached, parts = self._known, args if self._reads is None else tuple(self._reads(*args))
        if cached is None or not same(cached[0], parts):
            self._known = cached = parts, self._function(*args)
        return cached[1]


class Recent(Generic[T]):
    """Caches the most recently used results of a pure function, whereas `Latest` caches only one result.

    Use this class if callers alternate between versions, such as a stored and a proposed topology. Any thread
    may call the wrapper. The function `reads` computes the cache key from the arguments.
    """

    MAX_RESULTS = 6

    def __init__(self, function: Callable[..., T], reads: Callable[..., Iterable[object]]) -> None:
        self._function = function
        self._reads = reads
        self._entries: list[tuple[tuple[object, ...], T]] = []
        self._computing = RLock()

    def __call__(self, *args: Any) -> T:
        """Return the cached result, or call the function and drop the least recently used result."""
        key = tuple(self._reads(*args))
        # A change wakes several threads at once. One thread computes the result, and the others wait for it.
        with self._computing:
            entry = next((entry for entry in self._entries if same(entry[0], key)), None)
            entry = entry or (key, self._function(*args))
            others = (other for other in self._entries if other is not entry)
            self._entries = [entry, *others][: self.MAX_RESULTS]
        return entry[1]


class Steady(Generic[T]):
    """A callable that returns its argument, or its previous result if the two are equal.

    An unchanged value thus stays the same object, which avoids misses in caches that compare by identity.
    """

    def __init__(self) -> None:
        self._last: tuple[T, T] | None = None
        """The result and the argument of the previous call, saved to avoid repeating a comparison."""

    def __call__(self, new: T) -> T:
        result = new if self._last is None else self._last[0]
        if self._last is not None and new is not self._last[1] and result != new:
            result = new
        self._last = result, new
        return result


def same(some: tuple[object, ...], others: tuple[object, ...]) -> bool:
    """Check whether two tuples hold identical objects in the same order."""
    return len(some) == len(others) and all(map(is_, some, others))
