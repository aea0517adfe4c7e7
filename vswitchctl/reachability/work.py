"""Limit the work of a check. Steps are counted instead of seconds, so that every host decides alike."""

import math
from typing import Final

from vswitchctl.runtime.priority import give_way

MAX_STEPS: Final = 300_000
"""The limit for all assertions of one topology."""


class TooMuchWork(Exception):
    """Raised when the check has used up its steps."""


class Work:
    def __init__(self, limit: int | None = None) -> None:
        self._limit: float = MAX_STEPS if limit is None else limit
        self.steps = 0

    def lift_limit(self) -> None:
        self._limit = math.inf

    def spend(self, steps: int = 1) -> None:
        give_way()
        self.steps += steps
        if self.steps > self._limit:
            raise TooMuchWork
