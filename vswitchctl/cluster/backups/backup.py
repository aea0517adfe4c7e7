"""Back up, compact and upgrade the OVSDB database that stores the topologies.

The database keeps running during these operations. It can be standalone or clustered.
`intent/copies/restore.py` restores a backup.
"""

import json
import shutil
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count
from pathlib import Path

from vswitchctl.cluster.database.quorum import has_lost_quorum
from vswitchctl.drivers.processes.database_copy import (
    DATABASE,
    Rows,
    Schema,
    read_file,
    read_rows,
    read_schema,
    write_file,
)
from vswitchctl.drivers.processes.database_file import is_clustered, run_tool
from vswitchctl.drivers.processes.intent_server import IntentServer
from vswitchctl.errors import Unreachable, UserError
from vswitchctl.model.document.releases import parse_version
from vswitchctl.runtime.disk_faults import write_error
from vswitchctl.settings import Settings


class DatabaseMaintenance:
    """Backs up, compacts and upgrades the topology database on this host."""

    def __init__(self, settings: Settings, server: IntentServer | None = None) -> None:
        self._state = settings.state_dir
        self._server = server or IntentServer(settings)
        self._is_ordinary_host = settings.has_joined_cluster and not self._server.file.exists()

    @property
    def remote(self) -> str:
        """Return the database server's address. Raises Unreachable if this host has no database."""
        self._server.check_exists()
        return self._server.remote

    def check_can_back_up(self) -> None:
        """Raise UserError or Unreachable unless this host has a current copy of the database."""
        if self._is_ordinary_host:
            raise UserError(
                "this host is not a member of the database cluster, so it has no copy to back up",
                "run the command on a member. To list the members, run: vswitchctl cluster status",
            )
        if has_lost_quorum(self.remote, DATABASE):
            raise Unreachable(
                "cannot write a backup, because this member cannot reach a majority of its cluster",
                "start the missing members. To list them, run: vswitchctl db status",
            )

    def backup(self, path: Path) -> None:
        """Write the whole database into a standalone file. Raises UserError or Unreachable."""
        self.check_can_back_up()
        schema = read_schema(self.remote, DATABASE)
        try:
            write_file(path, schema, read_rows(self.remote, schema), "vswitchctl db backup")
        except OSError as error:
            raise write_error(
                f"cannot write the backup file {path}", path, error, "choose another path for the backup"
            ) from error

    def save_before_restore(self) -> Path:
        """Write a backup into the state directory, and return its path. Raises UserError or Unreachable."""
        name = f"intent.db.before-restore-{time.strftime('%Y%m%d-%H%M%S')}"
        paths = (self._state / (f"{name}-{number}" if number > 1 else name) for number in count(1))
        path = next(path for path in paths if not path.exists())
        self.backup(path)
        return path

    def compact(self) -> tuple[int, int]:
        """Remove the transaction history from the database file.

        Returns the file size in bytes before and after compaction. Raises UserError or Unreachable.
        """
        self._server.check_exists()
        old_size = self._server.file.stat().st_size
        self._server.command("ovsdb-server/compact", DATABASE)
        return old_size, self._server.file.stat().st_size

    def upgrade(self) -> tuple[str, str]:
        """Convert the running database to the schema of the installed vswitchctl.

        Returns the old and the new schema version. Raises UserError if the database already has a newer
        schema, and Unreachable if the database server is not available.
        """
        self._server.check_exists()
        old_version, new_version = self._server.upgrade_schema()
        if parse_version(old_version) > parse_version(new_version):
            raise UserError(
                (
                    f"the database has schema version {old_version}, which is newer than schema version "
                    f"{new_version} of the installed vswitchctl"
                ),
                "install the newer version of vswitchctl on this host too",
            )
        return old_version, new_version

    def read_backup(self, path: Path, schema: Schema) -> Rows:
        """Read the rows of a backup file and convert them to `schema`.

        Raises UserError if the file is not a backup, or if its schema is newer than `schema`.
        """
        if not path.exists():
            raise UserError(f"the file {path} does not exist", "check the path of the backup")
        if not path.is_file() or is_clustered(path):
            raise UserError(
                f"the file {path} is not a backup of the intent database",
                "use a file that 'vswitchctl db backup' created",
            )
        with _reading_backup(path):
            version = run_tool("db-version", str(path)).strip()
            served_version = schema["version"]
        if parse_version(version) > parse_version(served_version):
            raise UserError(
                (
                    f"the backup {path} has schema version {version}, which is newer than schema version "
                    f"{served_version} of the database"
                ),
                "upgrade the database first: vswitchctl db upgrade",
            )
        try:
            return self._convert_backup(path, schema)
        except OSError as error:
            failure = "cannot make a working copy of the backup"
            raise write_error(
                failure, self._state, error, f"check the permissions of {self._state}"
            ) from error

    def _convert_backup(self, path: Path, schema: Schema) -> Rows:
        with tempfile.TemporaryDirectory(dir=self._state) as directory:
            copy = Path(directory) / "copy.db"
            schema_path = Path(directory) / "served.ovsschema"
            shutil.copyfile(path, copy)
            schema_path.write_text(json.dumps(schema), encoding="utf-8")
            # ovsdb-tool writes a second copy, and could only blame the backup if that does not fit.
            shutil.copyfile(copy, copy.with_name("room"))
            copy.with_name("room").unlink()
            with _reading_backup(path):
                run_tool("convert", str(copy), str(schema_path))
            return read_file(copy, schema)


@contextmanager
def _reading_backup(path: Path) -> Iterator[None]:
    """Blame the backup for an error of ovsdb-tool, whose own remedy is meant for the running database."""
    try:
        yield
    except UserError as error:
        raise UserError(
            f"cannot read the backup {path}: {error.message}",
            "check that the file is an intact copy of a backup",
        ) from error
