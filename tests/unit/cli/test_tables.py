"""A piped table skips the layout of Rich, but looks the same."""

from __future__ import annotations

import random

import pytest
from rich.console import RenderableType

from vswitchctl.cli.common import output

PIECES = ("", " ", "web1", "vm1:52:54:00:00:00:01", "日本", "e\u0301", "\n", "\t", "\x1b[2J", "[red]", ":x:")


def random_cell(chance: random.Random) -> RenderableType:
    text = "".join(chance.choices(PIECES, k=chance.randrange(4)))
    cells = (text, output.status_text(text), output.status_text("ok"), output.cell_of_lines([text, text]))
    return chance.choices(cells, weights=(20, 5, 5, 1))[0]


def test_any_table_looks_as_if_rich_had_rendered_it(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    chance = random.Random(1)
    for _ in range(300):
        monkeypatch.setenv("COLUMNS", str(chance.randrange(10, 120)))
        monkeypatch.setenv("TERM", "xterm")
        monkeypatch.setenv("TTY_COMPATIBLE", chance.choice("00001"))
        columns = chance.choices(("NAME", "LAST SEEN", ""), k=3)
        rows = []
        for _ in range(chance.randrange(4)):
            rows.append([random_cell(chance) for _ in range(chance.randint(2, 3))])
        output.print_table(columns, iter(rows))
        printed = capsys.readouterr().out.splitlines()
        assert printed == [line.rstrip() for line in output._rendered_lines(output.console(), columns, rows)]


def test_a_piped_table_needs_no_layout(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.delattr("rich.table.Table.add_row")
    output.print_table(("NAME", "STATUS"), [("web10", output.status_text("ok"))])
    assert capsys.readouterr().out == "NAME   STATUS\nweb10  ok\n"
