"""`scripts/quickstart --migration` as a person runs it, with one round."""

import json
import re
import subprocess
from collections import Counter

import pytest

from tests.support.daemon.stack import machine
from tests.support.paths import ROOT
from tests.support.waiting import until

SECONDS = 600
FAR = 2
"""Times the recorded ratio."""


def added(before: dict[str, list[str]]) -> dict[str, Counter[str]]:
    """What the machine has more than before. Other tests' lab beside it ends services by itself."""
    came = {kind: Counter(found) - Counter(before[kind]) for kind, found in machine().items()}
    return {kind: found for kind, found in came.items() if found}


def moved() -> dict[str, list[str]]:
    """The rows of the table that it prints: plain Open vSwitch, vswitchctl, without transfer."""
    argv = [str(ROOT / "scripts/quickstart"), "--migration", "--rounds", "1"]
    done = subprocess.run(argv, capture_output=True, text=True, timeout=SECONDS, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    cells = [re.split(r"\s{2,}", line.strip()) for line in done.stdout.splitlines()]
    return {row[0]: row[1:] for row in cells}


def pause_vs_plain(rows: dict[str, list[str]]) -> float:
    plain, ours, _ = (float(text.removesuffix(" ms")) for text in rows["pause (downtime)"])
    return ours / plain


@pytest.mark.alone
@pytest.mark.timeout(2 * SECONDS)
def test_quickstart_shows_what_a_migration_costs_and_leaves_nothing() -> None:
    before = machine()
    rows = moved()
    plain, ours, _ = rows["connections that survive"]
    assert ours == "4 of 4"
    assert plain != "4 of 4"
    for way in ("a floating IP", "source NAT", "a port forward"):
        assert rows[f"through {way}"][:2] == ["–", "1 of 1"]
    assert rows["duplicate packets"][1] == "0"
    recorded = json.loads((ROOT / "scripts/bench/results/small.json").read_text())["migration"]["ratios"]
    far = FAR * recorded["pause_vs_plain"]
    assert pause_vs_plain(rows) <= far or pause_vs_plain(moved()) <= far
    until(lambda: not added(before), f"nothing of it is left: {added(before)}")
