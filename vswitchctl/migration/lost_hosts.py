"""Detect that a host has died after VMs migrated to it.

For example, a VM migrates from host A to host B, and B crashes. If the VM restarts on A, the database still
assigns it to B until A detects the crash.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from typing import Final

from vswitchctl.migration.state_machine import Guest, GuestState
from vswitchctl.time_scale import scaled

HANDBACK_TIMEOUT: Final = scaled(3.0)
"""How long, in seconds, a VM may run here while the database assigns it to another host.

After this time, the daemon checks whether the other host is dead.
"""


class LostHosts:
    """Finds the VMs that run on this host but are still assigned to a dead host.

    Only the thread of the migration coordinator may use this object.
    """

    def __init__(self, host: str, answers: Callable[[str], bool]) -> None:
        """Create the detector of dead hosts. `host` is the name of the local host.

        The callback `answers` returns whether a given host's daemon replies. It may block for several
        seconds.
        """
        self._host = host
        self._answers = answers
        self._since: dict[tuple[str, str], float] = {}

    @property
    def waiting(self) -> bool:
        """Return whether any host is suspected to be dead and must be checked again later."""
        return bool(self._since)

    def mark_lost(self, guests: Iterable[Guest]) -> Iterator[Guest]:
        """Yield all given VMs. Set `lost=True` on each VM that runs here but is assigned to a dead host."""
        now, before = time.monotonic(), self._since
        self._since = {}
        for guest in guests:
            if guest.home == self._host != guest.at and guest.state is GuestState.RUNNING:
                key = guest.topology, guest.node
                self._since[key] = since = before.get(key, now)
                if now - since >= HANDBACK_TIMEOUT and not self._answers(guest.at):
                    yield replace(guest)
                    continue
            yield guest
