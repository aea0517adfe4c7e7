"""A table keeps its columns aligned, fits the terminal and loses no text."""

import random

import pytest
from rich.cells import cell_len

from vswitchctl.cli.common.output import print_table, status_text

Capture = pytest.CaptureFixture[str]


def test_the_widest_column_wraps(monkeypatch: pytest.MonkeyPatch, capsys: Capture) -> None:
    monkeypatch.setenv("COLUMNS", "30")
    rows = [("日本", "the link is down again", status_text("ok")), ("a\n", ["one", "[red]"])]
    print_table(("NAME", "REASON", "STATUS"), rows)
    assert capsys.readouterr().out.splitlines() == [
        "NAME     REASON         STATUS",
        "日本     the link is    ok",
        "         down again",
        "a\\u000a  one",
        "         [red]",
    ]


def test_a_terminal_gets_only_our_own_colours(monkeypatch: pytest.MonkeyPatch, capsys: Capture) -> None:
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setenv("TTY_COMPATIBLE", "1")
    monkeypatch.delenv("NO_COLOR", raising=False)
    print_table(("A",), [(status_text("ok"),), (status_text("\x1b[2J"),)])
    assert capsys.readouterr().out == "\x1b[1mA\x1b[0m\n\x1b[32mok\x1b[0m\n\\u001b[2J\n"


def test_any_table_fits_and_keeps_its_text(monkeypatch: pytest.MonkeyPatch, capsys: Capture) -> None:
    chance = random.Random(1)
    for _ in range(200):
        width = chance.randrange(10, 80)
        monkeypatch.setenv("COLUMNS", str(width))
        cells = ["".join(chance.choices(("", " ", "web1", "日本", ":x:"), k=8)) for _ in range(6)]
        print_table(cells[:3], [cells[3:]])
        lines = capsys.readouterr().out.splitlines()
        assert max(map(cell_len, lines)) <= width
        assert sorted("".join(lines).replace(" ", "")) == sorted("".join(cells).replace(" ", ""))
