"""Compares the ratios of small benchmark runs with the recorded ones.

`small.json` has the arguments and the ratios of each benchmark, and `scripts/bench/run all --record` updates
the ratios. Absolute times are not compared, because they depend on the machine.
"""

import json
import math
import sys
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

from scripts.bench.results.run import run

FILE = Path(__file__).with_name("small.json")
BOUNDS: dict[str, dict[str, Any]] = json.loads(FILE.read_text())
FAR = 2
"""A ratio may be this many times its recorded value."""


def off(name: str) -> dict[str, tuple[float, float]]:
    """Return the found and the recorded value of each ratio that is too high in the better of two runs.

    A recorded ratio that the benchmark no longer prints counts as too high.
    """
    recorded: Mapping[str, float] = BOUNDS[name]["ratios"]
    best: dict[str, float] = {}
    wrong: dict[str, tuple[float, float]] = {}
    for _ in range(2):
        found = run(name, BOUNDS[name]["arguments"]).ratios
        best = {ratio: min(found.get(ratio, math.inf), best.get(ratio, math.inf)) for ratio in recorded}
        wrong = {
            ratio: (best[ratio], bound) for ratio, bound in recorded.items() if best[ratio] > FAR * bound
        }
        if not wrong:
            break
    return wrong


def record(names: Iterable[str]) -> None:
    """Measure the recorded ratios again. If a benchmark has none yet, record all of its ratios."""
    for name in names:
        found = run(name, BOUNDS[name]["arguments"]).ratios
        print(name, found, file=sys.stderr, flush=True)
        BOUNDS[name]["ratios"] = {ratio: found[ratio] for ratio in BOUNDS[name]["ratios"] or found}
    FILE.write_text(json.dumps(BOUNDS, indent=2) + "\n")
