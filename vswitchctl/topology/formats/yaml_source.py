"""Parses YAML safely, and records the line number of each value.

The reader rejects custom tags, ambiguous unquoted values, excessive aliases and deep nesting. It uses
PyYAML's event API to avoid recursion.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Final

import yaml

from vswitchctl.model.document.datapath_ids import PRINTED_DPID
from vswitchctl.topology.formats.expansion import MAX_REPEATED_BYTES, MAX_REPEATED_VALUES, text_bytes
from vswitchctl.topology.formats.split_values import report_split_values
from vswitchctl.topology.formats.yaml_events import parse_events, report_syntax_error
from vswitchctl.topology.loading.marked_data import (
    MAX_DEPTH,
    MAX_NODES,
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
from vswitchctl.topology.loading.model_validation import BOOLEAN_KEYS

_TAG = "tag:yaml.org,2002:"
_NULL = re.compile(r"~|null|Null|NULL|")
_INT = re.compile(r"[-+]?(0|[1-9][0-9]{0,17})")
_FLOAT = re.compile(r"[-+]?([0-9]+\.[0-9]*|\.[0-9]+)([eE][-+]?[0-9]+)?|[-+]?\.(inf|Inf|INF)|\.(nan|NaN|NAN)")
_HEX = re.compile(r"[-+]?0x[0-9a-fA-F]+")

_BOOLEAN = re.compile(r"(?i:yes|no|on|off|true|false)")
_UNAMBIGUOUS_BOOLEANS: Final = {
    **dict.fromkeys(("true", "True", "TRUE"), True),
    **dict.fromkeys(("false", "False", "FALSE"), False),
}
"""Both YAML 1.1 and YAML 1.2 (section 10.3.2) read these words as booleans."""
_RATE_KEYS: Final = frozenset(("max_rate", "min_rate", "burst"))
_RESERVED_WORDS: Final = frozenset(("yes", "no", "on", "off", "true", "false", "null"))
"""Words that some YAML parsers read as a boolean or as null, such as 'no' or 'NO'."""
_BASE60 = re.compile(r"[-+]?[0-9][0-9_]*(:[0-5]?[0-9])+(\.[0-9_]*)?")
_MAC = re.compile(r"[0-9]{2}(:[0-9]{2}){5}")
_OCTAL = re.compile(r"[-+]?0o?[0-9_]+")
_ODD_NUMBER = re.compile(r"[-+]?([1-9][0-9]*_[0-9_]*|0b[01_]+|[0-9]+[eE][-+]?[0-9]+)")
_DATE = re.compile(r"[0-9]{4}-[0-9]{1,2}-[0-9]{1,2}([Tt ].*)?")

_AMBIGUOUS_PATTERNS: Final = (
    (_BOOLEAN, "YAML 1.1 reads {} as a boolean, because the value has no quotes"),
    (_BASE60, "YAML 1.1 reads {} as a number in base 60, because the value has no quotes"),
    (_OCTAL, "YAML 1.1 reads {} as an octal number, because the value has no quotes"),
    (
        _ODD_NUMBER,
        "without quotes, some YAML parsers read {} as a number and other parsers read it as a string",
    ),
    (_DATE, "YAML 1.1 reads {} as a date, because the value has no quotes"),
)


def describe_ambiguity(text: str) -> tuple[str, str] | None:
    """Return an error message and a suggested fix if an unquoted YAML value is ambiguous.

    For example, the YAML 1.1 type repository defines 'no' as a boolean and '010' as an octal number. Return
    None if all YAML parsers agree on the value.
    """
    for pattern, template in _AMBIGUOUS_PATTERNS:
        if pattern.fullmatch(text):
            return _describe_match(text, pattern, template)
    return None


def _describe_match(text: str, pattern: re.Pattern[str], template: str) -> tuple[str, str] | None:
    """Return the message and the fix for a text that matches an ambiguous pattern, or None if it is safe."""
    if text.strip("+-") == "0":
        return None
    if pattern is _BASE60 and text.startswith("0"):  # An integer in base 60 has no leading zero.
        return None
    subject = "this MAC address" if _MAC.fullmatch(text) else shown(text)
    message = template.format(subject)
    written = shown(text, quoted=False)
    if pattern is _OCTAL:
        digits = written.lstrip("+-0o") or "0"
        return message, f'write {digits} if you mean a number, or "{written}" if you mean a string'
    number = _to_plain_digits(text) if pattern is _ODD_NUMBER else ""
    if number:
        return message, f'write {number} if you mean a number, or "{written}" if you mean a string'
    return message, f'put the value in quotes: "{written}"'


def _to_plain_digits(text: str) -> str:
    """Rewrite a number such as '1e8' or '100_000_000' in plain digits, as '100000000'.

    Return '' if the text is not an integer of at most 15 digits.
    """
    try:
        is_binary = text.startswith(("0b", "+0b", "-0b"))
        number = int(text, 2) if is_binary else float(text.replace("_", ""))
    except ValueError:
        return ""
    return str(int(number)) if abs(number) < 10**15 and number == int(number) else ""


_NO_KEY = sentinel("_NO_KEY")
"""The key of a mapping while the parser waits for the next key."""
_DROPPED = sentinel("_DROPPED")
"""Stands for an invalid key, whose value is discarded."""


@dataclass(slots=True)
class _Frame:
    """A YAML mapping or list that is still being parsed, with counters that enforce size limits.

    - `size` counts the contained values, with aliases expanded.
    - `height` is the number of nesting levels inside the collection.
    - `bytes_before` is the parser's byte count at the start, from which the size in bytes is computed.
    - `is_inline` is true if the collection is written in braces or brackets.
    """

    container: MarkedDict | MarkedList
    path: Path
    anchor: str | None = None
    bytes_before: int = 0
    is_inline: bool = False
    key: Any = _NO_KEY
    key_place: Place | None = None
    merges: list[Any] = field(default_factory=list)
    size: int = 1
    height: int = 0


@dataclass(frozen=True, slots=True)
class _Anchored:
    """The value of an anchor, with the amounts that each alias to it adds to the document (see `_Frame`)."""

    value: Any
    size: int
    height: int
    text_bytes: int


class _Composer:
    """Builds dicts and lists with line numbers from the parser events of one YAML document."""

    def __init__(self, source: Source, characters: int) -> None:
        self.source = source
        self.max_repeated_values = MAX_REPEATED_VALUES + characters
        self.repeated_values = 0
        # The line and the path of the first alias that exceeds `max_repeated_values`.
        self.first_excess: tuple[int, Path] | None = None
        self.stack: list[_Frame] = []
        self.anchors: dict[str, _Anchored] = {}
        self.open_anchors: set[str] = set()
        # This is the number of open anchors. It can exceed the size of the set, because names can repeat.
        self.anchor_depth = 0
        self.value_count = 0
        # This running total grows with each anchored scalar and each alias. Its growth between the start and
        # the end of an anchored collection is the size of that collection's text.
        self.anchored_bytes = 0
        # This is the text that aliases have added, which is limited to `MAX_REPEATED_BYTES`.
        self.repeated_bytes = 0
        self.documents = 0
        self.place = source.place

    def feed(self, event: yaml.Event) -> None:
        line = event.start_mark.line + 1 if event.start_mark else 0
        if line != self.place.line:
            self.place = Place(self.source.place.file, line)
        compose = _EVENT_HANDLERS.get(type(event))
        if compose is not None:
            compose(self, event)

    def _stop(self, message: str, remedy: str) -> None:
        self.source.error(self.place.line, self._path(), message, remedy)
        raise Unreadable

    def _error(self, message: str, remedy: str) -> None:
        self.source.error(self.place.line, self._path(), message, remedy)

    def _document(self, _: yaml.Event) -> None:
        self.documents += 1
        if self.documents > 1:
            self._stop(
                "a second YAML document starts on this line, but a file can contain only one topology",
                "split the file at the '---' line",
            )

    def _check_repeated_values(self, _: yaml.Event) -> None:
        """Reject the YAML document if its aliases expand to too many values.

        This check runs last, so that a document above the overall size limit gets a size error instead.
        """
        if self.first_excess is not None:
            message = (
                f"the file's aliases expand to more than {self.max_repeated_values:,} values, which is the "
                "limit for a file of this size"
            )
            self.source.error(*self.first_excess, message, "use fewer YAML aliases ('*name')")
            raise Unreadable

    def _path(self) -> Path:
        if not self.stack:
            return ()
        frame = self.stack[-1]
        if isinstance(frame.container, MarkedList):
            return (*frame.path, len(frame.container))
        return (*frame.path, frame.key) if isinstance(frame.key, str) else frame.path

    def _count_values(self, size: int) -> None:
        self.value_count += size
        if self.value_count > MAX_NODES:
            message, remedy = describe_too_many_values()
            self._stop(message, f"use fewer YAML aliases ('*name'), or {remedy}" if self.anchors else remedy)

    def _start(self, event: yaml.MappingStartEvent | yaml.SequenceStartEvent) -> None:
        self._count_values(1)
        if len(self.stack) >= MAX_DEPTH:
            self._stop(
                f"the document is nested more than {MAX_DEPTH} levels deep",
                "reduce the nesting, because a topology needs at most 7 levels",
            )
        is_mapping = isinstance(event, yaml.MappingStartEvent)
        self._check_tag(event.tag, ("map",) if is_mapping else ("seq",))
        container = MarkedDict(self.place) if is_mapping else MarkedList(self.place)
        if event.anchor:
            self.open_anchors.add(event.anchor)
            self.anchor_depth += 1
        self.stack.append(
            _Frame(container, self._path(), event.anchor, self.anchored_bytes, bool(event.flow_style))
        )

    def _end(self, _: yaml.Event) -> None:
        frame = self.stack.pop()
        if isinstance(frame.container, MarkedDict):
            if frame.is_inline and None in frame.container.values():
                report_split_values(frame.container, frame.path, self.source)
            self._merge(frame.container, frame)
        if frame.anchor:
            self.open_anchors.discard(frame.anchor)
            self.anchor_depth -= 1
            size_in_bytes = self.anchored_bytes - frame.bytes_before
            self.anchors[frame.anchor] = _Anchored(frame.container, frame.size, frame.height, size_in_bytes)
        self._add_value(frame.container, frame.size, frame.height, frame.container.place)

    def _alias(self, event: yaml.AliasEvent) -> None:
        name = event.anchor or ""
        if name in self.open_anchors:
            self._stop(
                f"YAML alias '*{name}' is inside the value that it refers to",
                "move the alias below the YAML block that defines the anchor",
            )
        anchored = self.anchors.get(name)
        if anchored is None:
            self._stop(
                f"YAML alias '*{name}' refers to an anchor that is not defined",
                f"define the anchor '&{name}' before you use the alias",
            )
            return
        if len(self.stack) + anchored.height > MAX_DEPTH:
            self._stop(
                f"with its YAML aliases expanded, the document is nested more than {MAX_DEPTH} levels deep",
                "reduce the nesting, because a topology needs at most 7 levels",
            )
        self._count_repetition(anchored)
        self._add_value(anchored.value, anchored.size, anchored.height, self.place)

    def _count_repetition(self, anchored: _Anchored) -> None:
        """Count the values and the bytes that an alias repeats towards the limits of the document."""
        self._count_values(anchored.size)
        self.repeated_values += anchored.size
        if self.repeated_values > self.max_repeated_values and self.first_excess is None:
            self.first_excess = self.place.line, self._path()
        self.anchored_bytes += anchored.text_bytes
        self.repeated_bytes += anchored.text_bytes
        if self.repeated_bytes > MAX_REPEATED_BYTES:
            self._stop(
                (
                    f"the file's aliases expand to more than {MAX_REPEATED_BYTES // 2**20} MiB of text, "
                    "which is the limit"
                ),
                "use fewer YAML aliases ('*name'), or shorten the strings that the aliases refer to",
            )

    def _scalar(self, event: yaml.ScalarEvent) -> None:
        self._count_values(1)
        value: Any = event.value
        is_quoted = not event.implicit[0]
        is_word = value[:1].isalpha() and value.casefold() not in _RESERVED_WORDS
        if event.tag is not None or not (is_quoted or is_word):  # Anything else is a string.
            value = self._key_text(event) if self._expects_key() else self._resolve(event)
        if event.anchor or self.anchor_depth:
            size_in_bytes = text_bytes(event.value)
            self.anchored_bytes += size_in_bytes
            if event.anchor:
                self.anchors[event.anchor] = _Anchored(value, size=1, height=0, text_bytes=size_in_bytes)
        self._add_value(value, size=1, height=0, place=self.place)

    def _expects_key(self) -> bool:
        frame = self.stack[-1] if self.stack else None
        return frame is not None and frame.key is _NO_KEY and isinstance(frame.container, MarkedDict)

    def _key_text(self, event: yaml.ScalarEvent) -> Any:
        """Return the text of a key, or `_DROPPED` if it is empty. Report a boolean or a float as a key."""
        value = self._resolve(event)
        if value is None:
            self._error("a key is empty", "write a name before the colon")
            return _DROPPED
        ambiguity = describe_ambiguity(event.value) if isinstance(value, bool) else None
        if ambiguity:
            self._error(*ambiguity)
        if isinstance(value, float):
            self._error(
                f"YAML reads the key {event.value} as a number", f'put the key in quotes: "{event.value}"'
            )
        return value if isinstance(value, str) else event.value

    def _resolve(self, event: yaml.ScalarEvent) -> Any:
        """Convert a YAML scalar with a tag or without quotes to a string, a number, a boolean or None."""
        text: str = event.value
        if event.tag is not None:
            self._check_tag(event.tag, ("str", "int", "float", "null"))
            if event.tag in ("!", f"{_TAG}str"):
                return text
        ambiguity = None if text in _UNAMBIGUOUS_BOOLEANS else describe_ambiguity(text)
        if ambiguity:
            message, remedy = ambiguity
            self._error(message, self._suggest_replacement(text) or remedy)
            return text
        return plain_value(text)

    def _suggest_replacement(self, text: str) -> str:
        """Suggest an unambiguous spelling of a YAML value, such as 'true' for 'yes'.

        Return '' unless the setting expects a boolean, a datapath ID or a bit rate.
        """
        path = self._path()
        if _BOOLEAN.fullmatch(text) and path and path[-1] in BOOLEAN_KEYS:
            return f"write {'true' if text.lower() in ('yes', 'on') else 'false'}"
        if path[-1:] == ("dpid",) and PRINTED_DPID.fullmatch(text):
            return f'put the hexadecimal ID in quotes: "{text}"'
        number = "" if _RATE_KEYS.isdisjoint(path) else _to_plain_digits(text)
        return f"write {number}bit" if number else ""

    def _check_tag(self, tag: str | None, allowed: tuple[str, ...]) -> None:
        if tag is None or tag == "!" or tag.removeprefix(_TAG) in allowed:
            return
        shown_tag = tag.replace(_TAG, "!!")
        self._error(f"the YAML tag {shown(shown_tag)} is not supported", "write the value without a YAML tag")

    def _add_value(self, value: Any, size: int, height: int, place: Place) -> None:
        if not self.stack:
            self.source.data = value
            return
        frame = self.stack[-1]
        frame.size += size
        if frame.height <= height:
            frame.height = height + 1  # A collection is one level higher than its highest value.
        if isinstance(frame.container, MarkedList):
            frame.container.put(value, place)
        elif frame.key is _NO_KEY:
            self._set_key(frame, value, place)
        else:
            self._add_pair(frame, frame.container, value, place)

    def _set_key(self, frame: _Frame, value: Any, place: Place) -> None:
        frame.key_place = place
        if isinstance(value, MarkedDict | MarkedList):
            self._error(
                "a key must be a string, not a list or a mapping",
                "put the key in quotes if it contains braces or brackets",
            )
            value = _DROPPED
        frame.key = value if value is _DROPPED or isinstance(value, str) else str(value)

    def _add_pair(self, frame: _Frame, container: MarkedDict, value: Any, place: Place) -> None:
        key = frame.key
        key_place = frame.key_place or place
        if key is _DROPPED:
            pass
        elif key == "<<":
            frame.merges.append(value)
        elif key in container:
            places = container.places[key], key_place
            self.source.twice(f"key {shown(key)}", places, (*frame.path, key))
        else:
            # A collection may begin on a later line, so its errors point to the line of its key.
            is_collection = isinstance(value, MarkedDict | MarkedList)
            container.put(key, value, key_place if is_collection else place)
        frame.key = _NO_KEY

    def _merge(self, container: MarkedDict, frame: _Frame) -> None:
        """Apply the YAML merge key '<<', which copies entries into a mapping. Existing keys win."""
        for merged in frame.merges:
            for mapping in merged if isinstance(merged, MarkedList) else [merged]:
                if not isinstance(mapping, MarkedDict):
                    self.source.error(
                        container.place.line,
                        frame.path,
                        "the value of the YAML merge key '<<' is not a mapping",
                        (
                            "after the YAML merge key, write an alias that points to a mapping, for "
                            "example '<<: *anchor'"
                        ),
                    )
                    continue
                for key, value in mapping.items():
                    if key not in container:
                        container.put(key, value, mapping.places[key])


_EVENT_HANDLERS: dict[type[yaml.Event], Callable[[_Composer, Any], None]] = {
    yaml.ScalarEvent: _Composer._scalar, yaml.AliasEvent: _Composer._alias,
    yaml.MappingStartEvent: _Composer._start, yaml.SequenceStartEvent: _Composer._start,
    yaml.MappingEndEvent: _Composer._end, yaml.SequenceEndEvent: _Composer._end,
    yaml.DocumentStartEvent: _Composer._document, yaml.DocumentEndEvent: _Composer._check_repeated_values,
}  # fmt: skip
"""A composer must not hold its own bound methods, because that cycle would keep the whole file in memory."""


def plain_value(text: str) -> Any:
    """Convert an unquoted, unambiguous scalar to its value. An excessively long number stays a string."""
    if text in _UNAMBIGUOUS_BOOLEANS:
        return _UNAMBIGUOUS_BOOLEANS[text]
    if _NULL.fullmatch(text):
        return None
    if _INT.fullmatch(text):
        return int(text)
    if len(text) > 40:
        return text
    if _HEX.fullmatch(text):
        return int(text, 16)
    return _parse_float(text) if _FLOAT.fullmatch(text) else text


def _parse_float(text: str) -> float:
    """Convert a YAML float. Python spells '.inf' and '.nan' without the dot."""
    return float(text.lower().replace(".inf", "inf").replace(".nan", "nan"))


def read_yaml(text: str, file: str) -> Source:
    """Parse YAML text into data with line numbers.

    If parsing fails, the result contains the error and no data.
    """
    # `require_text` refuses a surrogate in the text itself, so only an escape can lead to one.
    source = Source(Place(file), may_have_surrogates="\\" in text)
    composer = _Composer(source, len(text))
    try:
        require_text(text, source)
        for event in parse_events(text):
            composer.feed(event)
    except Unreadable:
        source.data = None
    except yaml.MarkedYAMLError as error:
        source.data = None
        report_syntax_error(source, error, text)
    except (yaml.YAMLError, UnicodeDecodeError) as error:  # libyaml does not check the escapes of a tag.
        source.data = None
        message = f"the file is not valid YAML: {shown(str(error), quoted=False)}"
        source.error(0, (), message, "check the file in an editor that supports YAML")
    return source
