"""scripts/packaging/revision gives a package a version that dpkg sorts in the order of the commits."""

import os
import re
import shutil
import subprocess
from itertools import pairwise
from pathlib import Path

import pytest

from tests.support.git import commit_all, git
from tests.support.paths import ROOT


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    directory = tmp_path / "checkout"
    (directory / "scripts/packaging").mkdir(parents=True)
    shutil.copy(ROOT / "scripts/packaging/revision", directory / "scripts/packaging")
    git(directory, "init")
    commit_all(directory)
    return directory


def call(checkout: Path, *options: str) -> subprocess.CompletedProcess[str]:
    command = [checkout / "scripts/packaging/revision", *options]
    return subprocess.run(command, capture_output=True, text=True, check=False)


def version_of(checkout: Path) -> str:
    revision, _ = call(checkout).stdout.split()
    return f"0.10.0+{revision}"


def assert_ascending(*versions: str) -> None:
    for older, newer in pairwise(versions):
        subprocess.run(["dpkg", "--compare-versions", older, "lt", newer], check=True)


def assert_is_inexact(checkout: Path, remedy: str) -> None:
    assert remedy in call(checkout).stderr
    refused = call(checkout, "--exact")
    assert refused.returncode == 1
    assert not refused.stdout
    assert remedy in refused.stderr


def test_commits_sort_by_their_history_whatever_their_dates(
    checkout: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    versions = ["0.9.0+debian13.20991231.2359", "0.10.0+20991231.2359", version_of(checkout)]
    for time in (1800000000, 1800000000, 1700000000):
        monkeypatch.setenv("GIT_COMMITTER_DATE", f"{time} +0900")
        commit_all(checkout)
        versions.append(version_of(checkout))
    assert_ascending(*versions)
    commit = git(checkout, "rev-parse", "HEAD")
    assert call(checkout, "--exact").stdout == f"git4.{commit[:8]} 1700000000\n"


@pytest.mark.parametrize("change", ["edited", "untracked", "ignored by the user"])
def test_a_changed_checkout_sorts_between_its_commit_and_the_next(checkout: Path, change: str) -> None:
    before = version_of(checkout)
    (checkout / "docs").mkdir()
    with (checkout / ("scripts/packaging/revision" if change == "edited" else "docs/notes")).open(
        "a"
    ) as file:
        file.write("\n")
    if change == "ignored by the user":
        (checkout / "ignored").write_text("notes\nignored\n")
        git(checkout, "config", "core.excludesFile", os.fspath(checkout / "ignored"))
    assert_is_inexact(checkout, "commit or delete them")
    changed = version_of(checkout)
    commit_all(checkout)
    assert_ascending(before, changed, version_of(checkout))


def test_a_checkout_without_its_history_is_no_upgrade_of_a_commit(checkout: Path, tmp_path: Path) -> None:
    first = version_of(checkout)
    commit_all(checkout)
    git(tmp_path, "clone", "--depth=1", checkout.as_uri(), "shallow")
    shutil.copytree(checkout / "scripts", checkout / "unpacked/scripts")
    for directory, remedy in ((tmp_path / "shallow", "--unshallow"), (checkout / "unpacked", "in a clone")):
        assert_is_inexact(directory, remedy)
        version = version_of(directory)
        assert re.search(r"\+\d{8}\.\d{6}$", version)
        assert_ascending("0.9.0+debian12.20991231.2359", version, first)
