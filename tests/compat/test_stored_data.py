"""The topology files and the database of every recorded release load without loss."""

import contextlib
import json
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.promises.releases import COMPAT, database_folders, read_releases
from tests.support.waiting import PATIENCE
from vswitchctl.drivers.processes.embedded import Embedded
from vswitchctl.intent.database import IntentDatabase
from vswitchctl.settings import Settings
from vswitchctl.topology.load import load

STORED_FORMATS = [f"1.{minor}.0" for minor in range(19, 32)]
"""Every format of the intent database that a user can have."""


def read(path: Path) -> Any:
    return json.loads(path.read_text(encoding="utf-8"))


def test_every_stored_format_has_a_recorded_database() -> None:
    recorded = set()
    for folder in database_folders():
        first_record = (folder / "state" / "intent.db").read_bytes().splitlines()[1]  # See ovsdb(5).
        recorded.add(json.loads(first_record)["version"])
    assert sorted(recorded) == STORED_FORMATS


@pytest.mark.parametrize("release", read_releases())
def test_released_topology_files_load(release: str) -> None:
    for file in sorted((COMPAT / release / "topologies").iterdir()):
        if not file.name.startswith("__"):
            document = load(file, run_python=True)
            # The changelog has the upgrade steps for automatic addresses on a physical LAN and for overlays.
            steps = ("add 'range: ", "add 'encryption: none'")
            errors = [error for error in document.errors if not any(step in error.remedy for step in steps)]
            assert not errors, file.name


@contextlib.contextmanager
def opened(release: Path) -> Iterator[IntentDatabase]:
    """What that release has stored, served by this version."""
    directory = Path(tempfile.mkdtemp(prefix="vc", dir="/tmp"))
    settings = Settings(
        run_dir=directory / "r", state_dir=directory / "s", system_ovs_rundir=directory / "none", host="vm"
    )
    embedded = Embedded(settings)
    try:
        settings.make_directories()
        shutil.copyfile(release / "state" / "intent.db", settings.state_dir / "intent.db")
        embedded.up_intent()
        with contextlib.closing(
            IntentDatabase(settings.private_intent_remote, host="vm", timeout=PATIENCE)
        ) as database:
            yield database
    finally:
        embedded.down()
        shutil.rmtree(directory)


@pytest.mark.parametrize("release", database_folders(), ids=lambda folder: folder.name)
def test_stored_data_opens_whole(release: Path) -> None:
    with opened(release) as database:
        stored = database.read()
        for file in release.glob("show-*.json"):
            said = read(file)
            one = stored[said["document"]["name"]]
            assert one.generation == said["view"]["generation"]
            assert dict(one.tags) == said["tags"]
            document = json.loads(one.topology.model_dump_json(by_alias=True))
            assert said["document"] == common(document, said["document"])
        for file in release.glob("history-*.json"):
            views = read(file)
            found = database.history(views[0]["topology"])
            assert [(one.number, one.kind) for one in found] == [(v["generation"], v["kind"]) for v in views]
        assert len(database.tokens()) == 2


def common(now: Any, before: Any) -> Any:
    """`now` without keys that came since."""
    if isinstance(now, dict) and isinstance(before, dict):
        return {key: common(now[key], before[key]) for key in before if key in now}
    if isinstance(now, list) and isinstance(before, list) and len(now) == len(before):
        return [common(one, other) for one, other in zip(now, before, strict=True)]
    return now
