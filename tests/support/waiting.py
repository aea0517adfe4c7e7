"""Wait for a condition that has no event, such as the output of `ip` or `ovs-ofctl`."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import TypeVar

from vswitchctl.time_scale import scaled

T = TypeVar("T")

PATIENCE = scaled(60.0)
"""Seconds that a wait for something certain may take on a slow machine."""


def until(condition: Callable[[], T | None], what: str, seconds: float = PATIENCE) -> T:
    """Call `condition` until it returns a true value, and return that value. `what` names the condition.

    The pause after a call is as long as the call, because the awaited process needs the processor too.
    """
    began = time.monotonic()
    deadline = began + seconds
    while not (value := condition()):
        now = time.monotonic()
        assert now < deadline, f"not within {seconds} s: {what}"
        time.sleep(min(1.0, max(0.05, now - began)))
        began = time.monotonic()
    return value
