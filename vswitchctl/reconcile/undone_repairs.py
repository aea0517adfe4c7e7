"""Notice when another program keeps undoing the repair of a device or a port.

Each repair succeeds, so without this the daemon would fight that program as fast as both can.
"""

from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final

from vswitchctl.compiler.used_uplinks import MANUAL
from vswitchctl.model.state.changes import Action, Change, Kind
from vswitchctl.model.state.resources import Owner
from vswitchctl.runtime.time_scale import scaled

MAX_REPEATS: Final = 5
"""An owner is contested once it has needed the same repair this many times in a row."""

LASTING: Final = scaled(15.0)
"""A repair that holds for this many seconds has lasted, so the next one is counted from the start.

A DHCP client needs several seconds to add its address again, because it first probes with ARP (RFC 5227).
"""


def describe_difference(change: Change) -> str:
    """Say how a resource differs from its desired state."""
    if change.kind is Kind.HOST_PORT and change.action is Action.CHANGE:
        return (
            f"another program, such as a network manager or a DHCP client, configures '{change.name}' "
            f"although the host's addresses have moved to '{change.desired.port}'. Make it configure "
            f"'{change.desired.port}' instead, as {MANUAL} describes"
        )
    return f"{change.kind} '{change.name}': {change.reason}"


def _is_repair(change: Change) -> bool:
    """Check whether a change can be a repair. Devices also come and go with their VMs and containers."""
    if change.action is Action.ADD:
        return change.kind in (Kind.BRIDGE, Kind.PORT)
    return change.action is Action.CHANGE


def _by_owner(changes: Iterable[Change]) -> dict[Owner, list[Change]]:
    groups = defaultdict(list)
    for change in changes:
        groups[change.owner].append(change)
    return groups


@dataclass(slots=True)
class _Streak:
    """The same repair, made `count` times in a row. `lasts_at` is None while it is undone."""

    changes: list[Change]
    count: int
    lasts_at: float | None = None


class UndoneRepairs:
    """Counts the repeated repairs of each node and link. Times are seconds on the monotonic clock."""

    def __init__(self) -> None:
        self._streaks: dict[Owner, _Streak] = {}

    def expire(self, now: float) -> set[Owner]:
        """Forget the repairs that have lasted, and return the owners that are thereby no longer contested."""
        before = self._contested_streaks()
        self._streaks = {
            owner: streak
            for owner, streak in self._streaks.items()
            if streak.lasts_at is None or streak.lasts_at > now
        }
        return before.keys() - self._streaks.keys()

    def note(self, made: Iterable[Change], needed: Iterable[Change], now: float) -> None:
        """Record the changes that a pass has made, and those that are needed at its end."""
        for owner, changes in _by_owner(made).items():
            former = self._streaks.pop(owner, None)
            if not all(map(_is_repair, changes)):
                continue
            streak = _Streak(changes, count=1)
            if former is not None and former.changes == changes:
                streak.count += former.count
            self._streaks[owner] = streak
        remaining = _by_owner(needed)
        for owner, streak in self._streaks.items():
            if any(change in streak.changes for change in remaining.get(owner, ())):
                streak.lasts_at = None
            elif streak.lasts_at is None:
                streak.lasts_at = now + LASTING

    def forget(self, owners: Iterable[Owner]) -> None:
        for owner in owners:
            self._streaks.pop(owner, None)

    def contested(self) -> dict[Owner, str]:
        """Return an error message for each owner whose repair keeps being undone."""
        return {
            owner: (
                f"{describe_difference(streak.changes[0])}. No repair lasts, probably because another "
                "program keeps undoing it, so the daemon now tries less often. Stop that program, or make it "
                "ignore the device"
            )
            for owner, streak in self._contested_streaks().items()
        }

    def deadlines(self) -> list[float]:
        """Return the times at which the repairs of contested owners will have lasted."""
        streaks = self._contested_streaks().values()
        return [streak.lasts_at for streak in streaks if streak.lasts_at is not None]

    def _contested_streaks(self) -> dict[Owner, _Streak]:
        return {owner: streak for owner, streak in self._streaks.items() if streak.count >= MAX_REPEATS}
