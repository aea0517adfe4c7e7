"""Notes on what an import leaves out or adds: a line for each cause, with its count."""

from __future__ import annotations

from collections import Counter
from typing import Final

from vswitchctl.topology.formats.foreign_attributes import DRAWING, is_column
from vswitchctl.topology.loading.marked_data import shown

_LISTED: Final = 8
"""Maximum number of attributes that a line names."""


class Notes:
    """Counts how often each note applies."""

    def __init__(self) -> None:
        self._causes: Counter[tuple[str, str]] = Counter()
        self._attributes: dict[str, None] = {}

    def add(self, singular: str, plural: str, count: int = 1) -> None:
        """Count a note. In the plural sentence, '{count}' stands for the total."""
        if count:
            self._causes[singular, plural] += count

    def attribute(self, key: str) -> None:
        """Count an attribute that is left out, except those of a drawing."""
        if key not in DRAWING and not is_column(key):
            self._attributes[key] = None

    def lines(self) -> tuple[str, ...]:
        lines = [
            singular if count == 1 else plural.format(count=f"{count:,}")
            for (singular, plural), count in self._causes.items()
        ]
        if self._attributes:
            named = ", ".join(shown(key, quoted=False) for key in list(self._attributes)[:_LISTED])
            more = len(self._attributes) - _LISTED
            count = f"{len(self._attributes)} attribute{'' if len(self._attributes) == 1 else 's'}"
            lines.append(f"ignored {count}: {named}{f' and {more} more' if more > 0 else ''}")
        return tuple(lines)
