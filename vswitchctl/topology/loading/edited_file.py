"""Reload an edited YAML topology file quickly if only its ACLs or only its groups have changed.

After any other edit, and after an error, the whole file is parsed. The error messages therefore do not depend
on the previous version of the file.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

from vswitchctl.runtime.differences import without_keys
from vswitchctl.topology.document import Document
from vswitchctl.topology.formats.yaml_source import read_yaml
from vswitchctl.topology.load import load_yaml
from vswitchctl.topology.loading.empty_selections import empty_selection_warnings
from vswitchctl.topology.loading.marked_data import MarkedDict, Place, place_of, place_of_source
from vswitchctl.topology.loading.model_validation import check_shape
from vswitchctl.topology.object_reuse import POLICY_SECTIONS
from vswitchctl.topology.validate import Reuse, StandaloneNodes, entity_sources, validate_submitted

_TOP_LEVEL_KEY: Final = re.compile(r"^[^\s#-]", re.MULTILINE)
"""Matches the start of a line that contains a top-level YAML key."""

_SECTION_HEADER: Final = re.compile(r"(?P<head>\w+:[ \t]*(#.*)?\n)([ \t]*(#.*)?\n)*(?P<indent> +)(?=[^\s#-])")
"""Matches the first line of a top-level section, and captures the indentation of the section's entries."""

_NON_LOCAL_SYNTAX: Final = re.compile(r"[&*]|<<|^(---|\.\.\.)", re.MULTILINE)
"""Matches YAML anchors, aliases, merge keys and document markers.

A section that contains this syntax cannot be parsed separately from the rest of the file.
"""


_UNICODE_LINE_BREAKS: Final = "\x85\u2028\u2029"
"""Unicode line breaks that YAML 1.1 (section 4.2) accepts in addition to the usual newline.

This module counts only newlines, so these characters would make its line numbers wrong.
"""


@dataclass(frozen=True, slots=True)
class ReadFile:
    """The text of a file together with the topology document that was loaded from the text."""

    name: str
    text: str
    document: Document


class _Span(NamedTuple):
    """The character range of one or more consecutive ACLs or groups in the text of a file."""

    section: str
    start: int
    end: int


class _Entries(NamedTuple):
    """The ACLs or groups that were parsed from one fragment of a topology file.

    The line numbers in `places` are relative to the fragment, whose first line is 'acls:' or 'groups:'.
    """

    values: Mapping[str, Any]
    places: Mapping[str, Place]


def read_again(
    text: str,
    name: str,
    last: ReadFile | None,
    standalone: StandaloneNodes = lambda _: (),
    reuse: Reuse = lambda topology: topology,
) -> Document:
    """Load a topology from YAML text, reusing the previously loaded file (`last`) as far as possible.

    The result equals the result of `load_yaml`.
    """
    if last is not None and last.name == name:
        if last.text == text:
            return last.document
        edited = None if last.document.findings else _reload_edited_entries(text, last)
        if edited is not None:
            return edited
    return load_yaml(text, name, standalone, reuse)


def _reload_edited_entries(text: str, last: ReadFile) -> Document | None:
    """Return the updated document if only ACLs or only groups were edited.

    Return None if anything else changed, or if the edit causes an error or a warning.
    """
    old_text = last.text
    topology = last.document.topology
    if any(line_break in old_text or line_break in text for line_break in _UNICODE_LINE_BREAKS):
        return None
    start, suffix_length = _common_prefix_and_suffix(old_text, text)
    span = _find_enclosing_entries(old_text, start, len(old_text) - suffix_length)
    if span is None or topology is None:
        return None
    section, span_start, old_end = span
    new_end = old_end + len(text) - len(old_text)
    joins_next_line = new_end < len(text) and text[new_end - 1] != "\n"
    if joins_next_line:
        return None
    old_entries = _parse_entries(old_text[span_start:old_end], section, last.name)
    new_entries = _parse_entries(text[span_start:new_end], section, last.name)
    loaded_entries: dict[str, Any] = getattr(topology, section)
    if old_entries is None or new_entries is None or not _has_entries(loaded_entries, old_entries):
        return None
    entries = _replace_entries(loaded_entries, old_entries.values, new_entries.values)
    changed = topology.model_copy(update={section: entries})
    expected_count = len(loaded_entries) - len(old_entries.values) + len(new_entries.values)
    has_duplicate_name = len(entries) != expected_count
    if has_duplicate_name or validate_submitted(changed):
        return None
    lines_before_span = old_text.count("\n", 0, span_start)
    last_edited_line = lines_before_span + old_text.count("\n", span_start, old_end)
    added_lines = text.count("\n") - old_text.count("\n")
    sources = _shift_sources(last.document.sources, old_entries.places, last_edited_line, added_lines)
    # The parsed fragment has one extra line at its top, which names the section.
    line_offset = lines_before_span - 1
    for entity, place in new_entries.places.items():
        sources[entity] = str(Place(place.file, place.line + line_offset))
    return Document(changed, sources)


def _has_entries(loaded: Mapping[str, Any], parsed: _Entries) -> bool:
    """Check whether a fragment means the same alone as it did in the whole file."""
    return all(loaded.get(name) == entry for name, entry in parsed.values.items())


def _find_enclosing_entries(text: str, start: int, end: int) -> _Span | None:
    """Widen the edited range `text[start:end]` so that it covers whole ACLs or whole groups.

    Return None if the edit is not entirely inside the section `acls` or the section `groups`.
    """
    # Find the nearest policy section that begins before the edit.
    newline_before = {name: text.rfind(f"\n{name}:", 0, start) for name in POLICY_SECTIONS}
    section = max(newline_before, key=lambda name: newline_before[name])
    if newline_before[section] == -1:
        return None
    header = _SECTION_HEADER.match(text, newline_before[section] + 1)
    if header is None or header.end() > start:
        return None
    key_pattern = re.compile(rf"^{header['indent']}[^\s#-]", re.MULTILINE)
    next_section = _TOP_LEVEL_KEY.search(text, header.end("head"))
    section_end = len(text) if next_section is None else next_section.start()
    # The span runs from the last key before the edit to the first key behind it.
    span_start: int | None = None
    span_end = section_end
    for entry_key in key_pattern.finditer(text, header.end("head"), section_end):
        if entry_key.start() >= end and span_start is not None:
            span_end = entry_key.start()
            break
        if entry_key.end() <= start:
            span_start = entry_key.start()
    if span_start is None or end > span_end:
        return None
    return _Span(section, span_start, span_end)


def _parse_entries(text: str, section: str, file: str) -> _Entries | None:
    """Parse a YAML fragment that contains ACLs or groups.

    Return None if the fragment has an error or a warning, or cannot be parsed without the rest of the file.
    """
    if _NON_LOCAL_SYNTAX.search(text) or _TOP_LEVEL_KEY.search(text):
        return None
    source = read_yaml(f"{section}:\n{text}", file)
    if source.findings or not isinstance(source.data, MarkedDict) or list(source.data) != [section]:
        return None
    source.data.put("name", "section", source.place)  # A topology needs a name to be valid.
    shape = check_shape(source.data, source.place)
    if shape.topology is None or shape.findings or empty_selection_warnings(source.data, source.place):
        return None
    sources = entity_sources(shape.topology, lambda path: place_of(source.data, path, source.place))
    places = {name: place_of_source(location) for name, location in sources.items() if name != "topology"}
    return _Entries(getattr(shape.topology, section), places)


def _replace_entries(
    loaded: Mapping[str, Any], old: Mapping[str, Any], new: Mapping[str, Any]
) -> dict[str, Any]:
    """Return a copy of `loaded` in which the ACLs or groups in `new` take the position of those in `old`.

    If an entry's value has not changed, the loaded object is reused.
    """
    entries: dict[str, Any] = {}
    first_replaced = next(iter(old), None)
    for name, value in loaded.items():
        if name == first_replaced:
            for new_name, new_value in new.items():
                is_unchanged = loaded.get(new_name) == new_value
                entries[new_name] = loaded[new_name] if is_unchanged else new_value
        if name not in old:
            entries[name] = value
    return entries


def _shift_sources(
    sources: Mapping[str, str], edited: Mapping[str, Place], last_edited_line: int, added_lines: int
) -> dict[str, str]:
    """Return the 'file:line' locations in `sources`, corrected for inserted or deleted lines.

    The locations of the `edited` ACLs or groups are dropped. `added_lines` is negative after a deletion.
    """
    updated = without_keys(sources, edited)
    if added_lines:
        for entity, location in updated.items():
            place = place_of_source(location)
            if place.line > last_edited_line:
                updated[entity] = str(Place(place.file, place.line + added_lines))
    return updated


def _common_prefix_and_suffix(old: str, new: str) -> tuple[int, int]:
    """Return the lengths of the common prefix and the common suffix of two strings, without overlap."""
    max_length = min(len(old), len(new))
    prefix_length = _find_largest(max_length, lambda size: new.startswith(old[:size]))
    suffix_length = _find_largest(
        max_length - prefix_length, lambda size: new.endswith(old[len(old) - size :])
    )
    return prefix_length, suffix_length


def _find_largest(most: int, holds: Callable[[int], bool]) -> int:
    """Find by binary search the largest n <= `most` for which `holds(n)` is true.

    The predicate must be true up to some value of n, and false above that value.
    """
    low = 0
    while low < most:
        middle = (low + most + 1) // 2
        if holds(middle):
            low = middle
        else:
            most = middle - 1
    return low
