"""Progress of applies and destroys: each follows the reconcile loop until its topology is settled.

An operation has no thread of its own: its state is derived from the passes of the loop since it began,
whenever a caller waits for it. A topology is settled by the first pass that began after the operation
did, saw what it stored, and left it verified or with a failure; a `pending` one (a port that Open vSwitch has
not numbered, an uplink that is not plugged in) is waited for.

A pass counts once the loop has called `passed`: the watchers before this one have recorded its events by
then, so the end of an operation follows the events of what it made.
"""

from __future__ import annotations

import threading
import time
import uuid
from collections import OrderedDict
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from typing import Literal

from vswitchctl.diagnostics.telemetry.journal import Journal
from vswitchctl.errors import NotFound
from vswitchctl.model.views.api_requests import ACTING
from vswitchctl.model.views.events import EventKind, FieldValue, NewEvent
from vswitchctl.model.views.operations import OperationState, OperationView
from vswitchctl.plurals import counted
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.passes import Outcome, Pass, PassChanges, PassStep, Watcher
from vswitchctl.reconcile.snapshot import Snapshot

KEPT = 256
"""Operations remembered; the oldest go first."""

FINISHED = OperationState.DONE, OperationState.FAILED


@dataclass(frozen=True, slots=True)
class _Operation:
    """Passes up to `since` did not see what was stored, those after `stored` did, those between may have."""

    view: OperationView
    since: int
    stored: int
    started: float


class Operations(Watcher):
    """Thread-safe. Watches the loop, and records the progress of each in the event journal."""

    def __init__(self, loop: LoopHandle, journal: Journal | None = None) -> None:
        self._loop = loop
        self._journal = journal or Journal()
        self._lock = threading.Condition()
        self._all: OrderedDict[str, _Operation] = OrderedDict()
        self._running: set[str] = set()
        self._at_end: dict[object, tuple[str, Callable[[], None]]] = {}
        with self._lock:
            loop.watch(self)
            self._passed = loop.snapshot().last_pass.number

    def moment(self) -> int:
        """To take before storing a change: passes that have begun by then do not count for it."""
        return self._loop.begun()

    def begin(
        self,
        kind: Literal["apply", "rollback", "destroy"],
        topology: str,
        generation: int,
        since: int,
        *,
        here: bool = True,
    ) -> OperationView:
        """Follow what the loop makes of a change that was stored after `since`, and wake the loop.

        here: this host has a part of the topology; else nothing is to be done.
        """
        view = OperationView(
            id=uuid.uuid4().hex[:12],
            topology=topology,
            kind=kind,
            generation=generation,
            state=OperationState.RUNNING if here else OperationState.DONE,
            step="waiting",
            by=ACTING.get(),
        )
        with self._lock:
            self._all[view.id] = _Operation(view, since, self._loop.begun(), time.monotonic())
            if here:
                self._running.add(view.id)
            while len(self._all) > KEPT:
                self._settle(self._all.popitem(last=False)[0])
            # Under the lock: its end must not be recorded before its beginning.
            self._tell(
                EventKind.OPERATION_BEGUN, view, f"the {kind} operation on topology {topology} has started"
            )
        # A pass that has begun since then sees the change, or is followed by another on account of it.
        if kind == "destroy" or self._loop.begun() <= since:
            self._loop.mark()
        return view

    def running(self) -> int:
        """How many are under way."""
        with self._lock:
            return len(self._running)

    # -- called by the loop, in its thread -----------------------------------------------------------------

    def step(self, step: PassStep) -> None:
        """Record a step of the pass in progress for the operations that it counts for."""
        if not self._running:
            return
        begun = self._loop.begun()
        with self._lock:
            running = [self._all[one] for one in self._running]
        for view in (one.view for one in running if begun > one.since):
            message = (
                f"the {view.kind} operation on topology {view.topology} has reached the step: {step.name}"
            )
            self._tell(EventKind.OPERATION_STEP, view, message, step=step.name, total=step.total)

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        """Record the end of operations that this pass settles."""
        with self._lock:
            self._passed = after.number
            self._lock.notify_all()
        for one in tuple(self._running):
            with suppress(NotFound):  # evicted meanwhile by newer operations
                self.get(one)

    def get(self, operation_id: str) -> OperationView:
        """As it stands now. Raises NotFound."""
        with self._lock:
            operation = self._all.get(operation_id)
            if operation is None:
                raise NotFound(
                    f"unknown operation '{operation_id}'",
                    "check the ID, and note that the daemon forgets all operations when it restarts",
                )
            snapshot = self._loop.snapshot()
            last, step = snapshot.last_pass, snapshot.step
            if operation.view.state not in FINISHED and last.number <= self._passed:
                operation = replace(operation, view=_look(operation, last, step))
                self._all[operation_id] = operation
                self._ended(operation.view)
            return operation.view

    def _ended(self, view: OperationView) -> None:
        """Under the lock."""
        if view.state not in FINISHED:
            return
        self._settle(view.id)
        what = f"the {view.kind} operation on topology {view.topology}"
        seconds, changes = round(view.seconds, 3), view.total
        if view.state is OperationState.DONE:
            change_count = counted(changes, "change")
            message = f"{what} is done: {change_count}"
            self._tell(EventKind.OPERATION_ENDED, view, message, seconds=seconds, changes=changes)
        else:
            reason = view.errors[0] if view.errors else "the cause is unknown"
            fields = {"seconds": seconds, "changes": changes, "errors": len(view.errors)}
            self._tell(EventKind.OPERATION_FAILED, view, f"{what} failed: {reason}", **fields)

    def _settle(self, operation_id: str) -> None:
        """It has ended, or is forgotten. Under the lock."""
        self._running.discard(operation_id)
        for awaited, call in self._at_end.values():
            if awaited == operation_id:
                call()

    @contextmanager
    def at_end(self, operation_id: str, call: Callable[[], None]) -> Iterator[None]:
        """Meanwhile, call this once the operation ends or is forgotten; at once where it has or is.

        It is called from whatever thread, and must return at once. Unlike `wait`, no step of a pass wakes it.
        """
        key = object()
        with self._lock:
            if operation_id in self._running:
                self._at_end[key] = operation_id, call
            else:
                call()
        try:
            with suppress(NotFound):  # the pass that settles it may have ended before it was begun
                self.get(operation_id)
            yield
        finally:
            with self._lock:
                self._at_end.pop(key, None)

    def _tell(self, kind: EventKind, view: OperationView, message: str, **fields: str | float) -> None:
        named: dict[str, FieldValue] = {"operation": view.id, "of": view.kind, "generation": view.generation}
        self._journal.record(NewEvent(kind, message, view.topology, "", {**named, **fields}))

    def wait(self, operation_id: str, seen: OperationView | None, timeout: float) -> OperationView:
        """Block until it differs from `seen` in more than time, or for `timeout` seconds. Raises NotFound."""
        deadline = time.monotonic() + timeout
        while True:
            state = self._counted(deadline - time.monotonic())
            view = self.get(operation_id)
            left = deadline - time.monotonic()
            if seen is None or left <= 0 or view.state in FINISHED:
                return view
            if view.model_copy(update={"seconds": seen.seconds}) != seen:
                return view
            self._loop.wait(state, left)

    def _counted(self, timeout: float) -> Snapshot:
        """The loop's state, once its last pass counts or after `timeout` seconds."""
        snapshot = self._loop.snapshot()
        with self._lock:
            self._lock.wait_for(lambda: snapshot.last_pass.number <= self._passed, timeout)
        return snapshot


def _look(operation: _Operation, last: Pass, step: PassStep) -> OperationView:
    view = operation.view
    seconds = time.monotonic() - operation.started
    if last.number <= operation.since:
        return view.model_copy(
            update={"done": step.done, "total": step.total, "step": step.name, "seconds": seconds}
        )
    outcome = last.outcomes.get(view.topology)
    settled = _destroyed if view.kind == "destroy" else _applied
    state, errors = settled(view, outcome, last.number > operation.stored)
    if last.stale:
        state, errors = OperationState.FAILED, (last.stale,)
    total = max(view.total, last.changes)
    done = total if state in FINISHED else view.done
    return view.model_copy(
        update={
            "state": state,
            "errors": errors,
            "done": done,
            "total": total,
            "step": state.value,
            "seconds": seconds,
        }
    )


_Settled = tuple[OperationState, tuple[str, ...]]


def _destroyed(_view: OperationView, outcome: Outcome | None, seen: bool) -> _Settled:
    """seen: the pass certainly read the database after the change was stored."""
    if outcome is None:
        return (OperationState.DONE if seen else OperationState.RUNNING), ()
    if not outcome.gone:
        return OperationState.RUNNING, ()
    if outcome.verified:
        return OperationState.DONE, ()
    return OperationState.FAILED, _reasons(outcome)


def _applied(view: OperationView, outcome: Outcome | None, seen: bool) -> _Settled:
    if outcome is None or outcome.gone:
        if seen:
            return OperationState.FAILED, ("the topology was destroyed while the operation was running",)
        return OperationState.RUNNING, ()
    if outcome.generation < view.generation and not seen:
        return OperationState.RUNNING, ()
    if outcome.failures:
        return OperationState.FAILED, _reasons(outcome)
    return (OperationState.DONE if outcome.verified else OperationState.RUNNING), _reasons(outcome)


def _reasons(outcome: Outcome) -> tuple[str, ...]:
    both = [*outcome.failures.items(), *outcome.pending.items()]
    return tuple(f"{owner.entity}: {reason}" for owner, reason in sorted(both))
