"""The current code keeps what the manual of the previous release shows.

You may add commands, options, routes, optional parameters, fields and keys. If you remove or rename one, or
make it required, name it as code under "Before you upgrade" in the changelog, and give the upgrade step in a
second sentence. Leave `promises.txt` as it is.
"""

import pytest

from tests.support.paths import ROOT
from tests.support.promises.comparison import broken_promises, upgrade_notes
from tests.support.promises.interfaces import current_promises
from tests.support.promises.promise_list import read_promises
from tests.support.promises.python_names import shown_python_promises
from tests.support.promises.releases import COMPAT, FORMATS, previous_version, read_releases
from vswitchctl.client import Client


def test_the_code_keeps_every_promise_that_the_changelog_does_not_end() -> None:
    notes = upgrade_notes((ROOT / "CHANGELOG.md").read_text(encoding="utf-8"), previous_version())
    if broken := broken_promises(read_promises(), current_promises(), notes):
        remedy = 'Restore them, or give their upgrade steps under "Before you upgrade" in CHANGELOG.md.'
        pytest.fail("\n".join(["The code breaks these promises:", *broken, remedy]), pytrace=False)


def test_the_list_has_promises_of_every_kind() -> None:
    kinds = {promise.kind for promise in read_promises()}
    assert kinds == {"command", "field", "key", "metric", "python", "route", "setting"}


def test_only_the_python_names_of_the_manual_are_promised() -> None:
    subjects = {promise.subject for promise in shown_python_promises()}
    assert {
        "vswitchctl.client:Client.flows",
        "vswitchctl.errors:Conflict",
        "vswitchctl.pipeline.stages:Stage.OUTPUT",
        "vswitchctl.topology:from_networkx",
    } <= subjects
    assert not [subject for subject in subjects if subject.startswith("vswitchctl.model")]


def test_the_list_and_the_folders_name_the_same_releases() -> None:
    folders = {path.name for path in COMPAT.iterdir() if path.is_dir() and path.name[0] != "_"}
    assert folders == {*read_releases(), FORMATS.name}


def test_a_method_of_the_client_cannot_be_removed(monkeypatch: pytest.MonkeyPatch) -> None:
    promised = {one for one in read_promises() if "vswitchctl.client" in one.subject}
    monkeypatch.delattr(Client, "flows")
    (broken,) = broken_promises(promised, (), [])
    assert "vswitchctl.client:Client.flows" in broken
