"""A console for the Rich library that escapes control characters. `output.console()` returns it."""

from collections.abc import Iterable
from typing import Any

from rich.console import Console, ConsoleOptions, RenderableType
from rich.segment import Segment
from rich.table import Table
from rich.text import Span, Text

from vswitchctl.cli.common.short_names import display_line


class EscapingConsole(Console):
    """A Rich console that escapes control characters while keeping table columns aligned.

    Newlines are escaped too, so use `rich.console.Group` to print several lines.
    """

    def render_str(self, text: str, **options: Any) -> Text:
        return super().render_str(display_line(text), **options)

    def render(self, renderable: RenderableType, options: ConsoleOptions | None = None) -> Iterable[Segment]:
        if isinstance(renderable, Text):
            escape_in_place(renderable)
        elif isinstance(renderable, Table):
            # Escape control characters in the cells now, before Rich computes the column widths.
            for column in renderable.columns:
                for cell in column.cells:
                    if isinstance(cell, Text):
                        escape_in_place(cell)
        return super().render(renderable, options)


def escape_in_place(text: Text) -> None:
    """Escape the control characters in a `rich.text.Text` object, and preserve its colouring."""
    original = text.plain
    escaped = display_line(original)
    if escaped != original:
        spans = [
            Span(len(display_line(original[:start])), len(display_line(original[:end])), style)
            for start, end, style in text.spans
        ]
        text.plain = escaped
        text.spans = spans
