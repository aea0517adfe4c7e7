"""A pytest plugin through which `scripts/runner` lists the units, selects some, and learns their results."""

import json
import math
from collections import Counter
from dataclasses import astuple, replace
from pathlib import Path

from scripts.runner.units import DEBIAN_KERNEL, KERNEL, USERSPACE, Unit
from tests.support.soak.markers import is_left_out
from tests.support.tiers import declared_tier


def pytest_addoption(parser):
    group = parser.getgroup("scripts/runner")
    group.addoption("--unit-list", type=Path, metavar="FILE", help="Write the collected units to this file.")
    group.addoption("--unit", action="append", metavar="NAME", help="Run only the tests of these units.")
    group.addoption(
        "--halved-unit", action="append", default=[], metavar="NAME", help="Halve the examples of this unit."
    )
    group.addoption("--unit-report", type=Path, metavar="FILE", help="Add a line when a unit has ended.")


def units_of(item):
    """Return the unit of a test for each datapath on which it runs."""
    return [unit for unit in _possible_units(item) if not is_left_out(item, unit.datapath)]


def _possible_units(item):
    path = item.nodeid.partition("::")[0]
    markers = {marker.name for marker in item.iter_markers()}
    alone = "alone" in markers
    if "debian_kernel" in markers:
        return [Unit(path, "full", DEBIAN_KERNEL, alone)]
    if path.startswith("tests/kernel/"):
        return [Unit(path, declared_tier(item), KERNEL, alone)]
    units = [Unit(path, declared_tier(item), USERSPACE, alone)]
    if "both_datapaths" in markers and "userspace_only" not in markers:
        alone_on_kernel = alone and item.get_closest_marker("alone").kwargs.get("on_kernel", True)
        units.append(Unit(path, "full", KERNEL, alone_on_kernel))
    return units


def _list_units(items):
    is_repeated = {}
    for item in items:
        units = units_of(item)
        has_twin = len(units) == 2 and "datapath" not in item.fixturenames
        for unit in units:
            is_repeated[unit] = is_repeated.get(unit, unit.datapath == USERSPACE) and has_twin
    return [replace(unit, is_repeated_on_kernel=is_repeated[unit]) for unit in sorted(is_repeated)]


def _halve_examples(functions):
    """Hypothesis has no public way to change a test's settings, and its own plugin does it like this."""
    for function in functions:
        if own := getattr(function, "_hypothesis_internal_use_settings", None):
            half = math.ceil(own.max_examples / 2)
            function._hypothesis_internal_use_settings = type(own)(own, max_examples=half)


def pytest_collection_modifyitems(config, items):
    if config.option.unit_list:
        config.option.unit_list.write_text(json.dumps([astuple(unit) for unit in _list_units(items)]))
    if config.option.unit:
        wanted = set(config.option.unit)
        names = {}
        for item in items:
            for name in wanted.intersection(unit.name for unit in units_of(item)):
                names[item.nodeid] = name
        config.hook.pytest_deselected(items=[item for item in items if item.nodeid not in names])
        items[:] = [item for item in items if item.nodeid in names]
        _halve_examples({item.function for item in items if names[item.nodeid] in config.option.halved_unit})
        config.pluginmanager.register(UnitReport(config.option.unit_report, names))


class UnitReport:
    """Writes a line as soon as a test of a unit fails, and another when the unit has ended."""

    def __init__(self, file, names):
        self._file = file
        self._names = names
        self._tests_left = Counter(names.values())
        self._seconds = Counter()

    def pytest_runtest_logreport(self, report):
        name = self._names[report.nodeid]
        self._seconds[name] += report.duration
        if not report.passed:  # A skipped test has checked nothing, so it counts as failed.
            self._write(name, passed=False)
        if report.when == "teardown":
            self._tests_left[name] -= 1
            if not self._tests_left[name]:
                self._write(name, passed=True)

    def _write(self, name, passed):
        with self._file.open("a") as file:
            file.write(f"{json.dumps([name, passed, self._seconds[name]])}\n")
