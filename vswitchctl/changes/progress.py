"""Track the progress of apply, rollback and destroy operations on this host.

An operation ends when the reconcile loop reports success or failure. It stays in progress while a resource,
such as an uplink, is missing. The event journal always lists an operation's changes before its end.
"""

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
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.passes import Outcome, Pass, PassChanges, PassStep, Watcher
from vswitchctl.reconcile.snapshot import Snapshot
from vswitchctl.runtime.plurals import counted

MAX_OPERATIONS = 256
"""The daemon remembers at most this many operations, and discards the oldest operation first."""

FINISHED = OperationState.DONE, OperationState.FAILED


@dataclass(frozen=True, slots=True)
class _Operation:
    """An apply, rollback or destroy operation whose progress is being tracked.

    Reconcile passes are numbered, and two numbers show which passes have read the operation's change:
    - `last_pass_before_write` is the last pass that started before the database write began.
    - `last_pass_before_tracking` is the last pass that started before tracking began. Every later pass reads
      the change.
    """

    view: OperationView
    last_pass_before_write: int
    last_pass_before_tracking: int
    started: float


class Operations(Watcher):
    """Tracks operations by watching the reconcile loop, and records their progress in the event journal.

    The class is thread-safe.
    """

    def __init__(self, loop: LoopHandle, journal: Journal | None = None) -> None:
        self._loop = loop
        self._journal = journal or Journal()
        self._lock = threading.Condition()
        self._operations: OrderedDict[str, _Operation] = OrderedDict()
        self._running: set[str] = set()
        self._end_callbacks: dict[object, tuple[str, Callable[[], None]]] = {}
        with self._lock:
            loop.watch(self)
            self._last_pass_number = loop.snapshot().last_pass.number

    def moment(self) -> int:
        """Return the number of the most recently started reconcile pass.

        Read the number before storing a topology change. `begin()` needs it to ignore results that are older
        than the change.
        """
        return self._loop.begun()

    def reapply(self, topology: str) -> int:
        """Have an unchanged topology applied again, and return the `moment` after which that happens."""
        self._loop.undo_manual_changes(topology)
        return self.moment()

    def begin(
        self,
        kind: Literal["apply", "rollback", "destroy"],
        topology: str,
        generation: int,
        since: int,
        *,
        here: bool = True,
    ) -> OperationView:
        """Start tracking the progress of a stored topology change, and wake the reconcile loop.

        Only reconcile passes with a number above `since` count. If the change does not affect this host
        (`here=False`), the operation finishes immediately.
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
            self._operations[view.id] = _Operation(view, since, self._loop.begun(), time.monotonic())
            if here:
                self._running.add(view.id)
            while len(self._operations) > MAX_OPERATIONS:
                oldest_id, _ = self._operations.popitem(last=False)
                self._settle(oldest_id)
            # Hold the lock while recording the start event, so that the end event cannot be recorded first.
            self._record_event(
                EventKind.OPERATION_BEGUN, view, f"the {kind} operation on topology {topology} has started"
            )
        # Wake the reconcile loop, unless saving the topology to the database has already woken it.
        if kind == "destroy" or self._loop.begun() <= since:
            self._loop.mark()
        return view

    def running(self) -> int:
        """Return the number of running operations."""
        with self._lock:
            return len(self._running)

    # The methods `step` and `passed` are callbacks that run in the reconcile loop's thread.

    def step(self, step: PassStep) -> None:
        """Log the current step of a reconcile pass as a progress event of each running operation.

        Operations that started after the pass began get no event.
        """
        if not self._running:
            return
        begun = self._loop.begun()
        with self._lock:
            running = [self._operations[operation_id] for operation_id in self._running]
        views = [operation.view for operation in running if begun > operation.last_pass_before_write]
        for view in views:
            message = (
                f"the {view.kind} operation on topology {view.topology} has reached the step: {step.name}"
            )
            self._record_event(EventKind.OPERATION_STEP, view, message, step=step.name, total=step.total)

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        """Update the running operations after a reconcile pass, and record which operations have ended."""
        with self._lock:
            self._last_pass_number = after.number
            self._lock.notify_all()
        # The method `get` also updates the operation, and records its end.
        for operation_id in tuple(self._running):
            with suppress(NotFound):  # Newer operations may have evicted this operation in the meantime.
                self.get(operation_id)

    def get(self, operation_id: str) -> OperationView:
        """Return the current state of an operation. Raises NotFound if the ID is unknown."""
        with self._lock:
            operation = self._operations.get(operation_id)
            if operation is None:
                raise NotFound(
                    f"unknown operation '{operation_id}'",
                    "check the ID, and note that the daemon forgets all operations when it restarts",
                )
            snapshot = self._loop.snapshot()
            last = snapshot.last_pass
            step = snapshot.step
            # A pass counts only after the callback `passed` has received it.
            is_pass_processed = last.number <= self._last_pass_number
            if operation.view.state not in FINISHED and is_pass_processed:
                operation = replace(operation, view=_updated_view(operation, last, step))
                self._operations[operation_id] = operation
                self._record_if_finished(operation.view)
            return operation.view

    def _record_if_finished(self, view: OperationView) -> None:
        """Record the result of an operation if it has finished. The caller must hold the lock."""
        if view.state not in FINISHED:
            return
        self._settle(view.id)
        subject = f"the {view.kind} operation on topology {view.topology}"
        seconds = round(view.seconds, 3)
        changes = view.total
        if view.state is OperationState.DONE:
            change_count = counted(changes, "change")
            message = f"{subject} is done: {change_count}"
            self._record_event(EventKind.OPERATION_ENDED, view, message, seconds=seconds, changes=changes)
        else:
            reason = view.errors[0] if view.errors else "the cause is unknown"
            fields = {"seconds": seconds, "changes": changes, "errors": len(view.errors)}
            self._record_event(EventKind.OPERATION_FAILED, view, f"{subject} failed: {reason}", **fields)

    def _settle(self, operation_id: str) -> None:
        """Mark an operation as no longer running and run its callbacks. The caller must hold the lock."""
        self._running.discard(operation_id)
        for awaited, call in self._end_callbacks.values():
            if awaited == operation_id:
                call()

    @contextmanager
    def at_end(self, operation_id: str, call: Callable[[], None]) -> Iterator[None]:
        """Run a callback when an operation ends, as long as the `with` block is active.

        The callback runs immediately if the operation is finished or unknown. It can run in any thread and
        must not block.
        """
        key = object()
        with self._lock:
            if operation_id in self._running:
                self._end_callbacks[key] = operation_id, call
            else:
                call()
        try:
            # Update the operation's state now, in case the operation has already finished.
            with suppress(NotFound):
                self.get(operation_id)
            yield
        finally:
            with self._lock:
                self._end_callbacks.pop(key, None)

    def _record_event(
        self, kind: EventKind, view: OperationView, message: str, **fields: str | float
    ) -> None:
        common_fields: dict[str, FieldValue] = {
            "operation": view.id,
            "of": view.kind,
            "generation": view.generation,
        }
        self._journal.record(NewEvent(kind, message, view.topology, "", {**common_fields, **fields}))

    def wait(self, operation_id: str, seen: OperationView | None, timeout: float) -> OperationView:
        """Wait at most `timeout` seconds for an operation to progress, and return its current state.

        `seen` is the state that the caller last received. Elapsed time alone does not count as progress.
        Raises NotFound if the ID is unknown.
        """
        deadline = time.monotonic() + timeout
        while True:
            snapshot = self._processed_snapshot(deadline - time.monotonic())
            view = self.get(operation_id)
            remaining = deadline - time.monotonic()
            if seen is None or remaining <= 0 or view.state in FINISHED:
                return view
            has_progressed = view.model_copy(update={"seconds": seen.seconds}) != seen
            if has_progressed:
                return view
            self._loop.wait(snapshot, remaining)

    def _processed_snapshot(self, timeout: float) -> Snapshot:
        """Return the reconcile loop's state, after waiting for its latest result to be processed.

        The wait lasts at most `timeout` seconds.
        """
        snapshot = self._loop.snapshot()
        with self._lock:
            self._lock.wait_for(lambda: snapshot.last_pass.number <= self._last_pass_number, timeout)
        return snapshot


def _updated_view(operation: _Operation, last: Pass, step: PassStep) -> OperationView:
    view = operation.view
    seconds = time.monotonic() - operation.started
    if last.number <= operation.last_pass_before_write:
        return view.model_copy(
            update={"done": step.done, "total": step.total, "step": step.name, "seconds": seconds}
        )
    outcome = last.outcomes.get(view.topology)
    evaluate = _destroy_state if view.kind == "destroy" else _apply_state
    has_read_change = last.number > operation.last_pass_before_tracking
    state, errors = evaluate(view, outcome, has_read_change)
    if last.stale:
        state = OperationState.FAILED
        errors = (last.stale,)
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


_StateAndErrors = tuple[OperationState, tuple[str, ...]]


def _destroy_state(_view: OperationView, outcome: Outcome | None, has_read_change: bool) -> _StateAndErrors:
    """Return the state and the errors of a destroy operation after a reconcile pass.

    The flag `has_read_change` means that the pass is known to have started after the topology was deleted.
    """
    if outcome is None:
        return (OperationState.DONE if has_read_change else OperationState.RUNNING), ()
    if not outcome.gone or (outcome.pending and not outcome.failures):
        return OperationState.RUNNING, ()
    if outcome.verified:
        return OperationState.DONE, ()
    return OperationState.FAILED, _reasons(outcome)


def _apply_state(view: OperationView, outcome: Outcome | None, has_read_change: bool) -> _StateAndErrors:
    if outcome is None or outcome.gone:
        if has_read_change:
            return OperationState.FAILED, ("the topology was destroyed while the operation was running",)
        return OperationState.RUNNING, ()
    if outcome.generation < view.generation and not has_read_change:
        return OperationState.RUNNING, ()
    if outcome.failures:
        return OperationState.FAILED, _reasons(outcome)
    return (OperationState.DONE if outcome.verified else OperationState.RUNNING), _reasons(outcome)


def _reasons(outcome: Outcome) -> tuple[str, ...]:
    """Return why an operation has failed, or else what it waits for. Unfinished work is not a failure."""
    problems = outcome.failures or outcome.pending
    return tuple(f"{owner.entity}: {reason}" for owner, reason in sorted(problems.items()))
