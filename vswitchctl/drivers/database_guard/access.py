"""Configure how other hosts access vswitchctl's database: TLS, and the tables that they may write."""

from pathlib import Path
from typing import Final

from vswitchctl.drivers.ovsidl import Identity
from vswitchctl.drivers.processes.server_versions import installed_version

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
