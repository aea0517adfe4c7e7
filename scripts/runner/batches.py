"""Runs units in batches, several at a time, and records their results.

The units of a batch share one process, and with it a daemon, a lab or a kernel. A failure is recorded at
once, and a pass when the batch ends, because only then is it known that nothing was left behind.
"""

import json
import re
import subprocess
import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from scripts.runner.record import Record
from scripts.runner.schedule import Queue, Running, queues
from scripts.runner.trees import working_tree
from scripts.runner.units import Unit

MARGIN: Final = 1.2
"""A batch starts only if it can take this many times its estimate and still end before the deadline."""

DURATION_LINE: Final = re.compile(r"^[0-9.]+s (setup|call|teardown) .*\n", re.MULTILINE)
LEFTOVERS: Final = re.compile(r"^left behind by ", re.MULTILINE)
"""The message of scripts/isolated."""


class Batch:
    """A running process. Its whole process group ends with the runner, even if the runner is killed."""

    def __init__(self, units: list[Unit], command: list[str], root: Path, directory: Path, tree: str) -> None:
        self.units = units
        self.tree = tree
        self.log = directory / "log"
        self.started = time.monotonic()
        self._report = directory / "report"
        guard = ["sh", "-c", "read line; kill -KILL 0"]
        self._guard = subprocess.Popen(guard, stdin=subprocess.PIPE, process_group=0)
        with self.log.open("w") as log:
            self.process = subprocess.Popen(
                command,
                cwd=root,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                process_group=self._guard.pid,
            )

    def reported(self) -> dict[str, tuple[bool, float]]:
        """Return the first line of the report about each unit: whether it has passed, and its seconds."""
        text = self._report.read_text() if self._report.exists() else ""
        results: dict[str, tuple[bool, float]] = {}
        for line in text.split("\n")[:-1]:  # The last part is empty, or is still being written.
            name, passed, seconds = json.loads(line)
            results.setdefault(name, (passed, seconds))
        return results

    def stop(self) -> None:
        self._guard.communicate()
        self.process.wait()


@dataclass
class Pool:
    """The batches of one run. `outcomes` says for each unit that has ended whether it passed."""

    record: Record
    root: Path
    log_directory: Path
    command_for: Callable[[Sequence[Unit], Path], list[str]]
    started: float
    deadline: float
    outcomes: dict[Unit, bool] = field(default_factory=dict)
    logs: dict[Unit, Path] = field(default_factory=dict)
    _running: list[Batch] = field(default_factory=list)
    _batch_count: int = 0

    def seconds_left(self) -> float:
        return self.deadline - time.monotonic()

    def fits(self, unit: Unit, seconds_before: float = 0) -> bool:
        seconds = unit.start_seconds + seconds_before + self.record.seconds(unit)
        return MARGIN * seconds < self.seconds_left()

    def run(self, units: Iterable[Unit]) -> None:
        """Run the units that fit before the deadline."""
        try:
            for queue in queues(units, self.record.seconds):
                self._run_queue(queue)
        finally:
            for batch in self._running:
                batch.stop()
                self._store_failures(batch)
                self.say("stopped", _describe(batch.units))
            self._running.clear()

    def say(self, word: str, text: str) -> None:
        minutes, seconds = divmod(int(time.monotonic() - self.started), 60)
        print(f"[{minutes:2}:{seconds:02}] {word:7} {text}", flush=True)

    def _run_queue(self, queue: Queue) -> None:
        while (queue.units or self._running) and self.seconds_left() > 0:
            queue.units[:] = filter(self.fits, queue.units)
            while units := queue.take_batch(list(map(self._progress, self._running)), self.fits):
                self._start(units)
            time.sleep(0.2)
            for batch in list(self._running):
                self._poll(batch)

    def _progress(self, batch: Batch) -> Running:
        elapsed = time.monotonic() - batch.started
        return Running(batch.units[0], max(0, sum(map(self.record.seconds, batch.units)) - elapsed))

    def _start(self, units: list[Unit]) -> None:
        self._batch_count += 1
        directory = self.log_directory / str(self._batch_count)
        directory.mkdir(parents=True)
        tree = self.record.add_tree(working_tree(self.root))
        self._running.append(Batch(units, self.command_for(units, directory), self.root, directory, tree))
        self.say("started", _describe(units))

    def _poll(self, batch: Batch) -> None:
        code = batch.process.poll()
        self._store_failures(batch)
        if code is None:
            return
        batch.stop()
        self._running.remove(batch)
        seconds = time.monotonic() - batch.started
        log = batch.log.read_text(errors="replace")
        others = [unit for unit in batch.units if unit not in self.outcomes]
        is_explained = code == 0 or others != batch.units
        is_clean = is_explained and not LEFTOVERS.search(log)
        reported = batch.reported()
        for unit in others:
            # A script writes no report. For a test, a missing line means that pytest has crashed.
            passed, duration = reported.get(unit.name, (unit.is_script, seconds))
            self._store(batch, unit, passed and is_clean, duration)
        if all(self.outcomes[unit] for unit in batch.units):
            self.say("passed", f"{_describe(batch.units)} in {seconds:.0f} s")
        else:
            print(DURATION_LINE.sub("", log))
            self.say("FAILED", f"{_describe(batch.units)} in {seconds:.0f} s, with exit code {code}")

    def _store_failures(self, batch: Batch) -> None:
        reported = batch.reported()
        for unit in batch.units:
            passed, seconds = reported.get(unit.name, (True, 0))
            if not passed and unit not in self.outcomes:
                self._store(batch, unit, False, seconds)

    def _store(self, batch: Batch, unit: Unit, passed: bool, seconds: float) -> None:
        self.record.add(unit, batch.tree, passed, seconds)
        self.outcomes[unit] = passed
        self.logs[unit] = batch.log


def _describe(units: Sequence[Unit]) -> str:
    if len(units) == 1:
        return units[0].name
    return f"{units[0].name} and {len(units) - 1} more"
