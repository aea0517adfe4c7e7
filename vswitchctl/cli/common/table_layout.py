"""Arrange cells in columns. The tables of Rich take 0.2 ms for each cell, which is too slow for a site."""

from collections.abc import Iterator, Sequence
from itertools import zip_longest
from typing import Final

from rich.console import Console
from rich.segment import Segment
from rich.text import Text

from vswitchctl.cli.common.escaping_console import escape_in_place
from vswitchctl.cli.common.short_names import display_line

type Cell = str | Text | list[str]
"""A list is a cell with several lines."""

GAP: Final = 2


def lay_out(console: Console, rows: Sequence[Sequence[Cell]]) -> Iterator[Segment]:
    """Yield the lines of a table. The widest columns shrink until it fits the console."""
    table = [list(map(_escaped_lines, row)) for row in rows]
    widths = [0] * max(map(len, table), default=0)
    for row in table:
        for column, lines in enumerate(row):
            for line in lines:
                widths[column] = max(widths[column], line.cell_len)
    # A character can be two columns wide.
    while sum(widths) + GAP * (len(widths) - 1) > console.width and max(widths) > 2:
        widths[widths.index(max(widths))] -= 1
    for row in table:
        cells = [_wrap(console, lines, width) for lines, width in zip(row, widths, strict=False)]
        for parts in zip_longest(*cells, fillvalue=Text()):
            line = Text()
            for part, width in zip(parts, widths, strict=False):
                line.append_text(part)
                line.append(" " * (width + GAP - part.cell_len))
            yield from line.render(console, end="\n")


def _escaped_lines(cell: Cell) -> list[Text]:
    if isinstance(cell, Text):
        escape_in_place(cell)
        return [cell]
    lines = [cell] if isinstance(cell, str) else cell
    return [Text(display_line(line)) for line in lines]


def _wrap(console: Console, lines: list[Text], width: int) -> Iterator[Text]:
    for line in lines:
        yield from line.wrap(console, width, overflow="fold") if line.cell_len > width else [line]
