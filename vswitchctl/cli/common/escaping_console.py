"""A Rich console that escapes control characters in all text. Use `output.console` to get this console."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from rich.console import Console, ConsoleOptions, RenderableType
from rich.segment import Segment
from rich.table import Table
from rich.text import Span, Text

from vswitchctl.control_characters import escape_line


class EscapingConsole(Console):
    """A console that escapes control characters before the layout, so that columns stay aligned.

    Rich adds its own colours and cursor movements after the layout, so they are not escaped. Newlines in a
    text are escaped. To print several lines, use `rich.console.Group`.
    """

    def render_str(self, text: str, **options: Any) -> Text:
        return super().render_str(escape_line(text), **options)

    def render(self, renderable: RenderableType, options: ConsoleOptions | None = None) -> Iterable[Segment]:
        if isinstance(renderable, Text):
            _escape_in_place(renderable)
        elif isinstance(renderable, Table):
            # Escape the cells now, because a table measures its cells before it renders them.
            for column in renderable.columns:
                for cell in column.cells:
                    if isinstance(cell, Text):
                        _escape_in_place(cell)
        return super().render(renderable, options)


def _escape_in_place(text: Text) -> None:
    """Escape a text, and move its styles along with the characters that they belong to."""
    original = text.plain
    escaped = escape_line(original)
    if escaped != original:
        spans = [
            Span(len(escape_line(original[:start])), len(escape_line(original[:end])), style)
            for start, end, style in text.spans
        ]
        text.plain, text.spans = escaped, spans
