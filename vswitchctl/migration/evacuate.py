"""Evacuate (drain) a host: migrate all guests, a few at a time."""

from __future__ import annotations

import threading
from collections.abc import Callable, Generator, Mapping
from concurrent.futures import ThreadPoolExecutor
from queue import Queue

from vswitchctl.errors import VswitchctlError
from vswitchctl.model.views.vms import (
    EvacuationProgress,
    EvacuationRequest,
    MigrationProgress,
    MigrationRequest,
)

NOWHERE = (
    "vswitchctl found no allowed destination host that has a bridge for this VM or namespace; choose a "
    "destination with --to HOST"
)


class Evacuation:
    """`run` once; `stop` from any thread."""

    def __init__(
        self,
        migrate: Callable[[str, MigrationRequest], Generator[MigrationProgress]],
        abort: Callable[[str], None],
        goals: Mapping[str, str],
        request: EvacuationRequest,
    ) -> None:
        """goals: guest -> host, '' for none."""
        self._migrate = migrate
        self._abort = abort
        self._goals = goals
        self._request = request
        self._stopping = threading.Event()
        self._told: Queue[EvacuationProgress | None] = Queue()

    def stop(self) -> None:
        """Abort the migrations under way, and start no more. Returns at once."""
        self._stopping.set()

    def run(self) -> Generator[EvacuationProgress]:
        """Destination, progress and result of each guest. Closing the generator aborts the evacuation."""
        for guest, to in self._goals.items():
            yield EvacuationProgress(guest=guest, to=to, phase="waiting")
        with ThreadPoolExecutor(self._request.parallel, "evacuation") as threads:
            moves = [threads.submit(self._move, guest, to) for guest, to in self._goals.items()]
            for move in moves:
                move.add_done_callback(lambda _: self._told.put(None))
            try:
                for _ in moves:
                    yield from iter(self._told.get, None)
            finally:
                self.stop()
        for move in moves:
            move.result()

    def _move(self, guest: str, to: str) -> None:
        try:
            if not to:
                self._say(guest, to, MigrationProgress(phase="failed", error=NOWHERE))
            elif self._stopping.is_set():
                self._say(
                    guest,
                    to,
                    MigrationProgress(
                        phase="failed", error="the evacuation was aborted before this migration started"
                    ),
                )
            else:
                self._follow(guest, to)
        except VswitchctlError as error:
            self._say(guest, to, MigrationProgress(phase="failed", error=str(error)))

    def _follow(self, guest: str, to: str) -> None:
        request = MigrationRequest(to=to, **self._request.way())
        for step in self._migrate(guest, request):
            self._say(guest, to, step)
            if self._stopping.is_set() and step.phase != "done":  # again: it may not have begun yet
                self._abort(guest)

    def _say(self, guest: str, to: str, step: MigrationProgress) -> None:
        self._told.put(EvacuationProgress(guest=guest, to=to, **dict(step)))
