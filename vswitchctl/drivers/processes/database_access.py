"""Configure the TLS options, listener and RBAC role through which other hosts use the intent database."""

from __future__ import annotations

from pathlib import Path
from typing import Any, Final

from vswitchctl.drivers.ovsidl import Identity
from vswitchctl.drivers.processes.database_copy import DATABASE, Rows, transact, write_file

HOST_ROLE: Final = "host"
"""Hosts that connect through the OVSDB relay get this role. The table RBAC_Role holds its permissions."""

HOST_MAY_WRITE: Final = {
    "Host": "name",
    **dict.fromkeys(
        ("Applied", "Failed_Tunnel", "Move", "Arrival", "Member", "Migration", "Departure"), "host"
    ),
}
"""A host may write to these tables if the given column equals the common name of its certificate.

Hosts may insert and delete rows, but not update them. A relay checks permissions against its own copy of the
database, which may not yet contain another host's new row. In that race, a host could delete the other host's
row, which the other host then writes again. A host can never forge a row.
"""

LISTENER: Final = "db:Listener,Root,remotes"
"""The listener is configured in a database row, because only then can it have a role (ovsdb-server(1))."""

_SCHEMA: Final[dict[str, Any]] = {
    "name": "Listener",
    "version": "1.0.0",
    "tables": {
        "Root": {
            "columns": {"remotes": {"type": {"key": {"type": "uuid", "refTable": "Remote"}}}},
            "isRoot": True,
        },
        "Remote": {"columns": {"target": {"type": "string"}, "role": {"type": "string"}}},
        # Clients can also access the listener's database. Without an RBAC_Role table, ovsdb-server would let
        # any client write to this database and give itself another role. The empty table forbids all writes.
        "RBAC_Role": {"columns": {"name": {"type": "string"}}, "isRoot": True},
    },
}


def grant_roles(remote: str) -> None:
    """Write the RBAC role for hosts into the intent database. Raises Unreachable and UserError."""
    permissions = [
        {
            "op": "insert", "table": "RBAC_Permission", "uuid-name": f"may_{table}",
            "row": {"table": table, "authorization": column, "insert_delete": True},
        }
        for table, column in HOST_MAY_WRITE.items()
    ]  # fmt: skip
    granted = ["map", [[table, ["named-uuid", f"may_{table}"]] for table in HOST_MAY_WRITE]]
    role = {"op": "insert", "table": "RBAC_Role", "row": {"name": HOST_ROLE, "permissions": granted}}
    transact(remote, DATABASE, [{"op": "delete", "table": "RBAC_Role", "where": []}, *permissions, role])


def write_listener(path: Path, target: str) -> None:
    """Write a database file that makes ovsdb-server listen for other hosts.

    `target` is the listening address, such as 'pssl:6641:192.0.2.1'.
    """
    root, remote = "00000000-0000-4000-8000-000000000001", "00000000-0000-4000-8000-000000000002"
    rows: Rows = {
        "Root": {root: {"remotes": ["uuid", remote]}},
        "Remote": {remote: {"target": target, "role": HOST_ROLE}},
    }
    write_file(path, _SCHEMA, rows, "the address on which ovsdb-server listens for other hosts")


def tls_arguments(directory: Path) -> tuple[str, ...]:
    """Return the TLS options for ovsdb-server, which reloads the files whenever they change.

    Raises UserError if a certificate or key file is missing or invalid.
    """
    Identity(directory).context()
    return (
        f"--private-key={directory / 'host.key'}",
        f"--certificate={directory / 'host.crt'}",
        f"--ca-cert={directory / 'ca.crt'}",
        "--ssl-protocols=TLSv1.2",
    )
