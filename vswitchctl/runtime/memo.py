"""Cache the results of pure functions, either by the identity or by the value of their arguments.

The arguments are always the whole key. For a function of a topology, use `model/derived.py` instead.
"""

from collections.abc import Callable, Mapping
from functools import lru_cache
from operator import eq, is_
from types import FunctionType
from typing import Any
lazy from functools import _lru_cache_wrapper

from vswitchctl.errors import InternalError

_function_caches: list[_lru_cache_wrapper[Any]] = []


def function_cache[T](maxsize: int) -> Callable[[Callable[..., T]], _lru_cache_wrapper[T]]:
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


class Latest[T]:
    """Wraps a pure function, and reuses its last result if it is called with the same objects again.

    Arguments are compared with `is`, so the check is fast even for large arguments. Arguments must be
    positional, and must not be modified after the call.
    """

    def __init__(self, function: Callable[..., T]) -> None:
        self._function = function
        self._known: tuple[tuple[object, ...], T] | None = None

    def __call__(self, *arguments: Any) -> T:
        """Return the cached result, or call the function. Exceptions are not cached."""
        cached = self._known
        if cached is not None:
            last_arguments, last_result = cached
            if same(last_arguments, arguments):
                return last_result
        result = self._function(*arguments)
        self._known = arguments, result
        return result


class Steady[T]:
    """A callable that returns its argument, or its previous result if the two are equal.

    An unchanged value thus stays the same object, which avoids misses in caches that compare by identity.
    """

    def __init__(self, is_equal: Callable[[T, T], bool] = eq) -> None:
        self._is_equal = is_equal
        self._last: tuple[T, T] | None = None
        """The result and the argument of the previous call, saved to avoid repeating a comparison."""

    def __call__(self, new: T) -> T:
        last = self._last
        result = new
        if last is not None:
            last_result, last_argument = last
            if new is last_argument or self._is_equal(last_result, new):
                result = last_result
        self._last = result, new
        return result


def same(some: tuple[object, ...], others: tuple[object, ...]) -> bool:
    """Check whether two tuples hold identical objects in the same order."""
    return len(some) == len(others) and all(map(is_, some, others, strict=False))


def with_only_fields[T](kind: type[T], fields: Mapping[str, object]) -> T:
    """Create an instance of a dataclass with slots, whose other fields raise AttributeError if read."""
    instance = object.__new__(kind)
    for name, value in fields.items():
        object.__setattr__(instance, name, value)
    return instance


def refuse_hidden_inputs(function: object) -> None:
    """Raise InternalError if a callable could read hidden state, as a closure or bound method can."""
    is_plain_function = type(function) is FunctionType and function.__closure__ is None
    if not is_plain_function and not isinstance(function, type):
        raise InternalError(f"{function!r} cannot be cached, because it can read undeclared inputs")
