"""Cache the results of compile steps, so that a step runs again only if an input has changed.

A step is a function that receives only its declared inputs. Closures and bound methods are refused, because
they could read data whose changes the cache cannot detect. A forgotten input therefore causes an error in the
first test that runs the step, instead of stale flows.

The cache must contain no reference cycles, because large results are exempt from garbage collection.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from types import FunctionType
from typing import Any, Generic, NamedTuple, TypeVar

from vswitchctl.errors import InternalError
from vswitchctl.memo import same

T = TypeVar("T")
T_co = TypeVar("T_co", covariant=True)

Arguments = tuple[Any, ...]


class Value(Generic[T_co]):
    """A key that identifies an input or an intermediate result in the compiler's cache.

    The cache detects a change by comparing the old and the new data. It compares with `is` by default, and
    with `==` if `compare` is true.
    """

    def __init__(self, name: str, *, compare: bool = False) -> None:
        self.name = name
        self.compare = compare

    def recipe(self) -> tuple[Callable[..., T_co], Sequence[Value[Any]]]:
        """Return the function that calculates this cache entry, and the inputs that the function needs."""
        raise InternalError(f"the compiler input '{self.name}' has no value")


class Step(Value[T_co]):
    """A compile step: a pure function whose result is cached until one of its inputs changes.

    The function must not modify its inputs.
    """

    def __init__(self, function: Callable[..., T_co], *inputs: Value[Any], compare: bool = False) -> None:
        refuse_hidden_inputs(function)
        super().__init__(function.__name__, compare=compare)
        self.function = function
        self.inputs = inputs

    def recipe(self) -> tuple[Callable[..., T_co], Sequence[Value[Any]]]:
        return self.function, self.inputs


def step(*inputs: Value[Any], compare: bool = False) -> Callable[[Callable[..., T]], Step[T]]:
    """Return a decorator that makes a function a cached compile step with the given inputs."""
    return lambda function: Step(function, *inputs, compare=compare)


def refuse_hidden_inputs(function: object) -> None:
    """Raise InternalError if a callable could read hidden state, as a closure or bound method can."""
    if not (function.__closure__ is None if type(function) is FunctionType else isinstance(function, type)):
        raise InternalError(f"{function!r} cannot be cached, because it can read undeclared inputs")


class Items:
    """A cache that lets a compile step recalculate only the items that changed, such as one port.

    To receive this cache, a step declares the input `ITEMS`. Arguments are compared with `==`. Each run of
    the step discards the cached items that it did not use.
    """

    def __init__(self, previous: Mapping[Hashable, Arguments] | None = None) -> None:
        self._previous = previous or {}
        self.entries: dict[Hashable, Arguments] = {}

    def get(self, key: Hashable, function: Callable[..., T], *arguments: Any) -> T:
        """Return `function(*arguments)`, reusing the result cached under `key` if the call is the same."""
        entry = self._previous.get(key)
        if entry is not None and entry[0] is function and entry[1] == arguments:
            result: T = entry[2]
        else:
            refuse_hidden_inputs(function)
            result = function(*arguments)
        # Store the arguments after a cache hit too, because identical objects compare fastest next time.
        self.entries[key] = function, arguments, result
        return result

    def get_group(self, key: Hashable, function: Callable[..., T], *arguments: Any) -> T:
        """Return the cached result for a group of items, such as all interfaces of one network.

        If the arguments have changed, call `function` again. The function receives a nested cache, so that it
        can reuse the results for unchanged items.
        """
        entry = self._previous.get(key)
        if entry is None or entry[0] is not function or entry[1] != arguments:
            refuse_hidden_inputs(function)
            members = Items(None if entry is None else entry[3])
            entry = function, arguments, function(members, *arguments), members.entries
        self.entries[key] = function, arguments, *entry[2:]
        result: T = entry[2]
        return result


ITEMS = Value[Items]("items")


class SameObjects:
    """A list of large objects that is cheap to compare, because it compares elements with `is`."""

    def __init__(self, objects: Iterable[Any]) -> None:
        self.objects = tuple(objects)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, SameObjects) and same(self.objects, other.objects)

    def __hash__(self) -> int:
        return hash(tuple(map(id, self.objects)))


class _Entry(NamedTuple):
    arguments: Arguments
    result: Any
    items: Mapping[Hashable, Arguments] | None = None


class Cache:
    """Stores the latest result of each compile step, and runs a step only when it is needed."""

    def __init__(self) -> None:
        # A compile step that declares the input `ITEMS` receives a private cache, not this dummy entry.
        self._entries: dict[Value[Any], _Entry] = {ITEMS: _Entry((), ITEMS)}
        self._current: set[Value[Any]] = {ITEMS}
        self._recipes: dict[Value[Any], tuple[Callable[..., Any], Sequence[Value[Any]]]] = {}
        self._readers = defaultdict[Value[Any], list[Value[Any]]](list)

    def set(self, value: Value[T], content: T) -> None:
        """Store a compiler input in the cache, or store a precalculated result of a compile step."""
        previous = self._entries.get(value)
        if previous is None or previous.arguments[0] is not content:
            self._store(value, _Entry((content,), content))
            if previous is not None and self._entries[value].result is not previous.result:
                self._expire_readers(value)
            self._current.add(value)

    def get(self, value: Value[T]) -> T:
        """Return an up-to-date result, running the compile steps whose inputs have changed.

        Exceptions are not cached.
        """
        if value not in self._current:
            self._refresh(value)
            self._current.add(value)
        result: T = self._entries[value].result
        return result

    def _refresh(self, value: Value[Any]) -> None:
        if value not in self._recipes:
            self._recipes[value] = value.recipe()
            for source in self._recipes[value][1]:
                self._readers[source].append(value)
        function, inputs = self._recipes[value]
        arguments = tuple(map(self.get, inputs))
        previous = self._entries.get(value)
        if previous is None or not same(previous.arguments, arguments):
            items = Items(None if previous is None else previous.items)
            result = function(*[items if argument is ITEMS else argument for argument in arguments])
            self._store(value, _Entry(arguments, result, items.entries))

    def _store(self, value: Value[Any], entry: _Entry) -> None:
        previous = self._entries.get(value)
        if value.compare and previous is not None and previous.result == entry.result:
            entry = _Entry(entry.arguments, previous.result, entry.items)
        self._entries[value] = entry

    def _expire_readers(self, value: Value[Any]) -> None:
        for reader in self._readers[value]:
            if reader in self._current:
                self._current.remove(reader)
                self._expire_readers(reader)
