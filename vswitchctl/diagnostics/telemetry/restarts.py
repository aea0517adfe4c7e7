"""Record restarts of supervised processes in the event journal, and report crash loops."""

import time
from collections.abc import Callable

from vswitchctl.diagnostics.telemetry.journal import Journal
from vswitchctl.model.state.restarts import Restart, restart_problems
from vswitchctl.model.views.events import EventKind, NewEvent
from vswitchctl.reconcile.passes import Pass, PassChanges, Watcher


class RestartEvents(Watcher):
    """Records an event each time that a supervised process is restarted.

    Every start or exit of a process triggers a reconcile pass. It is therefore enough to check for restarts
    after each pass.
    """

    def __init__(self, read: Callable[[], tuple[Restart, ...]], journal: Journal) -> None:
        self._read = read
        self._journal = journal
        self._last_recorded_number = max((restart.number for restart in read()), default=0)

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        new = [restart for restart in self._read() if restart.number > self._last_recorded_number]
        if new:
            self._last_recorded_number = new[-1].number
            self._journal.record_all([_restart_event(restart) for restart in new])

    def problems(self) -> tuple[str, ...]:
        """Return a message for each supervised process that keeps exiting or fails to start."""
        return tuple(text for text, _ in restart_problems(self._read(), time.time()).values())


def _restart_event(restart: Restart) -> NewEvent:
    name = restart.process
    if restart.failure:
        message = f"cannot restart process {name}: {restart.failure}"
        return NewEvent(EventKind.PROCESS_FAILED, message, fields={"process": name, "log": restart.log})
    message = f"process {name} exited and was restarted"
    return NewEvent(EventKind.PROCESS_RESTARTED, message, fields={"process": name, "log": restart.log})
