"""A server that an older version has started goes on, and its database is converted while it is served."""

import contextlib
import json
import shutil
from pathlib import Path

import pytest

from tests.support.promises.releases import database_folders
from tests.support.waiting import PATIENCE
from vswitchctl.cluster.database.members import Cluster
from vswitchctl.drivers.processes.database_copy import DATABASE, read_schema, send_request
from vswitchctl.drivers.processes.embedded import Embedded
from vswitchctl.drivers.processes.intent_server import IntentServer, schema_file
from vswitchctl.errors import UserError
from vswitchctl.intent.database import IntentDatabase
from vswitchctl.settings import Settings


@pytest.mark.parametrize("release", database_folders(), ids=lambda folder: folder.name)
def test_an_upgrade_converts_the_served_database_and_a_way_back_is_refused(
    tmp_path: Path, release: Path
) -> None:
    stored = release / "state" / "intent.db"
    released_schema = json.loads(stored.read_bytes().splitlines()[1])  # The first record, see ovsdb(5).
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
        assert before == released_schema["version"]
        embedded.up_intent()
        assert (server.daemon.pid, read_schema(server.remote, DATABASE)["version"]) == (pid, now["version"])
        assert Cluster(settings).status().schema_version == now["version"]
        backup = settings.state_dir / f"intent.db.before-{before}"
        if before == now["version"]:
            assert not backup.exists()
        else:
            assert backup.stat().st_mode & 0o777 == 0o600
        with contextlib.closing(IntentDatabase(server.remote, host="vm", timeout=PATIENCE)) as database:
            assert {"two-tenants", "routed"} <= database.read().keys()
        send_request(server.remote, "convert", [DATABASE, now | {"version": "99.0.0"}])
        with pytest.raises(
            UserError, match=r"converted by a newer version of vswitchctl \(the database has schema 99.0.0"
        ):
            embedded.up_intent()
    finally:
        embedded.down()
