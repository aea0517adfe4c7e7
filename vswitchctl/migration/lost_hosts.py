"""Detect dead hosts by guests that run on the host of their file again while another one still has them."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from typing import Final

from vswitchctl.migration.state_machine import Guest, GuestState
from vswitchctl.time_scale import scaled

SETTLED: Final = scaled(3.0)
"""Grace period in seconds: a live host would by then have handed over a guest that came back home."""


class LostHosts:
    """For the mover's thread alone."""

    def __init__(self, host: str, answers: Callable[[str], bool]) -> None:
        """host: this one. answers: whether another host's daemon does; may block for some seconds."""
        self._host = host
        self._answers = answers
        self._since: dict[tuple[str, str], float] = {}

    @property
    def waiting(self) -> bool:
        """Whether there is a guest for which the next look may decide."""
        return bool(self._since)

    def mark_lost(self, guests: Iterable[Guest]) -> Iterator[Guest]:
        """The same guests, with `lost` set where their host is dead."""
        now, before = time.monotonic(), self._since
        self._since = {}
        for guest in guests:
            if guest.home == self._host != guest.at and guest.state is GuestState.RUNNING:
                key = guest.topology, guest.node
                self._since[key] = since = before.get(key, now)
                if now - since >= SETTLED and not self._answers(guest.at):
                    yield replace(guest, lost=True)
                    continue
            yield guest
