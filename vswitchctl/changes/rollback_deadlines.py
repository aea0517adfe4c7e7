"""Measure the time until an automatic rollback, whatever happens to the clocks of the hosts.

The deadline in the table `Confirmation` is a date, which serves for display. A row of `Cluster_Record` adds
the number of seconds, and the deadline on the boot clock of the host that took the change. Every other host
counts those seconds on its own boot clock, and keeps the result in its run directory for the next daemon.

A daemon cannot know the age of a change that it finds when it first loads the database, as after a power cut.
It then goes by the date, but never grants more than those seconds. A change without that row, as from a
backup, is timed by the date too.
"""

import time
from collections.abc import Collection
from pathlib import Path
from typing import Final, NamedTuple

from vswitchctl.drivers.saved_model import SavedModel
from vswitchctl.model.state.intent import Unconfirmed
from vswitchctl.runtime.boot_clock import boot_id, since_boot

DEADLINES_FILE: Final = "rollback-deadlines.json"


class _Deadline(NamedTuple):
    """The reading of the boot clock at which the change with this `topology` and `until` expires."""

    boot: str
    topology: str
    until: float
    due: float


class RollbackDeadlines:
    """Gives each unconfirmed change a deadline on the boot clock, and keeps it for the next daemon."""

    def __init__(self, host: str, run_dir: Path) -> None:
        self._host = host
        self._boot = boot_id()
        self._file = SavedModel(
            run_dir / DEADLINES_FILE, list[_Deadline], "a restart may postpone an automatic rollback"
        )
        self._deadlines = [saved for saved in self._file.read() or () if saved.boot == self._boot]

    def follow(
        self, waiting: Collection[Unconfirmed], *, is_catching_up: bool = False
    ) -> dict[Unconfirmed, float]:
        """Return the deadline of each change on the boot clock, and forget all other changes.

        With `is_catching_up`, an unknown change may have been made long before this daemon started.
        """
        known = {(deadline.topology, deadline.until): deadline.due for deadline in self._deadlines}
        due_times = {}
        self._deadlines = []
        for change in sorted(waiting):
            until = change.until.timestamp()
            due = known.get((change.topology, until))
            if due is None:
                due = self._choose_deadline(change, is_catching_up)
            due_times[change] = due
            self._deadlines.append(_Deadline(self._boot, change.topology, until, due))
        self._file.save(self._deadlines)
        return due_times

    def _choose_deadline(self, change: Unconfirmed, is_catching_up: bool) -> float:
        timer = change.timer
        seconds_by_date = change.until.timestamp() - time.time()
        if timer is None:
            return since_boot() + seconds_by_date
        if change.host != self._host and not is_catching_up:
            # The other host's date may differ from ours, so the time begins when this host sees the change.
            return since_boot() + timer.seconds
        if change.host == self._host and timer.boot == self._boot:
            return timer.due
        # Only the date can tell how long this host was off.
        return since_boot() + min(seconds_by_date, timer.seconds)
