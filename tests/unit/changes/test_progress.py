"""An operation is settled by a pass that saw what it stored, and by no other."""

import asyncio
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest
from anyio import CapacityLimiter

from tests.support.samples.passes import Passes, outcome
from vswitchctl.api.routes.operations import wait_for_end
from vswitchctl.changes.cluster_progress import ClusterOperations
from vswitchctl.changes.progress import MAX_OPERATIONS, Operations
from vswitchctl.diagnostics.telemetry.journal import Journal
from vswitchctl.errors import NotFound
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.views.events import EventKind, NewEvent
from vswitchctl.model.views.operations import OperationState, OperationView
from vswitchctl.reconcile.passes import Outcome, Pass, PassChanges, PassStep


@pytest.fixture
def passes() -> Passes:
    return Passes()


@pytest.fixture
def operations(passes: Passes) -> Operations:
    return Operations(passes)  # type: ignore[arg-type]


def started(operations: Operations, kind: str = "apply", generation: int = 1) -> OperationView:
    return operations.begin(kind, "t", generation, operations.moment())  # type: ignore[arg-type]


def test_the_loop_is_woken_and_the_operation_runs(operations: Operations, passes: Passes) -> None:
    view = started(operations)
    assert (view.state, passes.marked) == (OperationState.RUNNING, 1)


def test_done_by_the_next_pass_with_what_it_changed(operations: Operations, passes: Passes) -> None:
    view = started(operations)
    passes.begin()
    passes.end(t=outcome(), changes=7)
    done = operations.get(view.id)
    assert (done.state, done.done, done.total) == (OperationState.DONE, 7, 7)


def test_a_pass_that_had_begun_before_the_request_does_not_count(
    operations: Operations, passes: Passes
) -> None:
    passes.begin()
    view = started(operations)
    passes.end(t=outcome())
    assert operations.get(view.id).state is OperationState.RUNNING
    passes.begin()
    passes.end(t=outcome())
    assert operations.get(view.id).state is OperationState.DONE


def test_a_pass_between_request_and_write_counts_if_it_saw_the_write(
    operations: Operations, passes: Passes
) -> None:
    since = operations.moment()
    passes.begin()
    late = operations.begin("apply", "t", 2, since)
    passes.end(t=outcome(generation=1))
    assert operations.get(late.id).state is OperationState.RUNNING
    since = operations.moment()
    passes.begin()
    seen = operations.begin("apply", "t", 3, since)
    passes.end(t=outcome(generation=3))
    assert operations.get(seen.id).state is OperationState.DONE


def test_failures_are_told_by_entity(operations: Operations, passes: Passes) -> None:
    view = started(operations)
    passes.begin()
    passes.end(t=outcome(failed=True))
    failed = operations.get(view.id)
    assert (failed.state, failed.errors) == (OperationState.FAILED, ("nodes/a: it broke",))


def test_unfinished_work_is_not_among_the_errors_of_a_failure(operations: Operations, passes: Passes) -> None:
    view = started(operations)
    failures = {Owner("t", "nodes/a"): "it broke"}
    pending = {Owner("t", "networks/web"): "not up to date yet"}
    passes.begin()
    passes.end(t=Outcome(1, False, failures, pending))
    failed = operations.get(view.id)
    assert (failed.state, failed.errors) == (OperationState.FAILED, ("nodes/a: it broke",))


def test_what_is_pending_is_waited_for(operations: Operations, passes: Passes) -> None:
    view = started(operations)
    passes.begin()
    passes.end(t=outcome(waits=True))
    waiting = operations.get(view.id)
    assert (waiting.state, waiting.errors) == (OperationState.RUNNING, ("nodes/a: it broke",))
    passes.begin()
    passes.end(t=outcome())
    assert operations.get(view.id).state is OperationState.DONE


def test_an_outside_that_cannot_be_read_fails_it(operations: Operations, passes: Passes) -> None:
    view = started(operations)
    passes.begin()
    passes.end(stale="Open vSwitch does not answer")
    assert operations.get(view.id).errors == ("Open vSwitch does not answer",)


def test_destroyed_meanwhile(operations: Operations, passes: Passes) -> None:
    view = started(operations)
    passes.begin()
    passes.end(t=outcome(gone=True))
    assert operations.get(view.id).errors == ("the topology was destroyed while the operation was running",)


@pytest.mark.parametrize(
    ("after", "state"),
    [
        (outcome(gone=True), OperationState.DONE),
        (outcome(gone=True, failed=True), OperationState.FAILED),
        (outcome(), OperationState.RUNNING),
        (None, OperationState.DONE),
    ],
)
def test_a_destroy(
    operations: Operations, passes: Passes, after: Outcome | None, state: OperationState
) -> None:
    view = started(operations, "destroy")
    passes.begin()
    passes.end(**({} if after is None else {"t": after}))
    assert operations.get(view.id).state is state


def test_a_wait_ends_with_the_operation(operations: Operations, passes: Passes) -> None:
    view = operations.get(started(operations).id)

    def finish() -> None:
        passes.begin()
        passes.end(t=outcome())

    timer = threading.Timer(0.05, finish)
    timer.start()
    assert operations.wait(view.id, view, timeout=30).state is OperationState.DONE
    timer.join()


def answered(
    operations: Operations, view: OperationView, then: Callable[[], object], seconds: float = 0.5
) -> OperationView:
    """What the API answers a caller that waits; `then` is done once it does, in another thread."""
    here = SimpleNamespace(operations=ClusterOperations(("hv1"), operations, SimpleNamespace()))  # type: ignore[arg-type]

    async def ask() -> OperationView:
        timer = threading.Timer(0.05, then)
        timer.start()
        try:
            return await wait_for_end(here, CapacityLimiter(1), view, seconds)  # type: ignore[arg-type]
        finally:
            timer.join()

    return asyncio.run(ask())


@pytest.mark.full  # It asserts a time.
def test_a_caller_is_answered_at_the_end_of_the_pass_that_settles_it(
    operations: Operations, passes: Passes
) -> None:
    def finish() -> None:
        for one in (outcome(waits=True), outcome()):
            passes.begin()
            passes.end(t=one)

    began = time.monotonic()
    assert answered(operations, started(operations), finish, seconds=60).state is OperationState.DONE
    assert time.monotonic() - began < 30, "it waited for its time, not for the end"


def test_a_caller_does_not_wait_where_the_pass_ended_before_the_operation_was_begun(
    operations: Operations, passes: Passes
) -> None:
    since = operations.moment()
    passes.begin()
    passes.end(t=outcome())
    view = operations.begin("apply", "t", 1, since)
    assert (view.state, passes.marked) == (OperationState.RUNNING, 0), "no other pass comes"
    told = []
    with operations.at_end(view.id, lambda: told.append("ended")):
        assert told == ["ended"]


def test_a_caller_that_has_waited_long_enough_is_told_how_it_stands(operations: Operations) -> None:
    assert answered(operations, started(operations), lambda: None).state is OperationState.RUNNING


def test_a_caller_does_not_wait_for_what_has_ended_or_is_forgotten(
    operations: Operations, passes: Passes
) -> None:
    view = started(operations)
    told = []
    passes.begin()
    passes.end(t=outcome())
    operations.get(view.id)
    with operations.at_end(view.id, lambda: told.append("ended")):
        assert told == ["ended"]
    view = started(operations)
    with operations.at_end(view.id, lambda: told.append("forgotten")):
        for _ in range(MAX_OPERATIONS):
            started(operations)
    assert told == ["ended", "forgotten"]


def test_the_oldest_are_forgotten(operations: Operations) -> None:
    first = started(operations)
    for _ in range(MAX_OPERATIONS):
        started(operations)
    with pytest.raises(NotFound):
        operations.get(first.id)


def test_the_journal_tells_how_each_goes_on(operations: Operations, passes: Passes) -> None:
    journal = Journal()
    operations = Operations(passes, journal)  # type: ignore[arg-type]
    view = started(operations)
    operations.step(PassStep(0, 3, "of a pass before it"))
    passes.begin()
    operations.step(PassStep(0, 3, "ports"))
    passes.end(t=outcome(failed=True), changes=3)
    operations.get(view.id)
    destroy = started(operations, "destroy")
    passes.begin()
    assert operations.running() == 1
    passes.end(t=outcome(gone=True), changes=1)
    assert operations.get(destroy.id).state is OperationState.DONE
    operations.step(PassStep(0, 3, "of nobody"))
    assert operations.running() == 0
    assert [(event.kind, event.message, event.fields["operation"]) for event in journal.after(0).events] == [
        ("operation.begun", "the apply operation on topology t has started", view.id),
        ("operation.step", "the apply operation on topology t has reached the step: ports", view.id),
        ("operation.failed", "the apply operation on topology t failed: nodes/a: it broke", view.id),
        ("operation.begun", "the destroy operation on topology t has started", destroy.id),
        ("operation.ended", "the destroy operation on topology t is done: 1 change", destroy.id),
    ]


def test_it_ends_after_the_events_of_its_pass_also_for_a_concurrent_caller(passes: Passes) -> None:
    """The loop publishes a pass, then its watchers record the events, then `Operations` is called."""
    journal = Journal()
    operations = Operations(passes, journal)  # type: ignore[arg-type]
    view = started(operations)
    passes.begin()
    passes.publish(Pass(passes.number, {"t": outcome()}))
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(operations.wait, view.id, view, 60)
        assert operations.get(view.id).state is OperationState.RUNNING
        assert operations.wait(view.id, view, 0.05).state is OperationState.RUNNING
        journal.record(NewEvent(EventKind.TOPOLOGY_APPLIED, "t is as declared", "t"))
        operations.passed(Pass(), passes.state.last_pass, PassChanges())
        assert waiting.result(30).state is OperationState.DONE
    kinds = [event.kind for event in journal.after(0).events]
    assert kinds == ["operation.begun", "topology.applied", "operation.ended"]
