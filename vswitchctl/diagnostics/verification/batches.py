"""Run many packet traces concurrently, and send their commands to the switches in batches."""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from typing import TypeVar

from vswitchctl.diagnostics.tracing.path import Command
from vswitchctl.errors import UserError

MAX_CONCURRENT_TRACES = 256
"""At most this many packets are traced at the same time, on one connection to ovs-vswitchd."""

R = TypeVar("R")

TraceGenerator = Generator[Command, str, R]
"""A trace runs as a generator that yields commands, receives their output, and returns a result."""


def trace_in_batches(
    traces: Iterable[TraceGenerator[R]],
    run_commands: Callable[[Sequence[Command]], list[str | UserError]],
    on_error: Callable[[UserError], None],
) -> Iterator[R | None]:
    """Run packet traces concurrently, and send their ovs-vswitchd commands in batches.

    Yield the result of each trace, or None for a trace that raised UserError.
    """
    waiting = iter(traces)
    active: list[tuple[TraceGenerator[R], Command]] = []
    has_more = True
    while has_more or active:
        while has_more and len(active) < MAX_CONCURRENT_TRACES:
            trace = next(waiting, None)
            has_more = trace is not None
            if trace is not None:
                yield from _start_trace(trace, active, on_error)
        if not active:
            break
        answers = run_commands([command for _, command in active])
        running = active
        active = []
        for (trace, _), answer in zip(running, answers, strict=True):
            yield from _resume_trace(trace, answer, active, on_error)


def _start_trace(
    trace: TraceGenerator[R],
    active: list[tuple[TraceGenerator[R], Command]],
    on_error: Callable[[UserError], None],
) -> Iterator[R | None]:
    try:
        active.append((trace, next(trace)))
    except StopIteration as end:
        yield end.value
    except UserError as error:
        on_error(error)
        yield None


def _resume_trace(
    trace: TraceGenerator[R],
    answer: str | UserError,
    active: list[tuple[TraceGenerator[R], Command]],
    on_error: Callable[[UserError], None],
) -> Iterator[R | None]:
    try:
        command = trace.throw(answer) if isinstance(answer, UserError) else trace.send(answer)
        active.append((trace, command))
    except StopIteration as end:
        yield end.value
    except UserError as error:
        on_error(error)
        yield None
