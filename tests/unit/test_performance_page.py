"""The page with the benchmarks' figures has the rows that `scripts/bench/all` prints."""

from __future__ import annotations

import sys

import pytest

from tests.support.paths import ROOT

sys.path.append(str(ROOT / "scripts/bench"))

from all import END, HEAD, kept, line, written
from rows import ARGUMENTS, ROWS

PAGE = (ROOT / "docs/performance.md").read_text()


def test_the_page_has_each_row_with_its_aim() -> None:
    lines = kept(PAGE)
    assert HEAD in PAGE
    assert list(lines) == [row.work for row in ROWS]
    assert {row.work: lines[row.work].split(" | ")[-2] for row in ROWS} == {row.work: row.aim for row in ROWS}


def test_each_row_whose_aim_is_not_met_has_its_floor() -> None:
    rows = [text.strip("| ").split(" | ") for text in kept(PAGE).values()]
    assert {met for *_, met in rows} <= {"yes", "no"}
    assert [work for work, _, _, floor, _, met in rows if met == "no" and floor == "–"] == []


def test_an_aim_is_met_up_to_its_figure() -> None:
    (row,) = (one for one in ROWS if one.work.endswith("bridges: apply"))
    figures = {"topology.shell_apply_seconds": 1.0, "topology.apply_floor_seconds": 0.5}
    assert line(row, {**figures, "topology.apply_seconds": 0.7}).endswith(" | 0.7 × | yes |")
    assert line(row, {**figures, "topology.apply_seconds": 0.71}).endswith(" | 0.7 × | no |")


def test_every_row_has_a_benchmark_that_runs() -> None:
    assert {row.bench for row in ROWS} == ARGUMENTS.keys()
    assert all((ROOT / "scripts/bench" / name).exists() for name in ARGUMENTS)


def test_another_table_takes_the_place_of_the_last_one() -> None:
    text = "| one | two | three | four |"
    other = written(PAGE, f"{HEAD}{text}\n")
    assert kept(other) == {"one": text}
    assert other.partition(HEAD)[0] == PAGE.partition(HEAD)[0]
    assert other.endswith(PAGE.partition(END)[2])


def test_a_page_without_a_place_for_the_table_is_refused() -> None:
    with pytest.raises(SystemExit, match="no place for the table"):
        written("# Another page\n", HEAD)
