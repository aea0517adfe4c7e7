"""Cache the results of compile steps, so that a step runs again only if an input has changed.

A step is a function that gets all its data as arguments. It cannot be a closure or a bound method, because
the cache could not detect changes in their hidden data. If you forget to declare an input, the step fails
instead of returning stale flows.

Do not create reference cycles in the cache. The garbage collector skips large results, so a cycle would leak
memory.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from operator import eq
from typing import Any, Generic, NamedTuple, TypeVar

from vswitchctl.errors import InternalError
from vswitchctl.runtime.memo import refuse_hidden_inputs, same

T = TypeVar("T")
T_co = TypeVar("T_co", covariant=True)

Arguments = tuple[Any, ...]
Comparison = bool | Callable[[Any, Any], bool]


class Value(Generic[T_co]):
    """A key that identifies an input or an intermediate result in the compiler's cache.

    By default, storing a different object under the key counts as a change. If `compare` is true, storing an
    equal object is not a change. `compare` may also be a function that tests two objects for equality.
    """

    def __init__(self, name: str, *, compare: Comparison = False) -> None:
        self.name = name
        self.compare = eq if compare is True else compare

    def recipe(self) -> tuple[Callable[..., T_co], Sequence[Value[Any]]]:
        """Return how to calculate this value, as a pair of a function and its inputs."""
        raise InternalError(f"the compiler input '{self.name}' has no value")


class Step(Value[T_co]):
    """A compile step: a pure function whose result is cached until one of its inputs changes.

    The function must not modify its inputs.
    """

    def __init__(
        self, function: Callable[..., T_co], *inputs: Value[Any], compare: Comparison = False
    ) -> None:
        refuse_hidden_inputs(function)
        super().__init__(function.__name__, compare=compare)
        self.function = function
        self.inputs = inputs

    def recipe(self) -> tuple[Callable[..., T_co], Sequence[Value[Any]]]:
        return self.function, self.inputs


def step(*inputs: Value[Any], compare: Comparison = False) -> Callable[[Callable[..., T]], Step[T]]:
    """Return a decorator that makes a function a cached compile step with the given inputs."""
    return lambda function: Step(function, *inputs, compare=compare)


# For speed, an entry of `Items` is a plain tuple of the function, its arguments and its result. The entry of
# a group has the entries of its members as a fourth element.
class Items:
    """A cache for individual items, such as ports, within one compile step.

    A step gets this cache by listing `ITEMS` among its inputs. An item is recalculated only if its arguments
    are unequal to those of the previous run. Unused items are dropped after each run.
    """

    def __init__(self, previous: Mapping[Hashable, Arguments] | None = None) -> None:
        self._previous = previous or {}
        self.entries: dict[Hashable, Arguments] = {}

    def get(self, key: Hashable, function: Callable[..., T], *arguments: Any) -> T:
        """Call `function(*arguments)` and cache the result under `key`.

        If the function and the arguments are unchanged, return the cached result instead.
        """
        entry = self._previous.get(key)
        if entry is not None and entry[0] is function and entry[1] == arguments:
            result: T = entry[2]
        else:
            refuse_hidden_inputs(function)
            result = function(*arguments)
        # Always store the newest arguments, because comparing an object with itself is fastest.
        self.entries[key] = function, arguments, result
        return result

    def get_group(self, key: Hashable, function: Callable[..., T], *arguments: Any) -> T:
        """Calculate and cache one result for a group of items, such as all interfaces of a network.

        `function` runs only if the arguments have changed. Its first argument is a separate cache for the
        individual items.
        """
        entry = self._previous.get(key)
        if entry is None or entry[0] is not function or entry[1] != arguments:
            refuse_hidden_inputs(function)
            members = Items(None if entry is None else entry[3])
            entry = function, arguments, function(members, *arguments), members.entries
        # Store the newest arguments with the result and the entries of the members.
        self.entries[key] = function, arguments, *entry[2:]
        result: T = entry[2]
        return result


ITEMS = Value[Items]("items")


class SameObjects:
    """A wrapper that compares two lists of large objects quickly, by the identity of the objects."""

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
    """Runs the steps of the compiler on demand, and caches the latest result of each step."""

    def __init__(self) -> None:
        # The entry for `ITEMS` is only a placeholder, because each step gets its own `Items` cache.
        self._entries: dict[Value[Any], _Entry] = {ITEMS: _Entry((), ITEMS)}
        # The values that are up to date.
        self._current: set[Value[Any]] = {ITEMS}
        self._recipes: dict[Value[Any], tuple[Callable[..., Any], Sequence[Value[Any]]]] = {}
        # The steps that have each value as an input.
        self._readers = defaultdict[Value[Any], list[Value[Any]]](list)

    def set(self, value: Value[T], content: T) -> None:
        """Store `content` in the cache under the key `value`."""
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
            _, sources = self._recipes[value]
            for source in sources:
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
        if value.compare and previous is not None and value.compare(previous.result, entry.result):
            # Keep the old object, because the steps that read it detect changes by identity.
            entry = _Entry(entry.arguments, previous.result, entry.items)
        self._entries[value] = entry

    def _expire_readers(self, value: Value[Any]) -> None:
        for reader in self._readers[value]:
            if reader in self._current:
                self._current.remove(reader)
                self._expire_readers(reader)
