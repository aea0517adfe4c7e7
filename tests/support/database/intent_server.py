"""A private ovsdb-server with the intent database, in a file or as a cluster of one, that tests can end."""

import contextlib
import json
import os
import shutil
import signal
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.commands import run
from tests.support.paths import short_directory
from tests.support.switch.instances import end_process, wait_exit
from vswitchctl.intent.schema_file import DATABASE, schema_path


class IntentServer:
    """`.remote` for clients; `.start()`, `.kill()`, `.freeze()`, `.thaw()`; `.transact()` is the witness."""

    def __init__(self, directory: Path, clustered: bool, schema: Path, existing: Path | None = None) -> None:
        self.directory = directory
        self.remote = f"unix:{directory}/db.sock"
        self._file = directory / "intent.db"
        self._pidfile = directory / "ovsdb-server.pid"
        self._env = os.environ | {"OVS_RUNDIR": str(directory), "OVS_LOGDIR": str(directory)}
        if existing is not None:
            shutil.copy2(existing, self._file)
        elif clustered:
            # ovsdb-tool(1): the address is for other members of the cluster; this one never has any.
            run("ovsdb-tool", "create-cluster", str(self._file), str(schema), f"unix:{directory}/raft.sock")
        else:
            run("ovsdb-tool", "create", str(self._file), str(schema))

    @property
    def pid(self) -> int:
        return int(self._pidfile.read_text())

    def start(self) -> None:
        run(
            *("ovsdb-server", "--detach", "--no-chdir", "--pidfile", "--log-file", "-vconsole:off"),
            *(f"--remote=punix:{self.directory}/db.sock", str(self._file)),
            env=self._env,
        )

    def kill(self) -> None:
        """kill -9, as a crash would."""
        os.kill(self.pid, signal.SIGKILL)
        assert wait_exit(self.pid, 10)
        self._pidfile.unlink()  # the number may be another process's from now on

    def freeze(self) -> None:
        os.kill(self.pid, signal.SIGSTOP)

    def thaw(self) -> None:
        os.kill(self.pid, signal.SIGCONT)

    def end(self) -> None:
        if self._pidfile.exists():
            self.thaw()
            end_process(self.pid, "ovsdb-server")

    def transact(self, *operations: dict[str, Any]) -> list[Any]:
        """The raw results of one transaction, by ovsdb-client."""
        request = json.dumps([DATABASE, *operations])
        answer = run("ovsdb-client", "--timeout=30", "transact", self.remote, request, env=self._env)
        results: list[Any] = json.loads(answer)
        return results

    def rows(self, table: str) -> list[dict[str, Any]]:
        (selected,) = self.transact({"op": "select", "table": table, "where": []})
        found: list[dict[str, Any]] = selected["rows"]
        return found

    def versions(self, *tables: str) -> dict[tuple[str, str], str]:
        """(table, row's UUID) -> `_version`, which changes with every write to it (RFC 7047 section 3.2)."""
        return {(table, row["_uuid"][1]): row["_version"][1] for table in tables for row in self.rows(table)}


@contextlib.contextmanager
def intent_server(
    clustered: bool = False, schema: Path | None = None, existing: Path | None = None
) -> Iterator[IntentServer]:
    """existing: a database's file, of which a copy is served."""
    with short_directory() as directory:
        server = IntentServer(directory, clustered, schema or schema_path(), existing)
        try:
            server.start()
            yield server
        finally:
            server.end()


@pytest.fixture
def unclustered_server() -> Iterator[IntentServer]:
    """A private intent database in a file. A test file selects it with `server = unclustered_server`."""
    with intent_server() as running:
        yield running
