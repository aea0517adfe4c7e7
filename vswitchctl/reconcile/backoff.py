"""Exponential back-off per entity: a failing entity is retried ever less often and delays no other."""

from __future__ import annotations

import time
from collections.abc import Sequence, Set
from dataclasses import dataclass, field

from vswitchctl.model.state.changes import Change
from vswitchctl.model.state.resources import Owner

FIRST, LONGEST = 0.5, 30.0
"""Seconds until the first retry, and the maximum between retries."""


@dataclass(slots=True)
class BackOff:
    """`now` is a monotonic time in seconds throughout."""

    _tries: dict[Owner, int] = field(default_factory=dict)
    _due: dict[Owner, float] = field(default_factory=dict)

    def failed(self, owner: Owner, now: float) -> None:
        tries = self._tries.get(owner, 0)
        self._tries[owner] = tries + 1
        self._due[owner] = now + min(LONGEST, FIRST * 2.0**tries)

    def succeeded(self, owner: Owner) -> None:
        self._tries.pop(owner, None)
        self._due.pop(owner, None)

    def forget(self, topology: str) -> None:
        """Start afresh for every entity of a topology, e.g. because it was edited."""
        for owner in [owner for owner in self._tries if owner.topology == topology]:
            self.succeeded(owner)

    def waiting(self, owner: Owner, now: float) -> bool:
        return self._due.get(owner, now) > now

    def allowed(self, changes: Sequence[Change]) -> list[Change]:
        """The changes to entities that are not in back-off."""
        now = time.monotonic()
        return [change for change in changes if not self.waiting(change.owner, now)]

    def note(self, failures: Set[Owner], tried: Set[Owner], overtaken: Set[Owner]) -> None:
        """Record the results of a pass. overtaken: failed entities that need another change."""
        now = time.monotonic()
        # An entity can stop failing without a retry, for example if its topology no longer compiles. Its
        # overdue retry would otherwise start one pass after another.
        overdue = {owner for owner, due in self._due.items() if due <= now}
        for owner in ((tried | overdue) - failures) | overtaken:
            self.succeeded(owner)
        for owner in failures - overtaken:
            if not self.waiting(owner, now):
                self.failed(owner, now)

    def next_due(self) -> float | None:
        """When the next retry is due, or None where nothing failed."""
        return min(self._due.values(), default=None)
