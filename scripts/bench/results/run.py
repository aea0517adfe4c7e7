"""Runs one benchmark as a command, and reads the results from its last line."""

import json
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any, NamedTuple

LAUNCHER = Path(__file__).parents[1] / "run"


class Found(NamedTuple):
    """The results of a benchmark. A ratio below 1 means that we were faster than a peer in the same run."""

    figures: dict[str, Any]
    ratios: dict[str, float]


class Failed(Exception):
    """A benchmark has failed. The message includes all of its output."""


def run(name: str, arguments: Sequence[str]) -> Found:
    """Run a benchmark and return its results, or raise `Failed`."""
    done = subprocess.run([str(LAUNCHER), name, *arguments], capture_output=True, text=True, check=False)
    if done.returncode:
        raise Failed(f"bench/{name} failed (exit code {done.returncode}):\n{done.stdout}{done.stderr}")
    # The kernel of scripts/kernel-vm may print more lines when it stops.
    last = json.loads([line for line in done.stdout.splitlines() if line.startswith("{")][-1])
    return Found(last["figures"], last.get("ratios", {}))
