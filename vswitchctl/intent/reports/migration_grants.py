"""Store the grants with which a database member proves that it may migrate or capture on another host.

Only members can write the table of grants. A grant is the hash of a random secret and of one request, so
the hosts that read the table cannot use the grant.

For a migration, a member forwards the user's request to the source host, which aborts if either disconnects.
A host certificate must not be enough for that request, or an attacker with one stolen certificate could fetch
every VM. A forwarded API token would not do either, because the source could reuse it on other hosts. The
request carries the secret instead, and the hash also covers the two host names, the method and the path. The
member deletes the grant as soon as the source replies.
"""

import json
import logging
import secrets
import time
from collections.abc import Iterator
from contextlib import contextmanager
from hashlib import sha256
from typing import Any, Final, NamedTuple

from vswitchctl.errors import VswitchctlError
from vswitchctl.intent.client import IntentClient
from vswitchctl.intent.connection import IntentCommand
from vswitchctl.intent.topologies.row_diff import set_columns
from vswitchctl.intent.topologies.tables import MIGRATION_GRANT
from vswitchctl.runtime.time_scale import scaled

LOG = logging.getLogger(__name__)

GRANT_HEADER: Final = "Vswitchctl-Grant"
"""The HTTP header that carries the secret of a grant."""

REPLICATION_TIMEOUT: Final = scaled(3.0)
"""A host waits this many seconds for a new grant to reach its replica of the database."""

MAX_GRANT_AGE: Final = 3600
"""A grant that is older than this many seconds was left over by a crash, and the next grant deletes it."""


class GrantedRequest(NamedTuple):
    """An API request from the host `sender` to the host `recipient`. The path is not percent-encoded."""

    sender: str
    recipient: str
    method: str
    path: str

    def digest(self, secret: str) -> str:
        """Return the value that the database stores for a grant of this request."""
        return sha256(json.dumps([*self, secret]).encode()).hexdigest()


class MigrationGrantStore(IntentClient):
    """The base class of `IntentDatabase` that writes and checks grants."""

    @contextmanager
    def grant(self, request: GrantedRequest) -> Iterator[str]:
        """Permit a request for the duration of a `with` block, and yield the secret for GRANT_HEADER.

        Raises Forbidden if this host is not a member. Also raises Unreachable and ApplyError.
        """
        secret = secrets.token_urlsafe(32)
        self._connection.execute(_AddGrantCommand(self.host, request.digest(secret)))
        try:
            yield secret
        finally:
            try:
                self._connection.execute(_DeleteGrantCommand(request.digest(secret)))
            except VswitchctlError as error:  # The migration or capture has started, and must continue.
                LOG.warning("cannot delete the temporary permission for a migration or capture: %s", error)

    def is_granted(self, request: GrantedRequest, secret: str) -> bool:
        """Return whether a member has permitted the request. Wait briefly if the grant is still unknown."""
        digest = request.digest(secret)

        def has_grant() -> bool:
            rows = self._replica.tables[MIGRATION_GRANT].rows.values()
            return self.connected and any(row.digest == digest for row in rows)

        with self._connection.updated:
            return self._connection.updated.wait_for(has_grant, REPLICATION_TIMEOUT)


class _AddGrantCommand(IntentCommand):
    def __init__(self, host: str, digest: str) -> None:
        self._host = host
        self._digest = digest

    def run_idl(self, txn: Any) -> None:
        table = txn.idl.tables[MIGRATION_GRANT]
        now = int(time.time())
        for row in list(table.rows.values()):
            if row.created < now - MAX_GRANT_AGE:
                row.delete()
        set_columns(txn.insert(table), {"host": self._host, "digest": self._digest, "created": now})


class _DeleteGrantCommand(IntentCommand):
    def __init__(self, digest: str) -> None:
        self._digest = digest

    def run_idl(self, txn: Any) -> None:
        txn.add_op({"op": "delete", "table": MIGRATION_GRANT, "where": [["digest", "==", self._digest]]})
