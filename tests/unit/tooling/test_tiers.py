"""The tiers and units of the test suite leave no test out."""

import json
import subprocess
import sys

import pytest

from scripts.runner.units import Unit
from tests.support.paths import ROOT

SUITE = {
    "unit/test_plain.py": "def test_unit(): pass\n@pytest.mark.ci\ndef test_browser(): pass\n",
    "system/test_unmarked.py": "def test_unmarked(): pass\n",
    "system/test_marked.py": "pytestmark = pytest.mark.ci\n"
    "def test_ping(): pass\n@pytest.mark.full\ndef test_rate(): pass\n",
}


def run_pytest(directory, files, *options):
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(f"import pytest\n{text}")
    command = [
        sys.executable,
        "-m",
        "pytest",
        "-ptests.support.tiers",
        "-ptests.support.units",
        "-ptests.support.machine",
        "-q",
    ]
    environment = {"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    return subprocess.run(
        [*command, *options], cwd=directory, env=environment, capture_output=True, text=True, check=False
    )


def collect(directory, files, *options):
    return run_pytest(directory, files, "--collect-only", *options)


def selected(directory, files, *options):
    lines = collect(directory, files, *options).stdout.splitlines()
    return sorted(line.partition("::test_")[2] for line in lines if "::test_" in line)


@pytest.mark.parametrize(
    ("tier", "names"),
    [
        ("quick", ["unit"]),
        ("ci", ["browser", "ping", "unit"]),
        ("full", ["browser", "ping", "rate", "unit", "unmarked"]),
    ],
)
def test_a_tier_includes_the_tiers_before_it(tmp_path, tier, names):
    assert selected(tmp_path, SUITE, "--tier", tier) == names


def test_plain_pytest_selects_the_quick_tier_and_a_path_selects_all_its_tests(tmp_path):
    files = {f"tests/{name}": text for name, text in SUITE.items()}
    (tmp_path / "pytest.ini").write_text("[pytest]\ntestpaths = tests\n")
    assert selected(tmp_path, files) == ["unit"]
    assert selected(tmp_path, files, "tests/unit") == ["browser", "unit"]


def test_tests_that_change_the_network_are_refused_outside_the_isolation(tmp_path):
    result = run_pytest(tmp_path, {"tests/system/test_a.py": "def test_it(): open('ran', 'w')\n"})
    assert result.returncode == pytest.ExitCode.USAGE_ERROR
    assert "sudo scripts/test tests/system/test_a.py" in result.stderr
    assert not (tmp_path / "ran").exists()


def test_the_database_server_is_found_without_the_path_of_root(tmp_path):
    text = "import shutil\ndef test_it(): assert shutil.which('ovsdb-server')\n"
    assert run_pytest(tmp_path, {"tests/unit/test_a.py": text}).returncode == 0


def test_each_test_runs_exactly_once_on_each_of_its_datapaths(tmp_path):
    files = {
        "tests/multihost/test_a.py": "def test_plain(): pass\n"
        "@pytest.mark.ci\n@pytest.mark.both_datapaths\ndef test_both(): pass\n"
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
        ("both", "userspace", "ci", False),
        ("kvm", "debian-kernel", "full", False),
        ("module", "kernel", "full", False),
        ("plain", "userspace", "full", False),
        ("rate", "kernel", "full", True),
        ("rate", "userspace", "full", True),
    ]


def test_a_unit_is_repeated_on_the_kernel_only_if_all_its_tests_expect_the_same_there(tmp_path):
    twin = "@pytest.mark.both_datapaths\ndef test_twin(): pass\n"
    files = {
        "tests/system/test_same.py": twin,
        "tests/system/test_mixed.py": f"def test_plain(): pass\n{twin}",
        "tests/system/test_differing.py": twin.replace("()", "(datapath)"),
    }
    collect(tmp_path, files, "--unit-list=units")
    units = [Unit(*fields) for fields in json.loads((tmp_path / "units").read_text())]
    repeated = [unit for unit in units if unit.is_repeated_on_kernel]
    assert repeated == [Unit("tests/system/test_same.py", "full")]


def test_a_measurement_in_the_ci_tier_is_refused(tmp_path):
    text = "@pytest.mark.ci\n@pytest.mark.alone\ndef test_rate(): pass\n"
    result = collect(tmp_path, {"system/test_rate.py": text})
    assert result.returncode == pytest.ExitCode.USAGE_ERROR
    assert "system/test_rate.py::test_rate is in the ci tier" in result.stderr
