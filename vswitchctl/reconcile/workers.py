"""Define the two kinds of workers that follow changes, and wake each when its inputs are new.

A worker cannot miss a change, because it can read only what wakes it. See docs/design/reconcile.md.
"""

import threading
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, cast

from vswitchctl.errors import InternalError
from vswitchctl.reconcile.handle import LoopActions, LoopHandle
from vswitchctl.reconcile.passes import Pass, PassChanges, Watcher
from vswitchctl.reconcile.snapshot import Fact, Snapshot
from vswitchctl.runtime.memo import with_only_fields
from vswitchctl.runtime.worker import Worker


@dataclass(frozen=True, eq=False)
class _Query[Value](Fact[Value]):
    read: Callable[[LoopHandle, Snapshot], Value]


def query[Value](read: Callable[[LoopHandle, Snapshot], Value]) -> Fact[Value]:
    """Make a function an input, which a worker reads like a fact. It must be quick, as each pass calls it."""
    return _Query(read.__name__, cast(Value, None), read)


Input = str | Fact[Any]
"""A fact, a `query`, or the path of a field of `Snapshot`, such as 'last_pass.desired.answered'."""

_Fields = Mapping[str, "_Fields"]
"""The declared fields of an object, each with its own declared fields. One without any counts whole."""


class DatabaseWorker(Worker):
    """A worker that reads the intent database or libvirt itself, so each change of either wakes it.

    The exception is an edit of only ACLs and groups. A worker that depends on those must be a `PassWorker`.
    """


class PassWorker(Worker, Watcher):
    """A worker that declares in `reads` what it needs from the reconcile loop, and gets nothing else.

    A pass wakes the worker if an input differs from what the worker's last run has read.
    """

    reads: Sequence[Input]

    def __init__(
        self, name: str, work: Callable[[], float | None], loop: LoopHandle, settle: float = 0.0
    ) -> None:
        super().__init__(name, self._run_work, settle)
        self._loop: LoopActions = loop
        self.__loop = loop
        self.__work = work
        self.__fields = _nest([path for path in self.reads if isinstance(path, str)])
        self.__facts = [fact for fact in self.reads if isinstance(fact, Fact)]
        self.__lock = threading.Lock()
        self.__seen: list[list[object]] = []
        """The values of the inputs at each reading since the last run began."""

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        with self.__lock:
            try:
                values = self.__list_values(*self.__read())
            except Exception:  # noqa: BLE001  # The worker meets the error too, and logs it.
                values = []
            is_outdated = any(seen != values for seen in self.__seen)
        if is_outdated:
            self.wake()

    def _read_inputs(self) -> Snapshot:
        """Return the loop's current state. Reading an undeclared field or fact of it raises an error."""
        with self.__lock:
            snapshot, facts = self.__read()
            values = self.__list_values(snapshot, facts)
            if values not in self.__seen:
                self.__seen.append(values)
        return with_only_fields(Snapshot, {**_select(snapshot, self.__fields), "facts": facts})

    def _run_work(self) -> float | None:
        with self.__lock:
            self.__seen = []
        return self.__work()

    def __read(self) -> tuple[Snapshot, _DeclaredFacts]:
        snapshot = self.__loop.snapshot()
        facts = _DeclaredFacts()
        for fact in self.__facts:
            facts[fact] = (
                fact.read(self.__loop, snapshot) if isinstance(fact, _Query) else snapshot.fact(fact)
            )
        return snapshot, facts

    def __list_values(self, snapshot: Snapshot, facts: _DeclaredFacts) -> list[object]:
        return [*_list_fields(snapshot, self.__fields), facts]


class _DeclaredFacts(dict[Fact[Any], object]):
    def get(self, fact: Fact[Any], default: object = None) -> object:
        if fact not in self:
            raise InternalError(f"a worker has not declared its input '{fact.description}'")
        return self[fact]


def _nest(paths: Sequence[str]) -> _Fields:
    rests = defaultdict[str, list[str]](list)
    for path in paths:
        name, _, rest = path.partition(".")
        rests[name].append(rest)
    return {name: _nest(rest) if all(rest) else {} for name, rest in rests.items()}


def _list_fields(source: object, fields: _Fields) -> list[object]:
    """Return the declared parts of an object in a form that can be compared."""
    values = []
    for name, parts in fields.items():
        value = getattr(source, name)
        values.append(_list_fields(value, parts) if parts and value is not None else value)
    return values


def _select(source: object, fields: _Fields) -> dict[str, object]:
    selected = {}
    for name, parts in fields.items():
        value = getattr(source, name)
        if parts and value is not None:
            value = with_only_fields(type(value), _select(value, parts))
        selected[name] = value
    return selected
