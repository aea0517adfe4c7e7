"""Run many packet traces concurrently, and send their commands to the switches in batches."""

import re
from collections import deque
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence

from vswitchctl.diagnostics.tracing.walk import Command
from vswitchctl.errors import UserError

MAX_CONCURRENT_TRACES = 256
"""At most this many packets are traced at the same time."""

RESERVE_PER_TRACE = 64
"""A batch has one trace for this much of the remaining limit.

Near the limit, the oldest traces can thus finish, whereas a full batch would leave all of them half done.
"""

_BRIDGE_HEADING = re.compile(r'bridge\("[^"]+"\)')


type TraceGenerator[R] = Generator[Command, str, R]
"""A trace runs as a generator that yields commands, receives their output, and returns a result."""


class Batches:
    """A runner of traces that stops when their commands have cost `limit`.

    A command costs 1 for each bridge that it passes, because Open vSwitch follows patch ports by itself, and
    a flood then takes as long as a trace on every bridge. `used` counts the commands, and `ended` the traces
    that have returned or raised UserError.
    """

    def __init__(
        self,
        run_commands: Callable[[Sequence[Command]], list[str | UserError]],
        on_error: Callable[[UserError], None],
        limit: int,
    ) -> None:
        self._run_commands = run_commands
        self._on_error = on_error
        self._remaining = limit
        self._active = deque[tuple[TraceGenerator[None], Command]]()
        self.used = 0
        self.ended = 0

    def run(self, traces: Iterable[TraceGenerator[None]]) -> Iterator[None]:
        """Run traces until they have ended or the limit is reached. Yield after each small step."""
        waiting = iter(traces)
        while self._remaining > 0:
            affordable = max(1, self._remaining // RESERVE_PER_TRACE)
            size = min(affordable, MAX_CONCURRENT_TRACES)
            while len(self._active) < size and (trace := next(waiting, None)) is not None:
                self._resume(trace, None)
                yield
            if not self._active:
                return
            yield from self._run_batch(min(size, len(self._active)))

    def abandon(self) -> None:
        """Forget the traces that have not ended."""
        self._active.clear()

    def _run_batch(self, size: int) -> Iterator[None]:
        batch = [self._active.popleft() for _ in range(size)]
        younger = self._active
        self._active = deque()
        self.used += size
        answers = self._run_commands([command for _, command in batch])
        for (trace, _), answer in zip(batch, answers, strict=True):
            self._remaining -= _cost(answer)
            self._resume(trace, answer)
            yield
        self._active += younger

    def _resume(self, trace: TraceGenerator[None], answer: str | UserError | None) -> None:
        """Start a trace, or give it the answer to its command, and queue its next command."""
        try:
            if answer is None:
                command = next(trace)
            elif isinstance(answer, UserError):
                command = trace.throw(answer)
            else:
                command = trace.send(answer)
            self._active.append((trace, command))
        except StopIteration:
            self.ended += 1
        except UserError as error:
            self._on_error(error)
            self.ended += 1


def _cost(answer: str | UserError) -> int:
    bridges = () if isinstance(answer, UserError) else set(_BRIDGE_HEADING.findall(answer))
    return max(1, len(bridges))
