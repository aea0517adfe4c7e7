"""Make the library `ovs` use poll(2), because select(2) fails for file descriptors above 1023."""

from __future__ import annotations

import select
from typing import Any

import ovs.poller


class Poll:
    """Collects file descriptors for one call of poll(2).

    Unlike `select.poll`, this class combines the event masks if a descriptor is registered twice.
    """

    def __init__(self) -> None:
        self._events: dict[int, int] = {}

    def register(self, file: Any, events: int) -> None:
        fd = file if isinstance(file, int) else file.fileno()
        self._events[fd] = self._events.get(fd, 0) | events

    def poll(self, timeout_ms: int) -> list[tuple[int, int]]:
        poll = select.poll()
        for fd, events in self._events.items():
            poll.register(fd, events)
        return poll.poll(timeout_ms)


def use_poll() -> None:
    """Make the library `ovs` use poll(2) throughout this process, through a hook in ovs/poller.py."""
    ovs.poller.SelectPoll = Poll
