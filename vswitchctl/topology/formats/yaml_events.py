"""Parses YAML text into PyYAML's events, and reports syntax errors in plain words."""

import re
from collections.abc import Iterator
from typing import Final

import yaml

from vswitchctl.topology.loading.marked_data import MAX_DEPTH, UNICODE_SPACES, Source

_LOADER: Final = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
"""The PyYAML loader class. It is used only for parsing, and never constructs Python objects."""

_ODD_SPACE = re.compile(f"[{UNICODE_SPACES}]")


def parse_events(text: str) -> Iterator[yaml.Event]:
    """Yield the YAML parser events of a text, accepting no-break spaces as ordinary whitespace."""
    if not _ODD_SPACE.search(text):
        yield from yaml.parse(text, Loader=_LOADER)
        return
    for event in yaml.parse(_ODD_SPACE.sub(" ", text), Loader=_LOADER):
        if isinstance(event, yaml.ScalarEvent) and event.start_mark and event.end_mark:
            event.value = _restore_spaces(event.value, text[event.start_mark.index : event.end_mark.index])
        yield event


def _restore_spaces(value: str, typed: str) -> str:
    """Restore the Unicode spaces in a YAML value, which were replaced with ASCII spaces for parsing."""
    if not _ODD_SPACE.search(typed):
        return value
    # Find each character of the value in the typed text, which also has quotes and indentation.
    characters = []
    search_start = 0
    for character in value:
        position = search_start
        while position < len(typed) and typed[position] != character:
            if character == " " and _ODD_SPACE.match(typed, position):
                break
            position += 1
        if position < len(typed):
            search_start = position + 1
            character = typed[position]  # noqa: PLW2901
        characters.append(character)
    return "".join(characters)


def report_syntax_error(source: Source, error: yaml.MarkedYAMLError, text: str) -> None:
    mark = error.problem_mark or error.context_mark
    line = mark.line + 1 if mark else 0
    lines = text.splitlines()
    line_text = lines[line - 1] if 0 < line <= len(lines) else ""
    if line_text.lstrip().startswith("```"):
        source.error(line, (), "this line marks a code block in Markdown", "remove the lines with ```")
        return
    if "\t" in line_text[: len(line_text) - len(line_text.lstrip())]:
        source.error(
            line,
            (),
            "this line is indented with a tab, which YAML does not allow",
            "indent the line with spaces",
        )
        return
    if "alias" in (error.context or "") and "*." in line_text:
        source.error(
            line,
            (),
            "YAML reads a text that starts with '*' as an alias",
            'put the name in quotation marks, as in "*.example.net"',
        )
        return
    if "nesting depth" in (error.problem or ""):
        source.error(
            line,
            (),
            f"the document is nested more than {MAX_DEPTH} levels deep",
            "reduce the nesting, because a topology needs at most 7 levels",
        )
        return
    detail = f"{error.context}, {error.problem}" if error.context else error.problem
    source.error(
        line,
        (),
        f"the file is not valid YAML: {detail}",
        "check the indentation, quotes and brackets on this line and the previous line",
    )
