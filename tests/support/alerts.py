"""Evaluate the alert rules of the package with promtool, on metrics that a daemon has served."""

import json
import sys
import tempfile
from collections import defaultdict
from pathlib import Path

from prometheus_client.parser import text_string_to_metric_families

from tests.support.commands import run
from tests.support.paths import ROOT

CONFIGURATION = ROOT / "docs/prometheus"
RULES = CONFIGURATION / "vswitchctl.rules.yml"

CHECKS = "vswitchctl_status_checks_total"

LONG_ENOUGH = 12
"""Every rule fires after this many minutes."""


def tool(name):
    """Return the path of prometheus or promtool."""
    path = Path(sys.executable).with_name(name)
    assert path.exists(), f"{path} is missing; run: scripts/setup --test"
    return str(path)


def samples(scrape, name=None):
    return [
        sample
        for family in text_string_to_metric_families(scrape)
        for sample in family.samples
        if name in (None, sample.name)
    ]


def assert_alert(minutes, *, is_checking=True, neighbour="", **labels):
    """Assert that an alert with these labels is firing at the end of `minutes`.

    `minutes` has one scrape for each minute, or None if the scrape failed. Repeating a scrape simulates the
    time that passes, so the counter of checks is made to grow unless `is_checking` is false. `neighbour` is a
    scrape of a second host, which stays the same all the time.
    """
    matchers = "".join(f",{name}={json.dumps(value)}" for name, value in labels.items())
    _assert_query(
        minutes, neighbour, is_checking, f'group(ALERTS{{alertstate="firing"{matchers}}})', is_empty=False
    )


def assert_no_alert(minutes, *, neighbour=""):
    """Assert that no alert fires at any time. The arguments are as for `assert_alert`."""
    _assert_query(minutes, neighbour, True, 'max_over_time(ALERTS{alertstate="firing"}[1d])', is_empty=True)


def _assert_query(minutes, neighbour, is_checking, query, is_empty):
    """Run a query in a unit test of the rules (docs/configuration/unit_testing_rules.md in Prometheus)."""
    expected = [] if is_empty else [{"labels": "{}", "value": 1}]
    all_series = _series(minutes, is_checking, "host")
    if neighbour:
        all_series |= _series([neighbour] * len(minutes), True, "neighbour")
    test = {
        "interval": "1m",
        "input_series": [
            {"series": series, "values": " ".join(values)} for series, values in all_series.items()
        ],
        "promql_expr_test": [{"expr": query, "eval_time": f"{len(minutes) - 1}m", "exp_samples": expected}],
    }
    with tempfile.NamedTemporaryFile("w", suffix=".yml") as file:
        json.dump({"rule_files": [str(RULES)], "evaluation_interval": "1m", "tests": [test]}, file)
        file.flush()
        run(tool("promtool"), "test", "rules", file.name)


def _series(minutes, is_checking, instance):
    """Return the values of each time series. Prometheus marks a series that a scrape lacks as stale."""
    series = defaultdict(lambda: ["stale"] * len(minutes))
    for minute, scrape in enumerate(minutes):
        series[_selector("up", instance, {})][minute] = "0" if scrape is None else "1"
        for sample in samples(scrape or ""):
            value = minute if sample.name == CHECKS and is_checking else sample.value
            series[_selector(sample.name, instance, sample.labels)][minute] = f"{value:f}"
    return series


def _selector(name, instance, labels):
    labels = {"job": "vswitchctl", "instance": instance, **labels}
    return name + "{" + ",".join(f"{label}={json.dumps(value)}" for label, value in labels.items()) + "}"
