"""The compiler's cache. A step runs again only if one of its declared inputs has changed.

A cached function receives its declared inputs and nothing else. Closures and bound methods are refused,
because they could read data that the cache does not compare. A forgotten input therefore raises an error
in the first test that runs the function, and cannot cause stale flows.

The cache contains no reference cycles, because large results are exempt from garbage collection.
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
    """The name of a value in a `Cache`. A plain `Value` is an input, which `Cache.set` supplies.

    A value counts as changed if it is a different object. If `compare` is set, a new object that equals the
    previous object counts as unchanged.
    """

    def __init__(self, name: str, *, compare: bool = False) -> None:
        self.name = name
        self.compare = compare

    def recipe(self) -> tuple[Callable[..., T_co], Sequence[Value[Any]]]:
        """Return the function that calculates the value, and the inputs of that function."""
        raise InternalError(f"the compiler input '{self.name}' has no value")


class Step(Value[T_co]):
    """A value that a pure function calculates from other values. The function must not modify its inputs."""

    def __init__(self, function: Callable[..., T_co], *inputs: Value[Any], compare: bool = False) -> None:
        refuse_hidden_inputs(function)
        super().__init__(function.__name__, compare=compare)
        self.function = function
        self.inputs = inputs

    def recipe(self) -> tuple[Callable[..., T_co], Sequence[Value[Any]]]:
        return self.function, self.inputs


def step(*inputs: Value[Any], compare: bool = False) -> Callable[[Callable[..., T]], Step[T]]:
    """Turn a function into a `Step`. The function receives the values of `inputs` as its arguments."""
    return lambda function: Step(function, *inputs, compare=compare)


def refuse_hidden_inputs(function: object) -> None:
    """Raise InternalError unless the callable is a class or a function without captured variables."""
    if not (function.__closure__ is None if type(function) is FunctionType else isinstance(function, type)):
        raise InternalError(f"{function!r} cannot be cached, because it can read undeclared inputs")


class Items:
    """Caches the result for each item of a step, such as each port, from one run of the step to the next.

    A step declares the input `ITEMS` to receive this object. Arguments are compared by equality. An item
    that a run does not request is discarded.
    """

    def __init__(self, previous: Mapping[Hashable, Arguments] | None = None) -> None:
        self._previous = previous or {}
        self.entries: dict[Hashable, Arguments] = {}

    def get(self, key: Hashable, function: Callable[..., T], *arguments: Any) -> T:
        """Return `function(*arguments)`, or the previous result for this key if the call is unchanged."""
        entry = self._previous.get(key)
        if entry is not None and entry[0] is function and entry[1] == arguments:
            result: T = entry[2]
        else:
            refuse_hidden_inputs(function)
            result = function(*arguments)
        # Store the new arguments, because comparing identical objects is faster than comparing equal objects.
        self.entries[key] = function, arguments, result
        return result

    def get_group(self, key: Hashable, function: Callable[..., T], *arguments: Any) -> T:
        """Return a cached result as `get` does, for a function that caches items of its own.

        The function receives a nested `Items` cache as its first argument.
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
    """A list of large objects that is compared by the identity of its elements."""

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
    """Holds the latest result of each step. A step runs only when its result is requested."""

    def __init__(self) -> None:
        # ITEMS is a placeholder that never changes. `_refresh` replaces it for each run of a step.
        self._entries: dict[Value[Any], _Entry] = {ITEMS: _Entry((), ITEMS)}
        self._current: set[Value[Any]] = {ITEMS}
        self._recipes: dict[Value[Any], tuple[Callable[..., Any], Sequence[Value[Any]]]] = {}
        self._readers = defaultdict[Value[Any], list[Value[Any]]](list)

    def set(self, value: Value[T], content: T) -> None:
        """Supply an input, or the result of a step that was calculated elsewhere."""
        previous = self._entries.get(value)
        if previous is None or previous.arguments[0] is not content:
            self._store(value, _Entry((content,), content))
            if previous is not None and self._entries[value].result is not previous.result:
                self._expire_readers(value)
            self._current.add(value)

    def get(self, value: Value[T]) -> T:
        """Return a value, after running the steps whose inputs have changed. Errors are not cached."""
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
