"""Decides by `tests/full.toml` what the full tier leaves out while the code that it tests is unchanged."""

import tomllib
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, replace
from datetime import date
from pathlib import Path

from scripts.runner.changes import matches
from scripts.runner.units import KERNEL, Unit


@dataclass(frozen=True)
class FullTier:
    budget_minutes: float
    after_changes: list[str]
    halved: list[str]
    on_kernel_by_week: tuple[list[str], list[str]]

    @classmethod
    def read(cls, root: Path) -> FullTier:
        table = tomllib.loads((root / "tests/full.toml").read_text())
        weeks = table["on_kernel"]["in_even_weeks"], table["on_kernel"]["in_odd_weeks"]
        return cls(table["budget_minutes"], table["after_changes"], table["halved"], weeks)

    def select(self, units: Iterable[Unit], affected: Collection[Unit], week: int) -> list[Unit]:
        """Return the units to run. Those that are affected by a change run completely."""
        selected = []
        for unit in units:
            if unit.tier != "full" or unit in affected:
                selected.append(unit)
            elif not self._is_left_out(unit, week):
                selected.append(replace(unit, is_halved=_is_listed(unit, self.halved)))
        return selected

    def _is_left_out(self, unit: Unit, week: int) -> bool:
        if _is_listed(unit, self.after_changes):
            return True
        if unit.datapath == KERNEL:
            return _is_listed(unit, self.on_kernel_by_week[(week + 1) % 2])
        return unit.is_repeated_on_kernel and _is_listed(unit, self.on_kernel_by_week[week % 2])


def this_week() -> int:
    """Count the weeks from a Monday. The numbers of ISO 8601 would not alternate after a 53rd week."""
    return (date.today().toordinal() - 1) // 7


def _is_listed(unit: Unit, patterns: Sequence[str]) -> bool:
    return any(matches(unit, pattern) for pattern in patterns)
