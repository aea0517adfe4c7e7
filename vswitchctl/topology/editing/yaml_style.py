"""Format new values in the style of the YAML text that they are added to."""

import json
import re
from collections.abc import Iterator
from typing import Any, Final

from vswitchctl.runtime.control_characters import escape_document
from vswitchctl.topology.editing.yaml_layout import Entry, Layout, Node
from vswitchctl.topology.formats.yaml_source import describe_ambiguity, plain_value

DEFAULT_INDENT: Final = 2

_NEEDS_NO_QUOTES: Final = re.compile(r"\w([\w./ -]*[\w./-])?")


def flow_text(value: Any) -> str:
    """Format a value on one line."""
    if isinstance(value, dict):
        return "{" + ", ".join(f"{flow_text(key)}: {flow_text(item)}" for key, item in value.items()) + "}"
    if isinstance(value, list):
        return "[" + ", ".join(map(flow_text, value)) + "]"
    is_plain = (
        isinstance(value, str)
        and _NEEDS_NO_QUOTES.fullmatch(value)
        and plain_value(value) == value
        and not describe_ambiguity(value)
    )
    return str(value) if is_plain else json_text(value)


def json_text(value: Any) -> str:
    """Format a scalar as JSON, which YAML reads too. A string gets double quotes."""
    return escape_document(json.dumps(value, ensure_ascii=False))


def has_records(value: Any) -> bool:
    """Check whether a value contains a list of mappings, such as rules. Each of them deserves a line."""
    if isinstance(value, dict):
        return any(map(has_records, value.values()))
    return isinstance(value, list) and any(isinstance(item, dict) for item in value)


class BlockStyle:
    """Formats the entries of block collections with the indentation that a text already uses."""

    def __init__(self, layout: Layout) -> None:
        steps: dict[type, int] = {}
        for entry in _nested_blocks(layout.root):
            step = layout.column(entry.node.entries[0].start) - layout.column(entry.start)
            steps.setdefault(type(entry.node.value), step)
        self._key_indent = " " * steps.get(dict, DEFAULT_INDENT)
        self._dash_indent = " " * steps.get(list, len(self._key_indent))

    def lines(self, key: str | None, value: Any, like: Node | None) -> list[str]:
        """Format a key with its value, or a list item if `key` is None.

        The value gets lines of its own if its neighbour `like` has them.
        """
        label = "-" if key is None else f"{flow_text(key)}:"
        is_like_block = like is not None and like.kind == "block"
        is_filled_collection = isinstance(value, dict | list) and bool(value)
        needs_block = is_filled_collection and (is_like_block or has_records(value))
        if not needs_block:
            return [f"{label} {flow_text(value)}"]
        nested = self._entry_lines(value, like.entries if like is not None else [])
        if key is None:
            return [f"- {nested[0]}", *(f"  {line}" for line in nested[1:])]
        indent = self._key_indent if isinstance(value, dict) else self._dash_indent
        return [label, *(indent + line for line in nested)]

    def _entry_lines(self, collection: Any, neighbour_entries: list[Entry]) -> list[str]:
        """Format the entries of a collection. A key imitates the same key, and an item the first item."""
        lines: list[str] = []
        if isinstance(collection, dict):
            by_key = {entry.key: entry.node for entry in neighbour_entries}
            for key, value in collection.items():
                lines += self.lines(key, value, by_key.get(key))
            return lines
        neighbour_is_list = bool(neighbour_entries) and neighbour_entries[0].key is None
        first_item = neighbour_entries[0].node if neighbour_is_list else None
        for item in collection:
            lines += self.lines(None, item, first_item)
        return lines


def _nested_blocks(node: Node) -> Iterator[Entry]:
    """Yield the keys whose values are block collections."""
    for entry in node.entries:
        if entry.node.kind == "block":
            if entry.key is not None:
                yield entry
            yield from _nested_blocks(entry.node)
