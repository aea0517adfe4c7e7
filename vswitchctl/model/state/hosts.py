"""The data types for registered hosts, and for API requests between the daemons of these hosts."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from vswitchctl.runtime.time_scale import scaled

NDJSON_TYPE: Final = "application/x-ndjson"

KEEP_OPEN_HEADER: Final = "vswitchctl-keep-open"
"""With this header, another host asks that its connection stay open until its next periodic request."""

TENANT_HEADER: Final = "Vswitchctl-Tenant"
"""The HTTP header that restricts a request between hosts to one tenant.

The header can only remove data from the reply, and never grants additional access.
"""


@dataclass(frozen=True, slots=True)
class StoredHost:
    """A host as it is registered in the shared database.

    - `version` is the version of the host's daemon.
    - `address` is the 'ADDRESS:PORT' on which the daemon accepts requests from other hosts, if any.
    - `applied` maps each topology to the latest generation (revision number) that the host has applied.
    - `database` identifies the database that the daemon uses. It is set only for the local host.
    """

    name: str
    version: str
    address: str = ""
    applied: Mapping[str, int] = field(default_factory=dict)
    database: str = ""


class Report(NamedTuple):
    """A host's report on whether it has applied a topology, with a status such as 'in-sync'."""

    generation: int
    status: str
    reason: str
    replaces: int | None = None
    """For a receipt that is not stored yet, the generation of the stored report, or 0 if there is none."""

    @property
    def stored(self) -> int:
        """Return the generation that the database has for the host."""
        return self.generation if self.replaces is None else self.replaces


class TunnelReport(NamedTuple):
    """A host's report that the tunnel between the bridges `a` and `b` has failed."""

    host: str
    topology: str
    a: str
    b: str


@dataclass(frozen=True, slots=True)
class PeerRequest:
    """An API request that asks another host's daemon about its own host.

    `tenant` optionally limits the reply to one tenant. `seconds` is the read timeout. A GET request that
    `is_periodic` leaves its connection open for the next one.
    """

    path: str
    query: tuple[tuple[str, str], ...] = ()
    method: str = "GET"
    headers: Mapping[str, str] = field(default_factory=dict)
    content: bytes = b""
    tenant: str = ""
    seconds: float = scaled(30.0)
    is_periodic: bool = False
