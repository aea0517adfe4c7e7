"""The client for the intent database, an OVSDB database in which the hosts share the topologies."""

from collections.abc import Callable

from vswitchctl.intent.reports.acceptances import AcceptanceStore
from vswitchctl.intent.reports.host_addresses import HostAddressStore
from vswitchctl.intent.reports.maintenance import MaintenanceStore
from vswitchctl.intent.reports.migration_grants import MigrationGrantStore
from vswitchctl.intent.reports.store import ReportStore
from vswitchctl.intent.reports.tunnel_keys import TunnelKeyStore
from vswitchctl.intent.tokens.commands import AddTokenCommand, RemoveTokenCommand
from vswitchctl.intent.topologies.held_links import HeldLinkStore
from vswitchctl.intent.topologies.store import TopologyStore
from vswitchctl.intent.topologies.write_log import write_once
from vswitchctl.model.views.tokens import StoredToken, Tokens


class IntentDatabase(
    TopologyStore,
    TunnelKeyStore,
    HostAddressStore,
    MigrationGrantStore,
    MaintenanceStore,
    HeldLinkStore,
    AcceptanceStore,
    ReportStore,
):
    """A thread-safe OVSDB client for the topologies, host reports and API tokens.

    The client reconnects automatically. During an outage, reads use an in-memory replica, and writes raise
    Unreachable after `timeout` seconds.
    """

    def tokens(self) -> Tokens:
        """Return all API tokens by ID without blocking.

        Raises Unreachable if the database was never loaded.
        """
        if not self._connection.idl.has_ever_connected():
            raise self._connection.unreachable()
        return self._connection.tokens.tokens

    def watch_tokens(self, changed: Callable[[], None]) -> None:
        """Set the function to call when the API tokens change.

        The function runs in the connection's thread and must return immediately.
        """
        self._connection.on_tokens = changed

    def add_token(self, token: StoredToken) -> None:
        """Store an API token.

        Raises Conflict if the token's name is in use. Also raises Unreachable and ApplyError.
        """
        write_once(self._connection, AddTokenCommand(token))

    def remove_token(self, token_id: str) -> None:
        """Delete an API token. Raises NotFound, Unreachable and ApplyError."""
        write_once(self._connection, RemoveTokenCommand(token_id))
