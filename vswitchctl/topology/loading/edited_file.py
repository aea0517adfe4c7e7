"""Reads a YAML file again after an edit: of its ACLs or groups alone, where nothing else was edited. Pure.

After any other edit, and where there is any finding, the file is read whole: findings are always the same.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

from vswitchctl.topology.document import Document
from vswitchctl.topology.formats.yaml_source import read_yaml
from vswitchctl.topology.load import load_text
from vswitchctl.topology.loading.marked_data import MarkedDict, Place, place_of, place_of_source
from vswitchctl.topology.loading.model_validation import check_shape
from vswitchctl.topology.object_reuse import POLICY_SECTIONS
from vswitchctl.topology.validate import entity_sources, validate_submitted

_KEY: Final = re.compile(r"^[^\s#-]", re.MULTILINE)
"""The start of a top-level key's line."""

_HEAD: Final = re.compile(r"(?P<head>\w+:[ \t]*(#.*)?\n)([ \t]*(#.*)?\n)*(?P<indent> +)(?=[^\s#-])")
"""The line of a section, and the indentation of what is in it."""

_ELSEWHERE: Final = re.compile(r"[&*]|<<|^(---|\.\.\.)", re.MULTILINE)
"""Anchors, aliases, merge keys and ends of documents: by these a section and the rest concern each other."""


_RARE_BREAKS: Final = "\x85\u2028\u2029"
"""Line breaks to YAML 1.1 (section 4.2) beside those that are counted here."""


@dataclass(frozen=True, slots=True)
class ReadFile:
    """A file's text, and the document that it was read as."""

    name: str
    text: str
    document: Document


class _Span(NamedTuple):
    """Some ACLs or groups in a text, from one's key to another's, or to the end of their section."""

    section: str
    start: int
    end: int


class _Entries(NamedTuple):
    """ACLs or groups read alone. places: entity -> its place; its lines count from the one before them."""

    values: Mapping[str, Any]
    places: Mapping[str, Place]


def read_again(text: str, name: str, last: ReadFile | None) -> Document:
    """The document in a YAML text, as `load_text` gives it. last: the same file before, or another one."""
    same = last is not None and last.name == name
    if last is not None and same and last.text == text:
        return last.document
    edited = _edited(text, last) if last is not None and same and not last.document.findings else None
    return edited or load_text(text, "yaml", name)


def _edited(text: str, last: ReadFile) -> Document | None:
    """The document where ACLs or groups were edited alone, and nothing is wrong; else None."""
    former, topology = last.text, last.document.topology
    if any(one in former or one in text for one in _RARE_BREAKS):
        return None
    start, left = _alike(former, text)
    span = _around(former, start, len(former) - left)
    if span is None or topology is None:
        return None
    section, head, end = span
    new_end = len(text) - (len(former) - end)
    if new_end < len(text) and text[new_end - 1] != "\n":
        return None
    before = _read(former[head:end], section, last.name)
    now = _read(text[head:new_end], section, last.name)
    known: dict[str, Any] = getattr(topology, section)
    if before is None or now is None or any(known.get(name) != one for name, one in before.values.items()):
        return None
    entries = _replaced(known, before.values, now.values)
    changed = topology.model_copy(update={section: entries})
    if len(entries) != len(known) - len(before.values) + len(now.values) or validate_submitted(changed):
        return None
    above = former.count("\n", 0, head) - 1
    below = above + 1 + former.count("\n", head, end)
    lines = text.count("\n") - former.count("\n")
    sources = _moved(last.document.sources, before.places, below, lines)
    sources |= {name: str(Place(at.file, at.line + above)) for name, at in now.places.items()}
    return Document(changed, sources)


def _around(text: str, start: int, end: int) -> _Span | None:
    """The ACLs or groups that a part of a text is in; None where it is not in these alone."""
    head, section = max((text.rfind(f"\n{name}:", 0, start) + 1, name) for name in POLICY_SECTIONS)
    found = _HEAD.match(text, head) if head else None
    if found is None or found.end() > start:
        return None
    key = re.compile(rf"^{found['indent']}[^\s#-]", re.MULTILINE)
    following = _KEY.search(text, found.end("head"))
    last = len(text) if following is None else following.start()
    first = -1
    for one in key.finditer(text, found.end("head"), last):
        if one.start() >= end and first >= 0:
            last = one.start()
            break
        if one.end() <= start:
            first = one.start()
    return None if first < 0 or end > last else _Span(section, first, last)


def _read(text: str, section: str, file: str) -> _Entries | None:
    """None where they are malformed, or concern the rest of the file."""
    if _ELSEWHERE.search(text) or _KEY.search(text):
        return None
    source = read_yaml(f"{section}:\n{text}", file)
    if source.findings or not isinstance(source.data, MarkedDict) or list(source.data) != [section]:
        return None
    source.data.put("name", "section", source.place)
    shape = check_shape(source.data, source.place)
    if shape.topology is None or shape.findings:
        return None
    found = entity_sources(shape.topology, lambda path: place_of(source.data, path, source.place))
    places = {name: place_of_source(at) for name, at in found.items() if name != "topology"}
    return _Entries(getattr(shape.topology, section), places)


def _replaced(known: Mapping[str, Any], before: Mapping[str, Any], now: Mapping[str, Any]) -> dict[str, Any]:
    """The entries with those of `now` in place of those of `before`. What is equal is the same object."""
    entries: dict[str, Any] = {}
    first = next(iter(before), None)
    for name, value in known.items():
        if name == first:
            entries |= {one: known[one] if known.get(one) == new else new for one, new in now.items()}
        if name not in before:
            entries[name] = value
    return entries


def _moved(sources: Mapping[str, str], gone: Mapping[str, Place], last: int, lines: int) -> dict[str, str]:
    """The sources without those that are gone; what is below the line `last` has moved down."""
    kept = {name: at for name, at in sources.items() if name not in gone}
    if lines:
        for name, text in kept.items():
            at = place_of_source(text)
            if at.line > last:
                kept[name] = str(Place(at.file, at.line + lines))
    return kept


def _alike(some: str, other: str) -> tuple[int, int]:
    """How many characters two texts begin with that are the same, and how many of the rest they end with."""
    most = min(len(some), len(other))
    start = _largest(most, lambda size: other.startswith(some[:size]))
    return start, _largest(most - start, lambda size: other.endswith(some[len(some) - size :]))


def _largest(most: int, holds: Callable[[int], bool]) -> int:
    """The largest number up to `most` that it holds for, as it does for all below."""
    low = 0
    while low < most:
        middle = (low + most + 1) // 2
        low, most = (middle, most) if holds(middle) else (low, middle - 1)
    return low
