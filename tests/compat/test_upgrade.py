"""A server that an older version has started goes on, and its database is converted while it is served."""

from __future__ import annotations

import contextlib
import json
import shutil
from pathlib import Path

import pytest

from tests.support.daemon.stack import PATIENCE
from vswitchctl.drivers.processes.database_copy import DATABASE, read_schema, send_request
from vswitchctl.drivers.processes.embedded import Embedded
from vswitchctl.drivers.processes.intent_server import IntentServer, schema_file
from vswitchctl.errors import UserError
from vswitchctl.intent.database import IntentDatabase
from vswitchctl.settings import Settings

STORED = [
    Path(__file__).parent / release / "state" / "intent.db"
    for release in ("2fbbe77", "3ee3fcb", "b50a801", "a81ca25", "7d1f710", "74c7845", "efed3e4", "7d1a3f4")
]
"""Databases with the schemas 1.19.0 to 1.26.0."""


@pytest.mark.parametrize("stored", STORED, ids=lambda path: path.parts[-3])
def test_an_upgrade_converts_the_served_database_and_a_way_back_is_refused(
    tmp_path: Path, stored: Path
) -> None:
    settings = Settings(
        run_dir=tmp_path / "r", state_dir=tmp_path / "s", system_ovs_rundir=tmp_path / "none", host="vm"
    )
    settings.make_directories()
    shutil.copyfile(stored, settings.state_dir / "intent.db")
    server, embedded = IntentServer(settings), Embedded(settings)
    now = json.loads(schema_file().read_text())
    try:
        server.start()
        pid, before = server.daemon.pid, read_schema(server.remote, DATABASE)["version"]
        assert before != now["version"]
        embedded.up_intent()
        assert (server.daemon.pid, read_schema(server.remote, DATABASE)["version"]) == (pid, now["version"])
        assert (settings.state_dir / f"intent.db.before-{before}").stat().st_mode & 0o777 == 0o600
        with contextlib.closing(IntentDatabase(server.remote, host="vm", timeout=PATIENCE)) as database:
            assert {"two-tenants", "routed"} <= database.read().keys()
        send_request(server.remote, "convert", [DATABASE, now | {"version": "99.0.0"}])
        with pytest.raises(
            UserError, match=r"converted by a newer version of vswitchctl \(the database has schema 99.0.0"
        ):
            embedded.up_intent()
    finally:
        embedded.down()
