"""Authenticated user of the current API request, recorded with the operations that it starts."""

from __future__ import annotations

from contextvars import ContextVar

ACTING: ContextVar[str] = ContextVar("acting", default="")
"""'uid 0', or 'token NAME'. Threads that work for a request see it, too (anyio copies the context)."""
