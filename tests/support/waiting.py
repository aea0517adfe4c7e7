"""Wait for a condition that has no event, such as the output of `ip` or `ovs-ofctl`."""

import time
from collections.abc import Callable, Iterable

from vswitchctl.runtime.time_scale import scaled

PATIENCE = scaled(60.0)
"""Seconds that a wait for something certain may take on a slow machine."""

MAX_SHOWN_PROBLEMS = 30


def until[T](condition: Callable[[], T | None], what: str, seconds: float = PATIENCE) -> T:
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


def until_no_problems(find: Callable[[], Iterable[str]], what: str, seconds: float = PATIENCE) -> None:
    """Call `find` until it describes no problem. A failure shows the problems of the last call."""
    problems: list[str] = []

    def is_clear() -> bool:
        problems[:] = find()
        return not problems

    try:
        until(is_clear, what, seconds)
    except AssertionError as error:
        error.add_note("\n".join(problems[:MAX_SHOWN_PROBLEMS]))
        raise
