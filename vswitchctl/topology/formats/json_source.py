"""Parses JSON (RFC 8259) without recursion, and records the line number of each value.

The standard library's parser does not provide line numbers. libyaml provides line numbers, but rejects
surrogate pairs, long keys and a colon on the line after its key. libyaml also accepts commas and quotes that
are not valid JSON.
"""

import json
import re
from json.decoder import scanstring  # type: ignore[attr-defined]
from typing import Any, Final

from vswitchctl.topology.loading.marked_data import (
    MAX_DEPTH,
    MAX_NODES,
    UNICODE_SPACES,
    MarkedDict,
    MarkedList,
    Path,
    Place,
    Source,
    Unreadable,
    describe_too_many_values,
    require_text,
    shown,
)

_SPACE: Final = re.compile(f"[ \\t\\n\\r{UNICODE_SPACES}]*")
_NUMBER: Final = re.compile(r"-?(?:0|[1-9][0-9]*)(\.[0-9]+)?([eE][-+]?[0-9]+)?")
_WORD: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
_LITERALS: Final = {"true": True, "false": False, "null": None}
_MAX_INTEGER_DIGITS = 18
"""The maximum number of digits in a JSON integer.

Longer integers are read as strings, because no topology setting accepts numbers of that size.
"""


class _Reader:
    """A JSON parser that tracks the current line and a stack of the unclosed objects and arrays."""

    def __init__(self, text: str, source: Source) -> None:
        self.text = text
        self.source = source
        self.position = 0
        self.counted_to = 0
        self.place = Place(source.place.file, 1)
        self.stack: list[tuple[MarkedDict | MarkedList, Path]] = []
        # The key that is being read in each container of `stack`, or '' if there is none.
        self.keys: list[str] = []
        self.values = 0

    def stop(self, message: str, remedy: str) -> Unreadable:
        self.source.error(self.place.line, self.path(), message, remedy)
        return Unreadable()

    def path(self) -> Path:
        if not self.stack:
            return ()
        container, path = self.stack[-1]
        if isinstance(container, MarkedList):
            return (*path, len(container))
        key = self.keys[-1]
        return (*path, key) if key else path

    def peek(self) -> str:
        """Skip whitespace, update the line number, and return the next character, or '' at the end."""
        whitespace = _SPACE.match(self.text, self.position)
        self.position = whitespace.end() if whitespace else self.position
        lines = self.text.count("\n", self.counted_to, self.position)
        self.counted_to = self.position
        if lines:
            self.place = Place(self.source.place.file, self.place.line + lines)
        return self.text[self.position : self.position + 1]

    def take(self, wanted: str, description: str) -> None:
        if self.peek() != wanted:
            raise self.stop(
                f"invalid JSON: expected {description} before {self.here()}",
                "check the commas and brackets on this line",
            )
        self.position += 1

    def here(self) -> str:
        rest = self.text[self.position : self.position + 12].split("\n", 1)[0]
        return shown(rest) if rest else "the end of the file"

    def string(self) -> str:
        try:
            text, self.position = scanstring(self.text, self.position + 1, True)
        except json.JSONDecodeError as error:
            raise self.stop(
                f"invalid JSON string: {error.msg}", "end each string with a double quote on the same line"
            ) from error
        return str(text)

    def scalar(self, first: str) -> Any:
        if first == '"':
            return self.string()
        number = _NUMBER.match(self.text, self.position)
        if number:
            self.position = number.end()
            literal = number.group()
            if number.group(1) or number.group(2):
                return float(literal)
            return int(literal) if len(literal) <= _MAX_INTEGER_DIGITS else literal
        word = _WORD.match(self.text, self.position)
        if word and word.group() in _LITERALS:
            self.position = word.end()
            return _LITERALS[word.group()]
        raise self.stop(
            f"invalid JSON: expected a value before {self.here()}",
            "put strings in double quotes, and do not write a comma after the last item of a list",
        )

    def read(self) -> Any:
        """Parse the whole text and return its value. Raise Unreadable if the text is invalid."""
        root = self._value()
        while self.stack:
            container, _ = self.stack[-1]
            done = (
                self._read_array_item(container)
                if isinstance(container, MarkedList)
                else self._read_object_member(container)
            )
            if done:
                self._close()
        if self.peek():
            raise self.stop(
                f"unexpected text {self.here()} after the end of the JSON document",
                "put each topology in a separate file",
            )
        return root

    def _value(self) -> Any:
        """Parse a scalar, or start a new object or array and push it onto the stack."""
        self.values += 1
        if self.values > MAX_NODES:
            raise self.stop(*describe_too_many_values())
        first = self.peek()
        if first not in ("{", "["):
            return self.scalar(first)
        if len(self.stack) >= MAX_DEPTH:
            raise self.stop(
                f"the document is nested more than {MAX_DEPTH} levels deep",
                "reduce the nesting, because a topology needs at most 7 levels",
            )
        container = MarkedDict(self.place) if first == "{" else MarkedList(self.place)
        self.stack.append((container, self.path()))
        self.keys.append("")
        self.position += 1
        return container

    def _close(self) -> None:
        self.position += 1
        self.stack.pop()
        self.keys.pop()

    def _read_array_item(self, items: MarkedList) -> bool:
        """Read the next item. Return True if the array ends here, and no nested container is open."""
        if self.peek() == "]":
            return True
        if items:
            self.take(",", "a comma")
            self.peek()  # This advances `self.place` to the line of the value.
        depth = len(self.stack)
        place = self.place
        value = self._value()
        items.put(value, place)
        opened_container = len(self.stack) != depth
        return not opened_container and self.peek() == "]"

    def _read_object_member(self, pairs: MarkedDict) -> bool:
        """Read the next member. Return True if the object ends here, and no nested container is open."""
        self.keys[-1] = ""
        if self.peek() == "}":
            return True
        if pairs:
            self.take(",", "a comma")
        if self.peek() != '"':
            raise self.stop(
                f"invalid JSON: expected a key before {self.here()}",
                "put keys in double quotes, and do not write a comma after the last entry of an object",
            )
        place = self.place
        key = self.string()
        self.keys[-1] = key
        self.take(":", "a colon")
        self.peek()  # This advances `self.place` to the line of the value.
        depth = len(self.stack)
        value_place = self.place
        if key in pairs:
            self.source.twice(f"key {shown(key)}", (pairs.places[key], place), self.path())
        value = self._value()
        if key not in pairs:
            # A container may begin on a later line, so its errors point to the line of its key.
            is_container = isinstance(value, MarkedDict | MarkedList)
            pairs.put(key, value, place if is_container else value_place)
        opened_container = len(self.stack) != depth
        return not opened_container and self.peek() == "}"


def read_json(text: str, file: str) -> Source:
    """Parse JSON text into data with line numbers.

    If parsing fails, the result contains the error and no data.
    """
    source = Source(Place(file))
    try:
        require_text(text, source)
        source.data = _Reader(text, source).read()
    except Unreadable:
        source.data = None
    return source
