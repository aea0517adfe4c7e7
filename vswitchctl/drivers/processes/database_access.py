"""Configure how other hosts access vswitchctl's database: TLS, listening address and RBAC role."""

from __future__ import annotations

from pathlib import Path
from typing import Any, Final

from vswitchctl.drivers.ovsidl import Identity
from vswitchctl.drivers.processes.database_copy import DATABASE, Rows, transact, write_file

HOST_ROLE: Final = "host"
"""Hosts that connect through the OVSDB relay get this role. The table RBAC_Role holds its permissions."""

HOST_MAY_WRITE: Final = {
    "Host": "name",
    "Tunnel_Key": "host",
    **dict.fromkeys(
        ("Applied", "Failed_Tunnel", "Move", "Arrival", "Member", "Migration", "Departure"), "host"
    ),
}
"""Maps each table that hosts may write to the column that names a row's owner.

A host may only insert and delete its own rows. The common name in its TLS certificate identifies the host.

The OVSDB relay checks ownership against data that may be stale, so a host could delete another host's new
row. The owner then inserts the row again.
"""

LISTENER: Final = "db:Listener,Root,remotes"
"""A value for `ovsdb-server --remote` that reads the listener settings from a database.

A database is needed because the clients' RBAC role cannot be set on the command line (ovsdb-server(1)).
"""

PROBE_INTERVAL_MS: Final = 60_000
"""The OVSDB relay probes a host that has been silent for this long (`inactivity_probe` in ovsdb-server(1)).

With the default of 5 seconds, the relay would disconnect a host that is busy decoding a large topology.
"""

_SCHEMA: Final[dict[str, Any]] = {
    "name": "Listener",
    "version": "1.0.0",
    "tables": {
        "Root": {
            "columns": {"remotes": {"type": {"key": {"type": "uuid", "refTable": "Remote"}}}},
            "isRoot": True,
        },
        "Remote": {
            "columns": {
                "target": {"type": "string"},
                "role": {"type": "string"},
                "inactivity_probe": {"type": "integer"},
            }
        },
        # An empty RBAC_Role table makes the Listener database read-only for clients.
        # With write access to the Listener database, a client could change its own RBAC role.
        "RBAC_Role": {"columns": {"name": {"type": "string"}}, "isRoot": True},
    },
}


def grant_roles(remote: str) -> None:
    """Store the RBAC role that limits what hosts may write to vswitchctl's database.

    Raises Unreachable and UserError.
    """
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
    """Write a small configuration database that tells ovsdb-server where to listen.

    `target` is the listening address, such as 'pssl:6641:192.0.2.1'.
    """
    root, remote = "00000000-0000-4000-8000-000000000001", "00000000-0000-4000-8000-000000000002"
    rows: Rows = {
        "Root": {root: {"remotes": ["uuid", remote]}},
        "Remote": {remote: {"target": target, "role": HOST_ROLE, "inactivity_probe": PROBE_INTERVAL_MS}},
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
