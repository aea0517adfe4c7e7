"""The page with the benchmarks' figures has the rows that `scripts/bench/run all` prints."""

import re

import pytest

from scripts.bench.all import END, HEAD, kept, line, written
from scripts.bench.results.rows import ARGUMENTS, ROWS
from tests.support.paths import ROOT

PAGE = (ROOT / "docs/reference/performance.md").read_text()


def test_the_page_has_each_row_with_its_benchmark() -> None:
    assert HEAD in PAGE
    rows = [text.strip("| ").split(" | ") for text in kept(PAGE).values()]
    assert [cells[:2] for cells in rows] == [[row.work, f"`{row.bench}`"] for row in ROWS]
    assert {len(cells) for cells in rows} == {HEAD.count("---")}


def test_a_row_shows_the_result_the_peer_and_the_floor() -> None:
    (row,) = (row for row in ROWS if row.work.startswith("Create 100 namespaces"))
    figures = {
        "topology.apply_seconds": 0.7,
        "topology.shell_apply_seconds": 1.0,
        "topology.apply_floor_seconds": 0.5,
    }
    assert line(row, figures).endswith(
        " | 700 ms (0.70 ×) | `ip -batch` and `ovs-vsctl`: 1.0 s | Kernel and servers: 500 ms |"
    )


def test_a_figure_that_was_not_measured_is_shown_as_a_dash() -> None:
    (row,) = (row for row in ROWS if row.work.startswith("Install 100,000 flows"))
    assert " | 138 ms | – | " in line(row, {"flows.program_s": 0.138, "flows.program_switch_s": 0.077})


def test_every_row_has_a_benchmark_that_runs() -> None:
    assert {row.bench for row in ROWS} == ARGUMENTS.keys()
    assert all((ROOT / f"scripts/bench/{name}.py").exists() for name in ARGUMENTS)


def test_another_table_takes_the_place_of_the_last_one() -> None:
    text = "| one | two | three | four |"
    other = written(PAGE, f"{HEAD}{text}\n")
    assert kept(other) == {"one": text}
    assert other.partition(HEAD)[0] == PAGE.partition(HEAD)[0]
    assert other.endswith(PAGE.partition(END)[2])


def test_a_page_without_a_place_for_the_table_is_refused() -> None:
    with pytest.raises(SystemExit, match="no place for the table"):
        written("# Another page\n", HEAD)


@pytest.mark.parametrize("page", ["README.md", "docs/reference/performance.md"])
def test_each_table_that_compares_with_ovn_names_the_same_version(page: str) -> None:
    (version,) = set(re.findall(r"OVN \d+\.\d+", PAGE))
    tables = re.findall(r"(?:^\|.*\n)+", (ROOT / page).read_text(), re.MULTILINE)
    comparisons = [table for table in tables if "OVN" in table]
    assert comparisons
    for table in comparisons:
        assert set(re.findall(r"OVN \d+\.\d+", table)) == {version}, table
