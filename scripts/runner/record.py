"""The results and durations of earlier runs, which are kept outside the checkout."""

import json
import os
import time
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from scripts.runner.trees import Tree, tree_id
from scripts.runner.units import USERSPACE, Unit

KEPT_SECONDS: Final = 60 * 24 * 3600
GUESSED_SECONDS: Final = {"quick": 1, "ci": 10, "full": 40}
SLOW_UNIT_FACTOR: Final = 3
"""A unit is guessed to take this much longer if it measures something or runs on the kernel datapath."""


class Result(NamedTuple):
    time: float
    unit: str
    tree: str
    passed: bool
    seconds: float


def default_directory() -> Path:
    """Return a folder in the cache that the other scripts use too."""
    fallback = Path("/var/cache") if os.geteuid() == 0 else Path.home() / ".cache"
    caches = Path(os.environ.get("XDG_CACHE_HOME") or fallback)
    return Path(os.environ.get("VSWITCHCTL_CACHE") or caches / "vswitchctl") / "test-results"


def read_durations(file: Path) -> dict[str, float]:
    """Return the seconds of each unit by its name."""
    lines = (line.split(maxsplit=1) for line in file.read_text().splitlines())
    return {name: float(seconds) for seconds, name in lines}


class Record:
    """A folder with two files for each tree: the hashes of its files, and a line for each result."""

    def __init__(self, directory: Path, durations_file: Path) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        self._directory = directory
        self._durations_file = durations_file
        self._seconds = read_durations(durations_file)
        self.results: list[Result] = []
        self.latest: dict[str, Result] = {}
        for result in sorted(self._read_results()):
            self._remember(result)

    def add_tree(self, tree: Tree) -> str:
        """Store a tree, and return the ID by which results name it."""
        file = self._directory / f"{tree_id(tree)}.json"
        unfinished = file.with_suffix(f".{os.getpid()}")
        unfinished.write_text(json.dumps(tree))
        unfinished.replace(file)
        file.with_suffix(".results").touch()
        return file.stem

    def tree(self, identifier: str) -> Tree:
        tree: Tree = json.loads((self._directory / f"{identifier}.json").read_text())
        return tree

    def add(self, unit: Unit, tree: str, passed: bool, seconds: float) -> None:
        result = Result(time.time(), unit.name, tree, passed, max(round(seconds, 1), 0.1))
        with (self._directory / f"{tree}.results").open("a") as file:
            file.write(f"{json.dumps(result)}\n")
        self._remember(result)

    def is_measured(self, unit: Unit) -> bool:
        return unit.name in self._seconds

    def seconds(self, unit: Unit) -> float:
        """Return the duration of the unit's last pass, or else the committed one, or else a guess."""
        if unit.name in self._seconds:
            return self._seconds[unit.name]
        is_slow = unit.alone or unit.datapath != USERSPACE
        return GUESSED_SECONDS[unit.tier] * (SLOW_UNIT_FACTOR if is_slow else 1)

    def cost(self, unit: Unit) -> float:
        """Estimate by how many seconds the unit lengthens a run."""
        return self.seconds(unit) * unit.share

    def save_durations(self, units: Iterable[Unit]) -> None:
        """Replace the committed durations, from which a machine without results plans its runs."""
        known = sorted(unit for unit in units if self.is_measured(unit))
        self._durations_file.write_text("".join(f"{self.seconds(unit):.1f} {unit.name}\n" for unit in known))

    def _remember(self, result: Result) -> None:
        self.results.append(result)
        self.latest[result.unit] = result
        if result.passed:
            self._seconds[result.unit] = result.seconds

    def _read_results(self) -> Iterator[Result]:
        for file in self._directory.glob("*.results"):
            if file.stat().st_mtime < time.time() - KEPT_SECONDS:
                file.unlink()
                file.with_suffix(".json").unlink(missing_ok=True)
                continue
            for line in file.read_text().splitlines():
                with suppress(
                    json.JSONDecodeError
                ):  # A power cut can leave half a line. That unit runs again.
                    yield Result(*json.loads(line))
