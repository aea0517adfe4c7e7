"""Find the place of each value and each comment in a YAML text, from the positions of the parser's events.

The text must be valid for `read_yaml`, and each of its lines must end with a single newline character.
"""

import re
from bisect import bisect_left
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any, Final, Literal

import yaml

from vswitchctl.runtime.differences import without_keys
from vswitchctl.topology.editing.matching import as_list
from vswitchctl.topology.formats.yaml_events import parse_events
from vswitchctl.topology.formats.yaml_source import plain_value

MERGE_KEY: Final = "<<"

COMMENT: Final = re.compile("#.*")
"""Matches a comment in the text between two scalars."""

_PROPERTIES: Final = r"(?:\s|#.*|[&!]\S*)*+"
"""Matches the spaces, comments, anchors and tags that can precede a value."""

_DASH: Final = re.compile(f"{_PROPERTIES}-")
_BRACKET: Final = re.compile(rf"{_PROPERTIES}[\[{{]")


@dataclass(slots=True)
class Node:
    """A YAML value, and the range of the text that it covers.

    The range of a block collection consists of whole lines, without the last newline. Only a collection that
    begins behind the dash of a list item starts within a line. The ranges of all other nodes include their
    anchors and tags.
    """

    kind: Literal["scalar", "alias", "flow", "block"]
    value: Any
    start: int
    end: int
    anchor: str | None = None
    """The anchor that the node defines, or to which an alias refers."""
    entries: list[Entry] = field(default_factory=list)
    inside: int = 0
    """The position behind the opening bracket, or 0 if the node has no brackets."""


@dataclass(slots=True)
class Entry:
    """A key with its value, or an item of a list.

    - `start` is the position of the key or the dash, and `label_end` is the position behind it.
    - `head` is the start of the comment lines directly above an entry of a block collection.
    - `end` includes the comment on the last line of such an entry.
    """

    key: str | None
    node: Node
    start: int
    label_end: int
    head: int
    end: int


class Layout:
    """The tree of a YAML document, and its comments."""

    def __init__(self, text: str) -> None:
        self.text = text
        self._comment_starts: list[int] = []
        self._scanned_to = 0
        """The position up to which the text has been searched for comments."""
        self._anchors: dict[str, Any] = {}
        events = parse_events(text)
        self.root = self._read(next(event for event in events if isinstance(event, yaml.NodeEvent)), events)
        self._scan_comments(len(text))

    def comments(self, start: int, end: int) -> list[str]:
        """Return the comments that begin within a range of the text."""
        first = bisect_left(self._comment_starts, start)
        stop = bisect_left(self._comment_starts, end)
        positions = self._comment_starts[first:stop]
        return [self.text[position : self._line_end(position)] for position in positions]

    def column(self, position: int) -> int:
        return position - self.text.rfind("\n", 0, position) - 1

    def starts_line(self, position: int) -> bool:
        """Check whether only indentation precedes a position."""
        return not self.text[position - self.column(position) : position].strip()

    def _line_end(self, position: int) -> int:
        return self.text.index("\n", position)

    def _scan_comments(self, end: int) -> None:
        self._comment_starts += (
            match.start() for match in COMMENT.finditer(self.text, self._scanned_to, end)
        )
        self._scanned_to = end

    def _read(self, event: Any, events: Iterator[Any]) -> Node:
        start = event.start_mark.index
        end = event.end_mark.index
        if isinstance(event, yaml.AliasEvent):
            return Node("alias", self._anchors[event.anchor or ""], start, end, event.anchor)
        if isinstance(event, yaml.ScalarEvent):
            node = self._scalar(event, start, end)
        else:
            node = self._collection(event, events)
        if event.anchor:
            node.anchor = event.anchor
            self._anchors[event.anchor] = node.value
        return node

    def _scalar(self, event: yaml.ScalarEvent, start: int, end: int) -> Node:
        is_block = event.style in ("|", ">")
        # A '#' inside a scalar starts no comment, except on the line of a block scalar's '|' or '>'.
        self._scan_comments(self._line_end(start) if is_block else start)
        self._scanned_to = end
        # Quotes or a block style make a scalar a string, unless a tag decides.
        is_text = bool(event.style)
        if event.tag is not None:
            is_text = event.tag == "!" or event.tag.endswith(":str")
        value = event.value if is_text else plain_value(event.value)
        # The parser counts the line breaks behind a block scalar as a part of it.
        return Node("scalar", value, start, start + len(self.text[start:end].rstrip()))

    def _collection(self, event: Any, events: Iterator[Any]) -> Node:
        """Read a mapping or a list, from its start event up to and including its end event."""
        start = previous_end = event.start_mark.index
        is_mapping = isinstance(event, yaml.MappingStartEvent)
        is_flow = bool(event.flow_style)
        entries = []
        while not isinstance(child := next(events), yaml.CollectionEndEvent):
            if is_mapping:
                entry = self._read_pair(child, events, is_flow=is_flow)
            else:
                entry = self._read_item(child, events, previous_end=previous_end, is_flow=is_flow)
            if not is_flow:
                entry.head = self._find_head(entry.start)
                entry.end = self._line_end(entry.end)
            entries.append(entry)
            previous_end = entry.end
        value = _mapping(entries) if is_mapping else [entry.node.value for entry in entries]
        if not is_flow:
            return Node("block", value, start=entries[0].head, end=previous_end, entries=entries)
        # A flow mapping has no brackets if it is a single pair in a list, as in '[a: 1]'.
        bracket = _BRACKET.match(self.text, start)
        end_event = child
        end = end_event.end_mark.index if bracket and end_event.end_mark else previous_end
        return Node("flow", value, start, end, entries=entries, inside=bracket.end() if bracket else 0)

    def _read_pair(self, key_event: Any, events: Iterator[Any], *, is_flow: bool) -> Entry:
        key_node = self._read(key_event, events)
        key = key_event.value if isinstance(key_event, yaml.ScalarEvent) else str(key_node.value)
        node = self._read(next(events), events)
        if is_flow and node.start == node.end:
            # The key has no value. The parser places the empty value at the next token, so move it back.
            colon_length = 1 if self.text.startswith(":", key_node.end) else 0
            node.start = node.end = key_node.end + colon_length
        return Entry(
            key, node, start=key_node.start, label_end=key_node.end, head=key_node.start, end=node.end
        )

    def _read_item(self, event: Any, events: Iterator[Any], *, previous_end: int, is_flow: bool) -> Entry:
        node = self._read(event, events)
        dash = None if is_flow else _DASH.match(self.text, previous_end)
        start = dash.end() - 1 if dash else node.start
        label_end = dash.end() if dash else node.start
        return Entry(key=None, node=node, start=start, label_end=label_end, head=start, end=node.end)

    def _find_head(self, position: int) -> int:
        """Return the start of the comment lines above an entry, or else the start of the entry's line."""
        if not self.starts_line(position):
            return position
        head = position - self.column(position)
        index = bisect_left(self._comment_starts, head)
        while index:
            above = self._comment_starts[index - 1]
            if self._line_end(above) != head - 1 or not self.starts_line(above):
                break
            head = above - self.column(above)
            index -= 1
        return head


def inherited_keys(mappings: Iterable[dict[str, Any]]) -> dict[str, Any]:
    """Return the keys that a merge key copies from several mappings. The first mapping wins."""
    keys: dict[str, Any] = {}
    for mapping in mappings:
        keys |= without_keys(mapping, keys)
    return keys


def _mapping(entries: list[Entry]) -> dict[str, Any]:
    explicit = {str(entry.key): entry.node.value for entry in entries if entry.key != MERGE_KEY}
    merged = (item for entry in entries if entry.key == MERGE_KEY for item in as_list(entry.node.value))
    return inherited_keys((explicit, *merged))
