"""The manual's example of rate limits."""

from __future__ import annotations

from tests.support import documents


def example() -> str:
    return documents.topology("limits")
