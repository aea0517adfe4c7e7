"""Limits of the REST API that both the daemon and its clients must know."""

from __future__ import annotations

from typing import Final

MAX_WRITE_WAIT: Final = 3600.0
"""The largest value of the parameter `wait` of a write, in seconds. The time scale does not change it."""
