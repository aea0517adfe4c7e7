"""The tiers and shards of the test suite leave no test out, and the runner reports every failure."""

import subprocess
import sys

import pytest

from tests.support.paths import ROOT

SUITE = {
    "unit/test_plain.py": "def test_unit(): pass\n@pytest.mark.default\ndef test_browser(): pass\n",
    "system/test_unmarked.py": "def test_unmarked(): pass\n",
    "system/test_marked.py": "pytestmark = pytest.mark.default\n"
    "def test_ping(): pass\n@pytest.mark.full\ndef test_rate(): pass\n",
}


def collect(directory, files, *options):
    for name, text in files.items():
        (directory / name).parent.mkdir(exist_ok=True)
        (directory / name).write_text(f"import pytest\n{text}")
    command = [sys.executable, "-m", "pytest", "-p", "tests.support.tiers", "--collect-only", "-q"]
    environment = {"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    return subprocess.run(
        [*command, *options], cwd=directory, env=environment, capture_output=True, text=True, check=False
    )


def selected(directory, *options):
    lines = collect(directory, SUITE, *options).stdout.splitlines()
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
    assert selected(tmp_path, "--tier", tier) == names


def test_each_test_is_in_exactly_one_shard(tmp_path):
    shards = [selected(tmp_path, "--shard", f"{number}/2") for number in (1, 2)]
    assert all(shards)
    assert sorted(shards[0] + shards[1]) == ["browser", "ping", "rate", "unit", "unmarked"]


def test_a_measurement_in_the_default_tier_is_refused(tmp_path):
    text = "@pytest.mark.default\n@pytest.mark.alone\ndef test_rate(): pass\n"
    result = collect(tmp_path, {"system/test_rate.py": text})
    assert result.returncode == pytest.ExitCode.USAGE_ERROR
    assert "system/test_rate.py::test_rate is in the default tier" in result.stderr


def test_the_runner_reports_a_section_when_it_ends_and_does_not_repeat_a_failure(tmp_path):
    script = f"""
        set -euo pipefail
        log_directory=.
        . {ROOT}/scripts/sections
        section slow timeout 60 sh -c 'until grep -q "FAILED  broken" output; do sleep 0.1; done'
        section broken sh -c 'echo run >>runs; echo the reason; exit 3'
        finish_sections
    """
    with (tmp_path / "output").open("w") as output:
        result = subprocess.run(["bash", "-c", script], cwd=tmp_path, stdout=output, check=False)
    text = (tmp_path / "output").read_text()
    assert result.returncode == 1
    assert text.index("the reason") < text.index("FAILED  broken") < text.index("passed  slow")
    assert text.endswith("sections: 1 passed, 1 failed\n")
    assert (tmp_path / "runs").read_text() == "run\n"


@pytest.mark.parametrize(
    ("names", "ran", "code"),
    [("", "abc", 0), ("'a, part 1' c", "ac", 0), ("b 'a, part 2'", "b", 1)],
)
def test_the_runner_runs_only_the_selected_sections_and_fails_for_an_unknown_one(tmp_path, names, ran, code):
    script = f"""
        set -euo pipefail
        log_directory=. selected_sections=({names})
        . {ROOT}/scripts/sections
        section 'a, part 1' touch a.ran
        section_alone b touch b.ran
        section c touch c.ran
        finish_sections
    """
    result = subprocess.run(["bash", "-c", script], cwd=tmp_path, capture_output=True, text=True, check=False)
    assert result.returncode == code
    assert "".join(sorted(path.stem for path in tmp_path.glob("*.ran"))) == ran
    assert ("no section 'a, part 2'" in result.stdout) == bool(code)
