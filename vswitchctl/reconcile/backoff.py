"""Retry failed changes with exponential back-off.

Each entity of a topology, such as a node or link, has its own back-off and does not delay other entities.
"""

from __future__ import annotations

import time
from collections.abc import Sequence, Set
from dataclasses import dataclass, field

from vswitchctl.model.state.changes import Change
from vswitchctl.model.state.resources import Owner

MIN_RETRY_INTERVAL, MAX_RETRY_INTERVAL = 0.5, 30.0
"""The delay between retries starts at MIN_RETRY_INTERVAL seconds, and doubles up to MAX_RETRY_INTERVAL
seconds.
"""

MAX_DOUBLINGS = 32
"""The exponent is limited, because a float overflows after 1,023 doublings."""


@dataclass(slots=True)
class BackOff:
    """Tracks when to retry each failed entity. All times are seconds on the monotonic clock."""

    _tries: dict[Owner, int] = field(default_factory=dict)
    _due: dict[Owner, float] = field(default_factory=dict)

    def failed(self, owner: Owner, now: float) -> None:
        tries = self._tries.get(owner, 0)
        self._tries[owner] = tries + 1
        self._due[owner] = now + min(
            MAX_RETRY_INTERVAL, MIN_RETRY_INTERVAL * 2.0 ** min(tries, MAX_DOUBLINGS)
        )

    def succeeded(self, owner: Owner) -> None:
        self._tries.pop(owner, None)
        self._due.pop(owner, None)

    def forget(self, topology: str) -> None:
        """Reset the back-off of every entity in a topology, for example after the topology was edited."""
        for owner in [owner for owner in self._tries if owner.topology == topology]:
            self.succeeded(owner)

    def waiting(self, owner: Owner, now: float) -> bool:
        return self._due.get(owner, now) > now

    def allowed(self, changes: Sequence[Change]) -> list[Change]:
        """Return the changes that may be attempted now, because their entities are not in back-off."""
        now = time.monotonic()
        return [change for change in changes if not self.waiting(change.owner, now)]

    def note(self, failures: Set[Owner], tried: Set[Owner], overtaken: Set[Owner]) -> None:
        """Update the back-off of each entity from the results of a reconcile pass.

        `overtaken` holds the failed entities that now need a different change. Their back-off is reset.
        """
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
        """Return the monotonic time of the next retry, or None if nothing has failed."""
        return min(self._due.values(), default=None)
