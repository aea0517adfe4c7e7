"""Upgrade the schema of vswitchctl's database while the database is running, standalone or clustered.

A new minor version only adds tables and columns, so older daemons keep working after the upgrade.
"""

import json
from pathlib import Path

from vswitchctl.drivers.processes.database_copy import (
    DATABASE,
    read_rows,
    read_schema,
    send_request,
    write_file,
)
from vswitchctl.errors import UserError
from vswitchctl.model.document.releases import parse_version


def convert_served(remote: str, schema_file: Path, file: Path) -> tuple[str, str]:
    """Back up a running database and upgrade its schema, if `schema_file` is newer.

    Return (database's original version, file's version). Raise UserError if the database is too new, and
    Unreachable if it is down or has no quorum.
    """
    schema = json.loads(schema_file.read_text(encoding="utf-8"))
    wanted = str(schema["version"])
    served_schema = read_schema(remote, DATABASE)
    current = str(served_schema.get("version", "0.0.0"))
    if parse_version(current)[0] > parse_version(wanted)[0]:
        raise UserError(
            (
                "the database was converted by a newer version of vswitchctl (the database has schema "
                f"{current}, and this version supports schema {wanted})"
            ),
            "install the newer version of vswitchctl on this host",
        )
    if parse_version(current) < parse_version(wanted):
        backup = file.with_name(f"{file.name}.before-{current}")
        write_file(
            backup,
            served_schema,
            read_rows(remote, served_schema),
            f"backup from before the upgrade to schema {wanted}",
        )
        try:
            send_request(remote, "convert", [DATABASE, schema])
        except UserError:  # Ignore the error if another host has just upgraded the schema.
            if read_schema(remote, DATABASE).get("version") != wanted:
                raise
    return current, wanted
