"""Measures the cost of a function by counting calls, which does not depend on the speed of the host."""

import cProfile
from collections import Counter
from collections.abc import Callable

MOST = 15
"""Times the work for ten times the endpoints. What grows with networks x links takes 50 to 100."""


def calls(function: Callable[[], object]) -> int:
    profile = cProfile.Profile()
    profile.runcall(function)
    return sum(entry.callcount for entry in profile.getstats())


def calls_of(function: Callable[[], object]) -> Counter[str]:
    """Return how often each Python function is called, by its name."""
    profile = cProfile.Profile()
    profile.runcall(function)
    counts = Counter[str]()
    for entry in profile.getstats():
        counts[getattr(entry.code, "co_name", "")] += entry.callcount
    return counts
