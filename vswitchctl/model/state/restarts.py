"""Restarts of this host's processes that ended unexpectedly, and failed restarts. No I/O."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple

from vswitchctl.time_scale import scaled

OFTEN: Final = 3
"""Restarts of one process within LATELY_SECONDS that are a fault of their own."""

LATELY_SECONDS: Final = scaled(600.0)


class Restart(NamedTuple):
    """A start of a process that had ended. number: counts from 1. time: seconds since 1970.

    log: the file where the process says more. failure: why it did not start; '' where it was started.
    """

    number: int
    time: float
    process: str
    log: str
    failure: str = ""


def restart_problems(restarts: Iterable[Restart], now: float) -> dict[str, tuple[str, str]]:
    """Processes that keep ending, or cannot be started: name -> what is wrong, and the log to read."""
    by_name: dict[str, list[Restart]] = {}
    for restart in restarts:
        by_name.setdefault(restart.process, []).append(restart)
    problems = {}
    for name, own in by_name.items():
        last = own[-1]
        times = sum(entry.time > now - LATELY_SECONDS and not entry.failure for entry in own)
        if last.failure:
            problems[name] = (f"process {name} exited and cannot be restarted: {last.failure}", last.log)
        elif times >= OFTEN:
            minutes = round(LATELY_SECONDS / 60)
            problems[name] = (
                f"process {name} keeps exiting: {times} restarts in {minutes} minutes",
                last.log,
            )
    return problems
