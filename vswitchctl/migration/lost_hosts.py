"""Detect that the host to which a VM had migrated is dead.

A host is suspected if the database still assigns a VM to it, although the VM runs again on the host that the
topology file names.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from typing import Final

from vswitchctl.migration.state_machine import Guest, GuestState
from vswitchctl.time_scale import scaled

HANDBACK_TIMEOUT: Final = scaled(3.0)
"""The seconds within which a live host would hand back a VM that runs on its original host again."""


class LostHosts:
    """Finds the VMs that run on this host but are still assigned to a dead host.

    Only the thread of the migration coordinator may use this object.
    """

    def __init__(self, host: str, answers: Callable[[str], bool]) -> None:
        """Create the detector for the local host, whose name is `host`.

        `answers` checks whether another host's daemon replies, and may block for several seconds.
        """
        self._host = host
        self._answers = answers
        self._since: dict[tuple[str, str], float] = {}

    @property
    def waiting(self) -> bool:
        """Return whether a host is suspected to be dead, so that `mark_lost` must be called again."""
        return bool(self._since)

    def mark_lost(self, guests: Iterable[Guest]) -> Iterator[Guest]:
        """Yield the given VMs, and set `lost` on each VM that runs here but is assigned to a dead host."""
        now, before = time.monotonic(), self._since
        self._since = {}
        for guest in guests:
            if guest.home == self._host != guest.at and guest.state is GuestState.RUNNING:
                key = guest.topology, guest.node
                self._since[key] = since = before.get(key, now)
                if now - since >= HANDBACK_TIMEOUT and not self._answers(guest.at):
                    yield replace(guest, lost=True)
                    continue
            yield guest
