"""The identity of the current API caller, and the API limits shared by the daemon and clients."""

from __future__ import annotations

from contextvars import ContextVar
from typing import Final

ACTING: ContextVar[str] = ContextVar("acting", default="")
"""The caller of the current API request, such as 'uid 0' or 'token NAME'.

The request's worker threads also see the value, because anyio copies the context.
"""

MAX_WRITE_WAIT: Final = 3600.0
"""The maximum value of the `wait` parameter of an API write request, in seconds.

The environment variable VSWITCHCTL_TIME_SCALE, which scales timeouts, does not affect this limit.
"""
