"""Keep the line numbers in the database correct after lines are added to or deleted from a topology file.

The database row of each object, such as a node or link, stores the 'file:line' that defines the object.
Inserting one line would therefore require rewriting the rows of all later objects. Instead, the Topology row
stores line shifts. A line shift is a range of line numbers and an offset to add to them.

A range needs at least 16 neighbouring entities with the same offset, and fewer are simply rewritten. A newly
written row inside a range is listed as an exception, because it has its true line number. Above 128 ranges
and exceptions, the daemon corrects all rows and clears the column.

The offsets count only while `line_shifts_revision` equals `revision`, because releases before 0.6.0 wrote
rows without clearing them.
"""

import json
from collections import defaultdict
from collections.abc import ItemsView, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import groupby
from operator import attrgetter
from typing import Final, NamedTuple

from vswitchctl.intent.topologies.tables import LINE_SHIFTS, LINE_SHIFTS_REVISION, Value
from vswitchctl.model.entity_id import split_entity
from vswitchctl.model.identifiers import split_source

MIN_RANGE_SIZE: Final = 16
"""The minimum number of objects in a line shift. For fewer objects, the database rows are rewritten."""

MAX_ENTRIES: Final = 128
"""The limit on line ranges plus exceptions. Above it, all rows with outdated line numbers are rewritten."""

MAX_LINE_DIGITS: Final = 9

Range = tuple[str, int, int, int]
"""A line shift, as (file name, first stored line number, last stored line number, distance to add)."""


@dataclass(frozen=True, slots=True)
class LineShifts:
    """The offsets that convert line numbers in the database to line numbers in the current topology file."""

    ranges: Mapping[str, tuple[Range, ...]] = field(default_factory=dict)
    """Maps a type of object, such as 'links', to the line ranges that have moved."""

    exceptions: frozenset[str] = frozenset()
    """No offset is added for these objects, because their stored line numbers are already correct."""

    @classmethod
    def decode(cls, text: str) -> LineShifts:
        """Parse line shifts from JSON. Ignore invalid text, so that it cannot stop the daemon."""
        with suppress(ValueError, TypeError, LookupError, AttributeError, OverflowError):
            data = json.loads(text)
            ranges = {
                section: tuple(
                    (str(file), int(first), int(last), int(distance)) for file, first, last, distance in rows
                )
                for section, rows in data["ranges"].items()
            }
            return cls(ranges, frozenset(map(str, data["exceptions"])))
        return cls()

    def encode(self) -> str:
        data = {"ranges": self.ranges, "exceptions": sorted(self.exceptions)}
        return json.dumps(data, separators=(",", ":"), sort_keys=True) if self.ranges else ""

    def current(self, entity: str, source: str) -> str:
        """Return the current 'file:line' of an object. `source` is its 'file:line' in the database."""
        ranges = self.ranges.get(split_entity(entity).section)
        if ranges and entity not in self.exceptions:
            file, line = _file_and_line(source)
            for moved_file, first, last, distance in ranges:
                if first <= line <= last and file == moved_file:
                    return f"{file}:{line + distance}"
        return source

    def excepting(self, written: Mapping[str, str]) -> LineShifts:
        """Return a copy that adds no offset to the newly written 'file:line' locations in `written`."""
        shifts = replace(self, exceptions=self.exceptions.difference(written))
        wrongly_shifted = {
            entity for entity, source in written.items() if shifts.current(entity, source) != source
        }
        return replace(shifts, exceptions=shifts.exceptions | wrongly_shifted)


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
        return (self._stored | moved) if moved else self._stored


def valid_shifts_text(columns: Mapping[str, Value]) -> str:
    """Return a Topology row's line shifts as JSON, or '' if an older daemon has changed the row since."""
    is_valid = columns[LINE_SHIFTS_REVISION] == columns.get("revision", 0)
    return str(columns[LINE_SHIFTS]) if is_valid else ""


def shift_columns(text: str, revision: int) -> dict[str, Value]:
    """Return the column values that store the line shifts `text` for one revision of a Topology row."""
    return {LINE_SHIFTS: text, LINE_SHIFTS_REVISION: revision if text else 0}


def find_shifts(
    current: Mapping[str, str], stored: Mapping[str, str]
) -> tuple[LineShifts, Mapping[str, str]]:
    """Return the line shifts to store, and the 'file:line' that each object's database row must contain.

    `current` holds the locations in the edited file, and `stored` holds the locations in the database. The
    line shifts let most rows keep their stored location.
    """
    shifts = LineShifts(_find_moved_ranges(current, stored))
    if not shifts.ranges:
        return shifts, current
    # These rows must be rewritten, because the shifts do not lead to their current location.
    written = {
        entity: source
        for entity, source in current.items()
        if shifts.current(entity, stored.get(entity, "")) != source
    }
    shifts = shifts.excepting(written)
    if len(shifts.exceptions) + sum(map(len, shifts.ranges.values())) > MAX_ENTRIES:
        return LineShifts(), current
    unchanged = {entity: stored.get(entity, "") for entity in current}
    return shifts, unchanged | written


class _MovedLine(NamedTuple):
    file: str
    stored_line: int
    distance: int


def _find_moved_ranges(current: Mapping[str, str], stored: Mapping[str, str]) -> dict[str, tuple[Range, ...]]:
    """Return the ranges of lines that have moved within their file, for each section that has any."""
    moved = defaultdict[str, list[_MovedLine]](list)
    for entity, source in current.items():
        old_source = stored.get(entity, source)
        if old_source != source:
            old_file, old_line = _file_and_line(old_source)
            file, line = _file_and_line(source)
            if file == old_file and line and old_line:
                moved[split_entity(entity).section].append(_MovedLine(file, old_line, line - old_line))
    ranges_by_section = {}
    for section, lines in moved.items():
        ranges = tuple(_ranges(lines))
        if ranges:
            ranges_by_section[section] = ranges
    return ranges_by_section


def _ranges(moved: list[_MovedLine]) -> Iterator[Range]:
    """Merge consecutive lines that have moved by the same distance into ranges, and drop short ranges."""
    for (file, distance), group in groupby(sorted(moved), attrgetter("file", "distance")):
        lines = [line.stored_line for line in group]
        if len(lines) >= MIN_RANGE_SIZE:
            yield file, lines[0], lines[-1], distance


def _file_and_line(source: str) -> tuple[str, int]:
    """Split 'file:line'. The line is 0 if the location has another form."""
    file, line = split_source(source)
    if line.isdecimal() and len(line) <= MAX_LINE_DIGITS:
        return file, int(line)
    return file, 0
