"""The reference of the file format: its examples load, and its statements match the code."""

import re
from pathlib import Path

import pytest

from tests.support.paths import ROOT
from vswitchctl.topology import load, load_text
from vswitchctl.topology.formats.graph_source import DRAWING, ORDER
from vswitchctl.topology.formats.yaml_source import describe_ambiguity
from vswitchctl.topology.loading.marked_data import MAX_BYTES, MAX_DEPTH, MAX_NODES

REFERENCE = (ROOT / "docs/reference/topology.md").read_text()
LIMITS = (ROOT / "docs/reference/limits.md").read_text()


def blocks(language: str) -> list[str]:
    return re.findall(rf"^```{language}\n(.*?)^```$", REFERENCE, re.MULTILINE | re.DOTALL)


@pytest.mark.parametrize("example", blocks("yaml"), ids=lambda example: example.split()[1])
def test_its_yaml_is_a_topology(example: str) -> None:
    assert load_text(example).findings == ()


def test_its_python_is_a_topology(tmp_path: Path) -> None:
    (program,) = blocks("python")
    path = tmp_path / "pair.py"
    path.write_text(program)
    document = load(path, run_python=True)
    assert document.findings == ()
    assert len(document.require().links) == 3


def test_traps_it_names_are_traps() -> None:
    (table,) = re.findall(r"^\| unquoted value .*?^$", REFERENCE, re.MULTILINE | re.DOTALL)
    named = re.findall(r"`([^`]+)`", table)
    assert len(named) == 9
    assert [text for text in named if describe_ambiguity(text) is None] == []


def test_its_limits_are_the_code_s() -> None:
    assert (MAX_BYTES, MAX_DEPTH, MAX_NODES) == (16 * 2**20, 32, 10**6)
    assert "at most 16 MiB, 32 levels of nesting and 1,000,000 values" in LIMITS
    assert f"`{ORDER}`" in REFERENCE
    assert {"label", "x", "y", "color", "weight"} <= DRAWING
