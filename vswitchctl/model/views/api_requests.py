"""The user of the current API request, and the limits that the daemon and its clients must both know."""

from __future__ import annotations

from contextvars import ContextVar
from typing import Final

ACTING: ContextVar[str] = ContextVar("acting", default="")
"""'uid 0', or 'token NAME'. Threads that work for a request see it, too (anyio copies the context)."""

MAX_WRITE_WAIT: Final = 3600.0
"""The largest value of the parameter `wait` of a write, in seconds. The time scale does not change it."""
