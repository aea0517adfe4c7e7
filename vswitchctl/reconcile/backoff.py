"""Retry failed changes with exponential back-off.

Each node or link has its own retry delay, so one failure does not delay the rest of the topology.
"""

import time
from collections.abc import Iterable, Sequence, Set
from dataclasses import dataclass, field

from vswitchctl.model.state.changes import Change
from vswitchctl.model.state.resources import Owner
from vswitchctl.reconcile.undone_repairs import UndoneRepairs

# The retry delay, in seconds, starts at the minimum and doubles until it reaches the maximum.
MIN_RETRY_INTERVAL = 0.5
MAX_RETRY_INTERVAL = 30.0


MAX_DOUBLINGS = 32
"""The retry delay doubles at most this many times, because 1,024 doublings would overflow a float."""


def retry_delay(failures: int) -> float:
    """Return the seconds until the next attempt, given the number of failures before the last attempt."""
    return min(MAX_RETRY_INTERVAL, MIN_RETRY_INTERVAL * 2.0 ** min(failures, MAX_DOUBLINGS))


@dataclass(slots=True)
class BackOff:
    """Tracks when to retry each node or link that failed. Times are seconds on the monotonic clock."""

    _tries: dict[Owner, int] = field(default_factory=dict)
    _due: dict[Owner, float] = field(default_factory=dict)
    _untried: set[Owner] = field(default_factory=set)
    """The owners that count as failed although none of their changes was attempted. These need not wait."""
    _held_back: set[Owner] = field(default_factory=set)
    """The owners whose changes `allowed` has omitted during the current pass."""
    _repairs: UndoneRepairs = field(default_factory=UndoneRepairs)

    def failed(self, owner: Owner, now: float) -> None:
        tries = self._tries.get(owner, 0)
        self._tries[owner] = tries + 1
        self._due[owner] = now + retry_delay(tries)

    def succeeded(self, owner: Owner) -> None:
        self._tries.pop(owner, None)
        self._due.pop(owner, None)
        self._untried.discard(owner)

    def forget(self, topology: str) -> None:
        """Reset all retry delays of a topology, for example after the topology was edited."""
        owners = [owner for owner in self._tries if owner.topology == topology]
        self._repairs.forget(owners)
        for owner in owners:
            self.succeeded(owner)

    def waiting(self, owner: Owner, now: float) -> bool:
        return self._due.get(owner, now) > now

    def allowed(self, changes: Sequence[Change]) -> list[Change]:
        """Return the changes that may be attempted now, omitting those whose retry delay has not expired."""
        now = time.monotonic()
        waiting = {change.owner for change in changes if self.waiting(change.owner, now)} - self._untried
        self._held_back |= waiting
        return [change for change in changes if change.owner not in waiting]

    def find_contested(
        self, attempted: Iterable[Change], refused: Iterable[Owner], needed: Iterable[Change]
    ) -> dict[Owner, str]:
        """Count the repairs of a pass, and return a message for each owner whose repair keeps being undone.

        The caller reports these owners as failed, which delays their next repair.
        """
        now = time.monotonic()
        for owner in self._repairs.expire(now):
            self.succeeded(owner)
        self._repairs.note(attempted, needed, now)
        self._repairs.forget(refused)
        return self._repairs.contested()

    def note(self, failures: Set[Owner], tried: Set[Owner], overtaken: Set[Owner]) -> None:
        """Update the retry delay of each node and link after a reconcile pass.

        A failure increases the delay. The delay is reset if the change succeeded or is no longer needed.

        `tried` names the owners whose changes were attempted, and `overtaken` those that now need a different
        change. Two kinds of owner are in `failures` without an attempt. A VM that has started during the pass
        may be tried at once. An owner that the pass has held back keeps its present delay.
        """
        now = time.monotonic()
        # Cancel an overdue retry if its node or link is no longer failing.
        # An overdue retry that is never cancelled would wake the reconcile loop endlessly.
        overdue = {owner for owner, due in self._due.items() if due <= now}
        recovered = (tried | overdue) - failures
        first_tried = tried & self._untried
        for owner in recovered | overtaken | first_tried:
            self.succeeded(owner)
        self._untried |= failures - overtaken - tried - self._tries.keys()
        only_held_back = self._held_back - tried
        for owner in failures - overtaken - only_held_back:
            if not self.waiting(owner, now):
                self.failed(owner, now)
        self._held_back.clear()

    def next_due(self) -> float | None:
        """Return the monotonic time of the next retry, or None if nothing has failed."""
        return min((*self._due.values(), *self._repairs.deadlines()), default=None)
