"""Describe the restarts of crashed processes, and detect processes that keep crashing."""

from collections.abc import Iterable
from typing import Final, NamedTuple

from vswitchctl.runtime.grouping import group_by
from vswitchctl.runtime.time_scale import scaled

RESTART_THRESHOLD: Final = 3
"""A process is reported as faulty if it is restarted this many times within `RESTART_WINDOW_SECONDS`."""

RESTART_WINDOW_SECONDS: Final = scaled(600.0)


class Restart(NamedTuple):
    """An attempt to restart a process that has exited. Attempts are numbered from 1.

    `time` is a Unix timestamp, and `log` is a file path. `failure` is the error message, if any.
    """

    number: int
    time: float
    process: str
    log: str
    failure: str = ""


def restart_problems(restarts: Iterable[Restart], now: float) -> dict[str, tuple[str, str]]:
    """Return (problem, log file) for each process that keeps exiting or cannot be restarted."""
    by_name = group_by(restarts, lambda restart: restart.process)
    problems = {}
    for name, attempts in by_name.items():
        last = attempts[-1]
        recent_count = sum(
            entry.time > now - RESTART_WINDOW_SECONDS and not entry.failure for entry in attempts
        )
        if last.failure:
            problems[name] = (f"process {name} exited and cannot be restarted: {last.failure}", last.log)
        elif recent_count >= RESTART_THRESHOLD:
            minutes = round(RESTART_WINDOW_SECONDS / 60)
            problems[name] = (
                f"process {name} keeps exiting: {recent_count} restarts in {minutes} minutes",
                last.log,
            )
    return problems
