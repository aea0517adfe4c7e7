"""Save the events in the state directory, so that they survive a restart of the daemon.

Each line of the file is an event as JSON, or a mark that says how far one run of the daemon has been saved.
ACL log lines are not saved, because a tenant's traffic would then cause writes to the host's disk.
"""

import logging
import os
import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from pydantic import ValidationError

from vswitchctl import durable
from vswitchctl.diagnostics.telemetry.journal import MAX_EVENTS, Journal
from vswitchctl.model.views.events import SUBJECTS, EventFilter, EventKind, EventView
from vswitchctl.runtime.worker import Worker
from vswitchctl.settings import EVENT_FILES

LOG = logging.getLogger(__name__)

MAX_FILE_BYTES: Final = 2 * 1024 * 1024
"""A file that would exceed this size replaces the previous one, so the events need at most twice as much."""

SAVE_INTERVAL: Final = 1.0
"""New events are collected for this many seconds, and then written together."""

RETRY_INTERVAL: Final = 30.0

_KINDS_TO_SAVE: Final = EventFilter(frozenset(SUBJECTS) - {EventKind.ACL_LOG.subject})
_MARK: Final = re.compile(rb"saved ([0-9a-f]+) ([0-9]{1,18})\.")
"""A mark is 'saved RUN_ID LAST_EVENT_NUMBER.'. A line that a crash has cut short lacks the final dot."""


class JournalFile(Worker):
    """Restores a journal from the disk, and appends new events in a thread that otherwise sleeps."""

    def __init__(self, directory: Path, max_bytes: int = MAX_FILE_BYTES) -> None:
        super().__init__("save the events", self._save_new_events, SAVE_INTERVAL)
        previous_name, current_name = EVENT_FILES
        self._previous_file = directory / previous_name
        self._current_file = directory / current_name
        self._max_bytes = max_bytes
        self._has_failed = False
        self.journal = Journal()
        self._restore()
        self._last_saved_number = self.journal.last
        self.journal.follow(self.wake)

    def close(self) -> None:
        """Save the remaining events, and mark the numbers of the ACL log lines as used."""
        super().close()
        self._save(is_final=True)

    def _restore(self) -> None:
        events: list[EventView] = []
        last_number_by_run: dict[str, int] = {}
        for line in (*self._read(self._previous_file), *self._read(self._current_file)):
            mark = _MARK.fullmatch(line)
            if mark:
                run_id, last_number = mark.groups()
                last_number_by_run[run_id.decode()] = int(last_number)
                continue
            with suppress(ValidationError):  # A crash can tear a line.
                event = EventView.model_validate_json(line)
                # A write that failed halfway is repeated from its beginning, which duplicates events.
                is_new = event.number > (events[-1].number if events else 0)
                has_time_zone = event.time.tzinfo is not None
                if has_time_zone and is_new:
                    events.append(event)
        self.journal.restore(events[-MAX_EVENTS:], last_number_by_run)

    def _read(self, path: Path) -> list[bytes]:
        try:
            with path.open("rb") as file:
                return file.read(self._max_bytes).splitlines()
        except FileNotFoundError:
            return []
        except OSError as error:
            LOG.warning("cannot read the earlier events from %s: %s", path, error.strerror)
            return []

    def _save_new_events(self) -> float | None:
        self._save(is_final=False)
        return RETRY_INTERVAL if self._has_failed else None

    def _save(self, *, is_final: bool) -> None:
        try:
            self._append_unsaved(is_final=is_final)
        except OSError as error:
            if not self._has_failed:
                LOG.warning(
                    "cannot save the events in %s, so a restart would lose the latest ones: %s",
                    self._current_file,
                    error.strerror,
                )
            self._has_failed = True
        else:
            self._has_failed = False

    def _append_unsaved(self, *, is_final: bool) -> None:
        """Write the new events in batches, each followed by a mark.

        If only ACL log lines are new, nothing is written until the final call, which writes just the mark.
        """
        while self.journal.last > self._last_saved_number:
            events, last = self.journal.unsaved(self._last_saved_number, _KINDS_TO_SAVE)
            if events or is_final:
                lines = [event.model_dump_json() for event in events]
                self._append([*lines, f"saved {self.journal.life} {last}."])
            if not events:
                break
            self._last_saved_number = last

    def _append(self, lines: list[str]) -> None:
        # The leading line break ends a line that a crash or a full disk has torn.
        data = "".join(f"\n{line}" for line in lines).encode()
        data = data[-self._max_bytes :]  # If the lines do not fit into one file, keep the newest.
        with suppress(FileNotFoundError):
            if self._current_file.stat().st_size + len(data) > self._max_bytes:
                durable.rename(self._current_file, self._previous_file)
        descriptor = os.open(self._current_file, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600)
        with os.fdopen(descriptor, "ab") as file:
            file.write(data)
        durable.sync(self._current_file)


@contextmanager
def saved_journal(directory: Path) -> Iterator[Journal]:
    """Provide a journal that begins with the saved events, and save its new events."""
    file = JournalFile(directory)
    file.start()
    try:
        yield file.journal
    finally:
        file.close()
