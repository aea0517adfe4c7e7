"""Divide a long computation into pieces, between which its caller can report the progress or stop it."""

import time
from collections.abc import Iterable, Iterator
from typing import Final

from vswitchctl.runtime.priority import giving_way
from vswitchctl.runtime.time_scale import scaled

PROGRESS_INTERVAL: Final = scaled(0.5)


def at_intervals(steps: Iterable[None]) -> Iterator[None]:
    """Run the steps of some work, and yield whenever it is time to report the progress."""
    report_at = time.monotonic() + PROGRESS_INTERVAL
    for _ in giving_way(steps):
        if time.monotonic() >= report_at:
            yield
            report_at = time.monotonic() + PROGRESS_INTERVAL
