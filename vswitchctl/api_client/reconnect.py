"""Exponential backoff for long-running commands that reconnect after a restart of the daemon."""

import time
from collections.abc import Callable
from typing import Final

from vswitchctl.errors import RetryableError

FIRST_BACKOFF: Final = 0.25
MAX_BACKOFF: Final = 5.0
"""The maximum number of seconds between two connection attempts."""


class Reconnect:
    """Delays attempts to reconnect to the daemon, and calls `note` when the connection fails or recovers."""

    def __init__(self, note: Callable[[str], None], subject: str = "the daemon") -> None:
        self._note = note
        self._subject = subject
        self._reached = False
        self._backoff = 0.0

    def reached(self) -> None:
        """Record that the daemon has replied, and reset the backoff."""
        if self._backoff:
            self._note(f"{self._subject} is reachable again")
        self._reached = True
        self._backoff = 0.0

    def lost(self, error: RetryableError) -> None:
        """Wait before the next connection attempt. Raise `error` if the daemon has never replied."""
        if not self._reached:
            raise error
        if not self._backoff:
            self._note(f"{error.message}; the command will continue when {self._subject} is reachable again")
        next_backoff = 2 * self._backoff if self._backoff else FIRST_BACKOFF
        self._backoff = min(next_backoff, MAX_BACKOFF)
        time.sleep(self._backoff)
