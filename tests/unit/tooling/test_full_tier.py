"""The full tier keeps within its budget, and what it leaves out still runs at another time."""

from dataclasses import replace

import pytest

from scripts.runner.changes import matches, read_areas
from scripts.runner.full_tier import FullTier
from scripts.runner.record import read_durations
from scripts.runner.schedule import scheduled_seconds
from scripts.runner.units import KERNEL, USERSPACE, Unit
from tests.support.paths import ROOT

TIER = FullTier.read(ROOT)
SECONDS = {Unit.named(name): value for name, value in read_durations(ROOT / "tests/durations.txt").items()}
WEEKS = (0, 1)


@pytest.mark.parametrize("week", WEEKS)
def test_the_recorded_tier_fits_its_budget_on_two_cores(week):
    units = TIER.select(SECONDS, affected=(), week=week)
    minutes = scheduled_seconds(units, SECONDS.__getitem__, cores=2) / 60
    assert minutes <= TIER.budget_minutes, "make tests faster, or move repetitions to --soak"


@pytest.mark.parametrize(
    ("folder", "name", "tier", "alone", "at_once"),
    [
        ("system", "any", "ci", False, 3),
        ("system", "any", "full", False, 4),
        ("property", "any", "full", False, 3),
        ("system", "any", "full", True, 2),
        ("bench", "small", "full", True, 1),
    ],
)
def test_only_waiting_tests_of_the_full_tier_get_a_fourth_batch(folder, name, tier, alone, at_once):
    unit = Unit(f"tests/{folder}/test_{name}.py", tier, alone=alone)
    seconds = scheduled_seconds([unit] * 12, lambda _: 1000, cores=2)
    assert seconds == 12 / at_once * (1000 + unit.start_seconds)


def test_a_measurement_never_runs_beside_an_ordinary_test():
    units = [Unit("tests/system/test_a.py", "full", alone=alone) for alone in (False, True)]
    assert scheduled_seconds(units, lambda _: 1000, cores=8) > 2000


def test_a_file_that_alternates_runs_on_one_datapath_each_week_and_on_both_after_a_change():
    kernel = Unit("tests/system/test_bgp.py", "full", KERNEL)
    userspace = replace(kernel, datapath=USERSPACE, is_repeated_on_kernel=True)
    twins = [kernel, userspace]
    assert sorted(TIER.select(twins, (), week) for week in WEEKS) == [[kernel], [userspace]]
    for week in WEEKS:
        assert TIER.select(twins, twins, week) == twins
        assert TIER.select([replace(userspace, is_repeated_on_kernel=False)], (), week) == [userspace]


def test_isolation_acls_nat_and_connection_tracking_never_alternate():
    patterns = ["*/*isolation*"]
    for area in read_areas(ROOT):
        if area.name in ("acl", "nat", "conntrack"):
            patterns += area.tests
    units = [unit for unit in SECONDS if any(matches(unit, pattern) for pattern in patterns)]
    twins = [replace(unit, is_repeated_on_kernel=unit.datapath == USERSPACE) for unit in units]
    assert any(unit.datapath == KERNEL for unit in twins)
    for week in WEEKS:
        assert TIER.select(twins, (), week) == twins


def test_every_pattern_matches_units_that_an_area_brings_back():
    areas = read_areas(ROOT)
    even, odd = TIER.on_kernel_by_week
    assert not set(even) & set(odd)
    for pattern in (*TIER.after_changes, *TIER.halved, *even, *odd):
        units = [unit for unit in SECONDS if matches(unit, pattern)]
        assert units, pattern
        for unit in units:
            assert any(area.rank(unit) is not None for area in areas), f"add {unit.path} to tests/areas.toml"
