"""Calculate the current 'file:line' of a topology object on demand. `line_shifts.py` explains the offsets."""

from __future__ import annotations

from collections.abc import ItemsView, Iterator, Mapping
from functools import cached_property

from vswitchctl.intent.line_shifts import LineShifts


class ShiftedSources(Mapping[str, str]):
    """Maps each object of a topology to its current 'file:line'.

    A host usually reads only the locations of its own objects, so no location is calculated in advance.
    """

    def __init__(self, stored: dict[str, str], shifts: LineShifts) -> None:
        self._stored = stored
        self._shifts = shifts

    def __getitem__(self, entity: str) -> str:
        return self._shifts.current(entity, self._stored[entity])

    def __contains__(self, entity: object) -> bool:
        return entity in self._stored

    def __iter__(self) -> Iterator[str]:
        return iter(self._stored)

    def __len__(self) -> int:
        return len(self._stored)

    def items(self) -> ItemsView[str, str]:
        return self._all_locations.items()

    @cached_property
    def _all_locations(self) -> dict[str, str]:
        sections = tuple(self._shifts.ranges)
        moved = {entity: self[entity] for entity in self._stored if entity.startswith(sections)}
        return self._stored | moved if moved else self._stored
