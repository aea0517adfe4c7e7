"""Configure how other hosts access vswitchctl's database: TLS, and the tables that they may write."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from vswitchctl.drivers.ovsidl import Identity
from vswitchctl.drivers.processes.database_copy import DATABASE, transact
from vswitchctl.drivers.processes.server_versions import installed_version

HOST_ROLE: Final = "host"
"""The RBAC role that a member before release 0.9.0 gives to the hosts that connect to its relay."""

HOST_MAY_WRITE: Final = {
    "Host": "name",
    "Tunnel_Key": "host",
    "Host_Address": "host",
    **dict.fromkeys(
        ("Applied", "Failed_Tunnel", "Move", "Arrival", "Member", "Migration", "Departure"), "host"
    ),
}
"""Maps each table that hosts may write to the column that names a row's owner.

A host may only insert and delete its own rows. The common name in its TLS certificate identifies the host.
See `report_rules.py`.
"""


def grant_roles(remote: str) -> None:
    """Store the RBAC role that limits what hosts may write through the relay of an older member.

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


def tls_arguments(directory: Path) -> tuple[str, ...]:
    """Return the TLS options for ovsdb-server, which reloads the files whenever they change.

    Raises UserError if a certificate or key file is missing or invalid.
    """
    Identity(directory).context()
    # Before version 3.5, ovsdb-server knows neither TLS 1.3 nor the plus sign, and ignores an option that
    # contains them (stream_ssl_set_protocols in lib/stream-ssl.c).
    version = installed_version()
    protocols = "TLSv1.2+" if version is not None and version >= (3, 5) else "TLSv1.2"
    return (
        f"--private-key={directory / 'host.key'}",
        f"--certificate={directory / 'host.crt'}",
        f"--ca-cert={directory / 'ca.crt'}",
        f"--ssl-protocols={protocols}",
    )
