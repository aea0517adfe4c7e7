"""Judge `status`, which must name a held link, and must find no problem while the packets arrive."""

from contextlib import suppress

from tests.support.daemon.stack import Stack
from tests.support.differential.tally import Tally
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled


def judge_status(stack: Stack, tally: Tally, held_link: str = "") -> None:
    """Wait for the right answer, because the daemon observes some parts only every few seconds."""
    problems = []

    def is_right() -> bool:
        problems[:] = stack.get("/status")["problems"]
        if held_link:
            return any(problem["entity"].endswith(held_link) for problem in problems)
        return not problems

    with suppress(AssertionError):
        until(is_right, "the status agrees with the packets", scaled(3))
    reasons = [problem["reason"] for problem in problems]
    tally.judge("status", is_right(), f"reports {reasons} while {held_link or 'no link'} is held")
