"""Record that many entities have moved in their file, without rewriting the rows of these entities.

Each row stores the 'file:line' of its entity, so one inserted line outdates the rows of all later entities.
The Topology row therefore lists ranges of stored lines, and the distance by which each range has moved.
"""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from itertools import groupby
from operator import itemgetter
from typing import Final

from vswitchctl.intent.tables import LINE_SHIFTS, LINE_SHIFTS_REVISION, Value

FIRST_RELEASE: Final = (0, 6, 0)
"""A daemon that is older than this release ignores line shifts, and would show outdated lines."""

MIN_RANGE_SIZE: Final = 16
"""If fewer neighbouring entities have moved by the same distance, their rows are rewritten instead."""

MAX_ENTRIES: Final = 128
"""If a document needs more ranges and exceptions than this, all outdated rows are rewritten instead."""

MAX_LINE_DIGITS: Final = 9

Range = tuple[str, int, int, int]
"""A range consists of the file name, the first and the last stored line, and the distance."""


@dataclass(frozen=True, slots=True)
class LineShifts:
    """The corrections that turn the stored 'file:line' of each entity into its current 'file:line'."""

    ranges: Mapping[str, tuple[Range, ...]] = field(default_factory=dict)
    """Maps the first part of an entity's path, such as 'links', to the ranges that have moved."""

    exceptions: frozenset[str] = frozenset()
    """The stored lines of these entities are up to date, although the lines are inside a range."""

    @classmethod
    def decode(cls, text: str) -> LineShifts:
        """Parse the column. Invalid text shifts no lines, because line numbers must not stop a host."""
        with suppress(ValueError, TypeError, LookupError, AttributeError, OverflowError):
            data = json.loads(text)
            ranges = {
                section: tuple((str(file), int(first), int(last), int(by)) for file, first, last, by in rows)
                for section, rows in data["ranges"].items()
            }
            return cls(ranges, frozenset(map(str, data["exceptions"])))
        return cls()

    def encode(self) -> str:
        data = {"ranges": self.ranges, "exceptions": sorted(self.exceptions)}
        return json.dumps(data, separators=(",", ":"), sort_keys=True) if self.ranges else ""

    def current(self, entity: str, source: str) -> str:
        """Return the current 'file:line' of an entity whose row contains `source`."""
        ranges = self.ranges.get(entity.partition("/")[0])
        if ranges and entity not in self.exceptions:
            file, line = _split_source(source)
            for moved_file, first, last, distance in ranges:
                if first <= line <= last and file == moved_file:
                    return f"{file}:{line + distance}"
        return source

    def excepting(self, written: Mapping[str, str]) -> LineShifts:
        """Return shifts that leave the locations in `written` unchanged."""
        shifts = replace(self, exceptions=self.exceptions.difference(written))
        inside = {entity for entity, source in written.items() if shifts.current(entity, source) != source}
        return replace(shifts, exceptions=shifts.exceptions | inside)


def valid_shifts_text(columns: Mapping[str, Value]) -> str:
    """Return the encoded shifts of a Topology row, or '' if an older release has written the row since."""
    is_valid = columns[LINE_SHIFTS_REVISION] == columns.get("revision", 0)
    return str(columns[LINE_SHIFTS]) if is_valid else ""


def shift_columns(text: str, revision: int) -> dict[str, Value]:
    """Return the columns that store the encoded shifts for one revision of a Topology row."""
    return {LINE_SHIFTS: text, LINE_SHIFTS_REVISION: revision if text else 0}


def find_shifts(
    current: Mapping[str, str], stored: Mapping[str, str]
) -> tuple[LineShifts, Mapping[str, str]]:
    """Return the shifts and the rows' locations that together result in the locations `current`.

    `stored` contains the locations that the rows have now. Most of these locations stay the same.
    """
    moved = defaultdict[str, list[tuple[str, int, int]]](list)
    for entity, source in current.items():
        if (old_source := stored.get(entity, source)) != source:
            (old_file, old_line), (file, line) = _split_source(old_source), _split_source(source)
            if file == old_file and line and old_line:
                moved[entity.partition("/")[0]].append((file, old_line, line - old_line))
    shifts = LineShifts({name: ranges for name, lines in moved.items() if (ranges := tuple(_ranges(lines)))})
    if not shifts.ranges:
        return shifts, current
    written = {
        entity: source
        for entity, source in current.items()
        if shifts.current(entity, stored.get(entity, "")) != source
    }
    shifts = shifts.excepting(written)
    if len(shifts.exceptions) + sum(map(len, shifts.ranges.values())) > MAX_ENTRIES:
        return LineShifts(), current
    return shifts, {entity: stored.get(entity, "") for entity in current} | written


def _ranges(moved: list[tuple[str, int, int]]) -> Iterator[Range]:
    """Combine entries of the form (file, stored line, distance) into ranges."""
    for (file, distance), group in groupby(sorted(moved), itemgetter(0, 2)):
        lines = [line for _, line, _ in group]
        if len(lines) >= MIN_RANGE_SIZE:
            yield file, lines[0], lines[-1], distance


def _split_source(source: str) -> tuple[str, int]:
    """Split 'file:line'. The line is 0 if the location has another form."""
    file, _, line = source.rpartition(":")
    return file, int(line) if line.isdecimal() and len(line) <= MAX_LINE_DIGITS else 0
