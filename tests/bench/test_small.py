"""Each benchmark runs, and its ratios to the peers of the same run are at most twice the recorded ones."""

import pytest

from scripts.bench.results.small import BOUNDS, off
from tests.support.commands import run
from tests.support.paths import ROOT

ELSEWHERE = {"migration"}
"""tests/migration/test_quickstart.py checks this ratio, because it runs the benchmark anyway."""


def test_every_benchmark_has_a_small_size_and_ratios() -> None:
    commands = set(run(str(ROOT / "scripts/bench/run"), "--list").split())
    assert BOUNDS.keys() == commands - {"all"}
    assert all(bound["ratios"] for bound in BOUNDS.values())


@pytest.mark.alone
@pytest.mark.parametrize("name", sorted(BOUNDS.keys() - ELSEWHERE))
def test_the_ratios_to_the_peers_are_near_the_recorded_ones(name: str) -> None:
    assert off(name) == {}, "ratio: (found, recorded)"
