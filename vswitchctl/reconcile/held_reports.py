"""Hold back the status of an edited topology for a moment, while only its host settings are missing.

The settings usually follow within milliseconds. Reporting 'pending' first would cost the cluster a second
Raft commit for each host, and the report 'in-sync' would have to wait for that commit. The stored report
names an older generation meanwhile, so it cannot make the change look done.
"""

from collections.abc import Mapping, Set
from typing import Final

from vswitchctl.reconcile.passes import Outcome

HOLD_SECONDS: Final = 0.2


class HeldReports:
    """Decides after each reconcile pass which topologies do not report their status yet."""

    def __init__(self) -> None:
        self._deadlines: dict[str, float] = {}

    @property
    def next_due(self) -> float | None:
        """Return the monotonic time at which a pass must run to report a held status, or None."""
        return min(self._deadlines.values(), default=None)

    def update(self, before: Mapping[str, Outcome], after: Mapping[str, Outcome], now: float) -> Set[str]:
        """Return the names of the held topologies. Further edits do not prolong a hold."""
        deadlines = {}
        for name, outcome in after.items():
            if outcome.failures or not outcome.lacks_only_settings:
                continue
            former = before.get(name)
            is_edited = former is not None and not former.gone and former.generation < outcome.generation
            deadline = self._deadlines.get(name, now + HOLD_SECONDS if is_edited else now)
            if deadline > now:
                deadlines[name] = deadline
        self._deadlines = deadlines
        return deadlines.keys()
