"""The runner reports every failure, resumes where it was killed, and chooses tests for a budget."""

import math
import os
import subprocess
import sys
import time
from fnmatch import fnmatchcase
from pathlib import Path

import pytest

from scripts.runner.__main__ import FAILED, INCOMPLETE, PASSED, parse_options, run
from scripts.runner.batches import Pool
from scripts.runner.changes import affected_units, path_pattern, read_areas, still_passing
from scripts.runner.record import Record
from scripts.runner.trees import working_tree
from scripts.runner.units import SCRIPTS, Unit
from tests.support.paths import ROOT
from tests.support.waiting import until

AREAS = """
[nat]
sources = "src/nat"
tests = "system/nat system/nat_*"
[cluster]
sources = "src/cluster"
tests = "system/cluster bench/*"
[libraries]
sources = "requirements.txt"
tests = "installation/*"
affects_all = true
"""
FULL_TIER = """
budget_minutes = 1
after_changes = ["bench/*"]
halved = ["system/nat_random"]
on_kernel = { in_even_weeks = [], in_odd_weeks = [] }
"""
TEST = """
import os, pathlib, time, pytest
{imports}
@pytest.mark.{tier}
def test_it():
    with open("build/ran", "a") as file:
        file.write("{name} ")
    {body}
"""
ONLY_ONCE = "pid = pathlib.Path('build/pid'); wait = 0 if pid.exists() else 200"


class Project:
    """A small repository with its own record. Each test notes its name in `build/ran`."""

    def __init__(self, root):
        self.root = root
        self.units = []
        self.write(".gitignore", "build\n__pycache__\n.pytest_cache\n")
        self.write("tests/areas.toml", AREAS)
        self.write("tests/full.toml", FULL_TIER)
        self.write("build/durations", "")
        self.write("build/ran", "")
        self.git("init", "-q")

    def write(self, path, text):
        (self.root / path).parent.mkdir(parents=True, exist_ok=True)
        (self.root / path).write_text(text)

    def git(self, *arguments):
        identity = ("-c", "user.name=test", "-c", "user.email=test@localhost")
        subprocess.run(["git", *identity, *arguments], cwd=self.root, check=True)

    def commit(self):
        self.git("add", ".")
        self.git("commit", "-qm", "Add the files")

    def add(self, name, body="", tier="full", seconds=1, folder="system", imports=""):
        unit = Unit(f"tests/{folder}/test_{name}.py", tier)
        self.write(unit.path, TEST.format(name=name, body=body, tier=tier, imports=imports))
        with (self.root / "build/durations").open("a") as file:
            file.write(f"{seconds} {unit.name}\n")
        self.units.append(unit)
        return unit

    def record(self):
        return Record(self.root / "build/record", self.root / "build/durations")

    def run(self, *arguments, seconds=math.inf, then="true"):
        """Run the runner, and return its exit code. `then` is a command that follows each batch."""

        def command_for(units, directory):
            environment = ["env", f"PYTHONPATH={ROOT}", "PYTEST_DISABLE_PLUGIN_AUTOLOAD=1"]
            pytest = [sys.executable, "-m", "pytest", "-ptests.support.tiers", "-ptests.support.units"]
            options = [f"--unit={unit.name}" for unit in units] + [f"--unit-report={directory}/report"]
            options += [f"--halved-unit={unit.name}" for unit in units if unit.is_halved]
            paths = sorted(unit.path for unit in units)
            return [
                "sh",
                "-c",
                f'"$@"; code=$?; {then}; exit $code',
                "sh",
                *environment,
                *pytest,
                *options,
                *paths,
            ]

        now = time.monotonic()
        logs = self.root / f"build/{now}"
        logs.mkdir()
        pool = Pool(self.record(), self.root, logs, command_for, now, now + seconds)
        return run(pool, self.units, parse_options(arguments))

    def ran(self):
        """Return the tests that have started since the last call."""
        names = (self.root / "build/ran").read_text().split()
        self.write("build/ran", "")
        return names

    def affected(self):
        units = affected_units(self.units, self.record(), self.root)
        return [Path(unit.path).stem.removeprefix("test_") for unit in units]


@pytest.fixture
def project(tmp_path):
    return Project(tmp_path)


def test_a_failure_is_not_repeated_and_stays_in_the_report(project, capsys):
    project.add("good")
    project.add("moody", "assert os.path.exists('build/mended'), 'the reason'")
    assert project.run("--tier=full") == FAILED
    assert "the reason" in capsys.readouterr().out
    assert project.ran() == ["good", "moody"]
    project.write("build/mended", "")
    assert project.run("--tier=full", "--resume") == FAILED
    assert project.ran() == []
    assert project.run("--tier=full", "--only=moody") == PASSED
    capsys.readouterr()
    assert project.run("--tier=full", "--resume") == PASSED
    assert project.ran() == ["moody"]
    assert "passed only when it was repeated: tests/system/test_moody.py" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("body", "then"),
    [("os._exit(0)", "true"), ("", "exit 97"), ("pytest.skip()", "true")],
    ids=["crash", "leak", "skip"],
)
def test_a_crash_a_leak_or_a_skip_fails_the_unit(project, body, then):
    unit = project.add("broken", body)
    assert project.run("--tier=full", then=then) == FAILED
    assert not project.record().latest[unit.name].passed


def test_a_failure_does_not_hide_a_leak_of_the_same_batch(project):
    project.add("failing", "assert False")
    leaking = project.add("leaking")
    assert project.run("--tier=full", then="echo left behind by python:") == FAILED
    assert not project.record().latest[leaking.name].passed


def test_a_name_that_matches_no_unit_is_refused(project):
    project.add("nat")
    with pytest.raises(SystemExit, match="no unit of the full tier has 'nta'"):
        project.run("--tier=full", "--only=nat", "--only=nta")


@pytest.mark.filterwarnings("ignore:Using fork")  # Other tests import eventlet, which the child never uses.
@pytest.mark.filterwarnings("ignore:This process .* is multi-threaded")  # Nor does it use their threads.
def test_a_killed_run_ends_its_tests_and_repeats_only_what_was_running(project):
    project.add("a", tier="ci")
    failed = project.add(
        "b",
        "assert False\ndef test_slow(): pid.write_text(str(os.getpid())); time.sleep(wait)",
        imports=ONLY_ONCE,
    )
    project.add("c")
    if (runner := os.fork()) == 0:
        try:
            project.run("--tier=full")
        finally:
            os._exit(1)
    pid_file = project.root / "build/pid"
    until(lambda: pid_file.exists() and pid_file.read_text(), "the slow test runs")
    until(lambda: failed.name in project.record().latest, "the failure is recorded")
    os.kill(runner, 9)
    os.waitpid(runner, 0)
    until(lambda: has_ended(pid_file.read_text()), "the slow test has ended with the runner")
    assert project.ran() == ["a", "b"]
    assert project.run("--tier=full", "--resume") == FAILED
    assert project.ran() == ["c"]
    project.write("src/nat/app.py", "")
    project.run("--tier=full", "--resume")
    assert project.ran() == ["a", "b", "c"]


@pytest.mark.parametrize(
    ("edited", "kept"),
    [
        ("src/nat/app.py", ["cluster"]),
        ("tests/system/test_nat.py", ["cluster", "without_area"]),
        ("tests/support/peers.py", ["nat", "without_area"]),
        ("tests/system/conftest.py", []),
        ("tests/support/plugin.py", []),
        ("requirements.txt", []),
        ("src/unknown.py", []),
    ],
)
def test_a_pass_is_kept_only_if_the_edit_is_known_to_concern_other_units(project, edited, kept):
    project.write("tests/conftest.py", 'pytest_plugins = ["tests.support.plugin"]')
    project.add("nat", imports="import tests.support.plugin")
    project.add("cluster", imports="import tests.support.peers")
    project.add("without_area")
    project.add("nat_basics", tier="ci")
    failed = project.add("nat_failed")
    record = project.record()
    tree = record.add_tree(working_tree(project.root))
    for unit in project.units:
        record.add(unit, tree, passed=unit != failed, seconds=1)
    project.write(edited, "# An edit")
    units = still_passing(project.units, record, project.root)
    assert sorted(Path(unit.path).stem.removeprefix("test_") for unit in units) == kept


def test_a_resumed_run_repeats_what_an_edit_affects(project):
    project.add("nat")
    project.add("cluster")
    assert project.run("--tier=full") == PASSED
    assert project.ran() == ["cluster", "nat"]
    project.write("src/nat/app.py", "")
    assert project.run("--tier=full", "--resume") == PASSED
    assert project.ran() == ["nat"]


def test_a_unit_outside_the_full_tier_runs_after_a_change_until_it_passes(project):
    project.add("speed", "assert os.path.exists('build/mended')", folder="bench")
    project.commit()
    assert project.run("--tier=full") == PASSED
    assert project.ran() == []
    project.write("src/cluster/peers.py", "")
    assert project.run("--tier=full") == FAILED
    project.write("build/mended", "")
    assert project.run("--tier=full") == PASSED
    assert project.ran() == ["speed", "speed"]
    assert project.run("--tier=full") == PASSED
    assert project.ran() == []
    assert project.run("--tier=full", "--soak") == PASSED
    assert project.ran() == ["speed"]


@pytest.mark.ci
def test_a_random_test_gets_all_its_examples_only_after_a_change(project):
    imports = "from hypothesis import given, settings, strategies"
    body = (
        "pass\n@settings(max_examples=10, database=None, deadline=None)\n@given(strategies.integers())\n"
        "def test_random(number): open('build/ran', 'a').write('example ')"
    )
    project.write(".gitignore", "build\n__pycache__\n.pytest_cache\n.hypothesis\n")
    project.add("nat_random", body, imports=imports)
    project.commit()
    assert project.run("--tier=full") == PASSED
    assert project.ran().count("example") == 5
    project.write("src/nat/app.py", "")
    assert project.run("--tier=full") == PASSED
    assert project.ran().count("example") == 10


def has_ended(pid):
    try:
        return not Path(f"/proc/{pid}/cmdline").read_bytes()
    except OSError:
        return True


def test_the_smoke_tests_and_the_rest_run_each_unit_of_the_tier_once(project):
    project.write("tests/smoke.toml", 'left_out = ["unit/*slow*"]\npackets.acls = "system/test_acl.py"')
    project.add("fast", tier="quick", folder="unit")
    project.add("slow", tier="quick", folder="unit")
    project.add("nat", tier="ci")
    with pytest.raises(SystemExit, match="names tests/system/test_acl"):
        project.run("--smoke")
    project.add("acl", tier="ci")
    assert project.run("--smoke") == PASSED
    assert sorted(project.ran()) == ["acl", "fast"]
    assert project.run("--without-smoke") == PASSED
    assert sorted(project.ran()) == ["nat", "slow"]


def test_a_budget_goes_to_the_ci_tier_failures_changes_and_then_the_rest(project, capsys):
    project.add("rest")
    project.add("nat")
    project.add("too_long", seconds=4000)
    project.add("for_releases", folder="bench")
    failed = project.add("failed")
    project.add("ci", tier="ci")
    project.commit()
    record = project.record()
    record.add(failed, record.add_tree(working_tree(project.root)), passed=False, seconds=1)
    project.write("src/nat/app.py", "")
    assert project.run("--budget=60", seconds=3600) == PASSED
    assert project.ran() == ["ci", "failed", "nat", "rest"]
    assert "Left out: 2 units" in capsys.readouterr().out


def test_the_option_changed_runs_only_the_tests_of_the_changed_areas_that_fit(project, capsys):
    project.add("basic", tier="ci")
    project.add("cluster")
    project.add("nat")
    project.add("nat_slow", seconds=5000)
    project.commit()
    assert project.run("--changed", seconds=100) == PASSED
    assert "No test with real packets concerns the changes" in capsys.readouterr().out
    project.write("src/nat/rules.py", "")
    assert project.run("--changed", seconds=100) == PASSED
    assert project.ran() == ["nat"]
    assert "  tests/system/test_nat_slow.py" in capsys.readouterr().out


def test_a_unit_that_outlasts_the_budget_is_stopped_without_a_result(project, monkeypatch):
    monkeypatch.setattr(Unit, "start_seconds", 0)
    project.add("endless", "time.sleep(1000)", tier="ci", seconds=0)
    assert project.run("--budget=1", seconds=1) == INCOMPLETE
    assert project.record().results == []


def test_changed_areas_take_turns_and_stay_affected_until_their_tests_have_run(project):
    nat = project.add("nat", seconds=100)
    project.add("nat_timeouts", seconds=100)
    project.add("cluster", seconds=150)
    project.add("other")
    project.commit()
    assert project.affected() == []
    record = project.record()
    record.add(project.units[-1], record.add_tree(working_tree(project.root)), passed=True, seconds=1)
    project.write("src/nat/app.py", "")
    project.write("src/cluster/peers.py", "")
    project.commit()
    assert project.affected() == ["nat", "cluster", "nat_timeouts"]
    record.add(nat, record.add_tree(working_tree(project.root)), passed=True, seconds=100)
    assert project.affected() == ["nat_timeouts", "cluster"]


def test_changed_support_code_affects_the_tests_that_import_it_indirectly(project):
    project.write("tests/support/lab/site.py", "from tests.support import (\n    waiting,\n)\n")
    project.add("user", imports="from tests.support.lab.site import Site")
    project.add("reader", imports='FILE = "hosts.yaml"', seconds=2)
    project.add("other")
    project.commit()
    project.write("tests/support/waiting.py", "")
    project.write("tests/system/hosts.yaml", "")
    assert project.affected() == ["user", "reader"]


def test_every_source_folder_belongs_to_an_area():
    sources = {source for area in read_areas(ROOT) for source in area.sources}
    assert [source for source in sources if not (ROOT / source).exists()] == []
    for folder in ("vswitchctl", "vswitchctl/features", "openflow_apps"):
        names = {f"{folder}/{path.name}" for path in (ROOT / folder).iterdir() if path.name != "__pycache__"}
        assert names - sources - {"vswitchctl/features"} == set(), "add these to tests/areas.toml"


def test_every_pattern_of_an_area_matches_a_test():
    paths = [str(path.relative_to(ROOT)) for path in (ROOT / "tests").rglob("test_*.py")]
    paths += [unit.path for unit in SCRIPTS]
    patterns = {pattern for area in read_areas(ROOT) for pattern in area.tests}
    assert [one for one in patterns if not any(fnmatchcase(path, path_pattern(one)) for path in paths)] == []
