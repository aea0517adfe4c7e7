"""The tiers and units of the test suite leave no test out."""

import json
import subprocess
import sys

import pytest

from scripts.runner.units import Unit
from tests.support.paths import ROOT

SUITE = {
    "unit/test_plain.py": "def test_unit(): pass\n@pytest.mark.default\ndef test_browser(): pass\n",
    "system/test_unmarked.py": "def test_unmarked(): pass\n",
    "system/test_marked.py": "pytestmark = pytest.mark.default\n"
    "def test_ping(): pass\n@pytest.mark.full\ndef test_rate(): pass\n",
}


def collect(directory, files, *options):
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(f"import pytest\n{text}")
    command = [
        sys.executable,
        "-m",
        "pytest",
        "-ptests.support.tiers",
        "-ptests.support.units",
        "--collect-only",
        "-q",
    ]
    environment = {"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    return subprocess.run(
        [*command, *options], cwd=directory, env=environment, capture_output=True, text=True, check=False
    )


def selected(directory, files, *options):
    lines = collect(directory, files, *options).stdout.splitlines()
    return sorted(line.partition("::test_")[2] for line in lines if "::test_" in line)


@pytest.mark.parametrize(
    ("tier", "names"),
    [
        ("quick", ["unit"]),
        ("default", ["browser", "ping", "unit"]),
        ("full", ["browser", "ping", "rate", "unit", "unmarked"]),
    ],
)
def test_a_tier_includes_the_tiers_before_it(tmp_path, tier, names):
    assert selected(tmp_path, SUITE, "--tier", tier) == names


def test_each_test_runs_exactly_once_on_each_of_its_datapaths(tmp_path):
    files = {
        "tests/multihost/test_a.py": "def test_plain(): pass\n"
        "@pytest.mark.default\n@pytest.mark.both_datapaths\ndef test_both(): pass\n"
        "@pytest.mark.alone\n@pytest.mark.both_datapaths\ndef test_rate(): pass\n",
        "tests/kernel/test_b.py": "@pytest.mark.both_datapaths\ndef test_module(): pass\n"
        "@pytest.mark.debian_kernel\ndef test_kvm(): pass\n",
    }
    collect(tmp_path, files, "--unit-list=units")
    runs = []
    for fields in json.loads((tmp_path / "units").read_text()):
        unit = Unit(*fields)
        names = selected(tmp_path, files, f"--unit={unit.name}")
        runs += [(name, unit.datapath, unit.tier, unit.alone) for name in names]
    assert sorted(runs) == [
        ("both", "kernel", "full", False),
        ("both", "userspace", "default", False),
        ("kvm", "debian-kernel", "full", False),
        ("module", "kernel", "full", False),
        ("plain", "userspace", "full", False),
        ("rate", "kernel", "full", True),
        ("rate", "userspace", "full", True),
    ]


def test_a_measurement_in_the_default_tier_is_refused(tmp_path):
    text = "@pytest.mark.default\n@pytest.mark.alone\ndef test_rate(): pass\n"
    result = collect(tmp_path, {"system/test_rate.py": text})
    assert result.returncode == pytest.ExitCode.USAGE_ERROR
    assert "system/test_rate.py::test_rate is in the default tier" in result.stderr
