"""Create, upgrade and modify OVSDB database files while no server has them open."""

import json
import shutil
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from vswitchctl import durable
from vswitchctl.distribution import OPEN_VSWITCH, install_remedy, locate_program
from vswitchctl.errors import UserError
from vswitchctl.model.document.releases import parse_version
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.settings import make_private

TOOL_TIMEOUT: Final = scaled(120.0)

CLUSTER_HEADER: Final = b"OVSDB CLUSTER "


def find_program(name: str) -> str:
    """Return the path of an Open vSwitch program. Raises UserError if the program is not installed."""
    path = locate_program(name)
    if path is None:
        raise UserError(f"'{name}' is not installed", install_remedy(OPEN_VSWITCH))
    return path


def prepare_database(file: Path, schema: Path, initial: Sequence[Mapping[str, object]] = ()) -> None:
    """Create a database file, or upgrade its schema after saving a backup as 'FILE.before-VERSION'.

    `initial` lists the OVSDB operations that populate a new file.

    Raises UserError if the file has a newer major version, or if its data violates the new schema. A newer
    minor version is accepted.
    """
    if not file.exists():
        make_private(file.parent)
        _create(file, schema, initial)
        return
    file_version = run_tool("db-version", str(file)).strip()
    schema_version = run_tool("schema-version", str(schema)).strip()
    if parse_version(file_version)[0] > parse_version(schema_version)[0]:
        raise UserError(
            (
                f"the database file {file} was written by a newer version of vswitchctl (the file has "
                f"schema {file_version}, and this version supports schema {schema_version})"
            ),
            "install the newer version of vswitchctl",
        )
    if parse_version(file_version) < parse_version(schema_version):
        _convert(file, schema, file_version)


def is_clustered(file: Path) -> bool:
    """Return whether a database file belongs to a cluster, judging by its first header (ovsdb(5))."""
    if not file.exists():
        return False
    with file.open("rb") as opened:
        return opened.read(len(CLUSTER_HEADER)) == CLUSTER_HEADER


def transact_file(file: Path, operations: Sequence[Mapping[str, object]]) -> None:
    """Run one transaction (RFC 7047 section 5.2) on a database file that no server has open."""
    database = run_tool("db-name", str(file)).strip()
    results = json.loads(run_tool("transact", str(file), json.dumps([database, *operations])))
    errors = [result for result in results if result and "error" in result]
    if errors:
        raise UserError(
            f"cannot write to the database file {file}: {errors[0]}",
            "check that the disk has room and can be written",
        )


def _create(file: Path, schema: Path, initial: Sequence[Mapping[str, object]]) -> None:
    """Create a database under a temporary name and rename it, so that a crash leaves no partial database."""
    draft = file.with_name(f"{file.name}.new")
    draft.unlink(missing_ok=True)
    run_tool("create", str(draft), str(schema))
    if initial:
        transact_file(draft, initial)
    durable.rename(draft, file)
    file.with_name(f".{draft.name}.~lock~").unlink(missing_ok=True)


def _convert(file: Path, schema: Path, old_version: str) -> None:
    backup = file.with_name(f"{file.name}.before-{old_version}")
    shutil.copy2(file, backup)
    durable.sync(backup)
    run_tool("convert", str(file), str(schema))


def run_tool(command: str, *arguments: str) -> str:
    """Run ovsdb-tool(1) and return its output. Raises UserError with the tool's message on failure."""
    process = subprocess.run(
        [find_program("ovsdb-tool"), command, *arguments],
        umask=0o077,
        capture_output=True,
        text=True,
        timeout=TOOL_TIMEOUT,
        check=False,
    )
    if process.returncode != 0:
        errors = process.stderr.strip().splitlines()
        raise UserError(
            f"ovsdb-tool {command} {arguments[0]} failed: {errors[-1] if errors else 'no error message'}",
            "check the database file, and that the disk has room and can be written",
        )
    return process.stdout
