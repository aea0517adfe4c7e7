"""Calculate how long to wait before restarting a process such as ovsdb-server or dnsmasq."""

from typing import Final

from vswitchctl.runtime.time_scale import scaled

STEADY_SECONDS: Final = scaled(60.0)
"""If a process exits after running for at least this many seconds, it is restarted without a delay."""

MAX_BACKOFF: Final = 30.0
"""The delay between two restart attempts is at most this many seconds."""


def backoff(attempts: int) -> float:
    """Return the delay before the next restart. Repeated attempts wait 0, 1, 2, 4 seconds and so on."""
    if attempts == 0:
        return 0.0
    doublings = min(attempts - 1, 10)  # The limit keeps the power from overflowing.
    return min(2.0**doublings, MAX_BACKOFF)
