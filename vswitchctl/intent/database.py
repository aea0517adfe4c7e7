"""The intent database: declared topologies, shared by all daemons through ovsdb-server."""

from __future__ import annotations

from collections.abc import Callable

from vswitchctl.intent.report_store import ReportStore
from vswitchctl.intent.token_commands import AddTokenCommand, RemoveTokenCommand
from vswitchctl.intent.topology_store import TopologyStore
from vswitchctl.model.views.tokens import StoredToken, Tokens


class IntentDatabase(TopologyStore, ReportStore):
    """Topologies, host reports and API tokens in an OVSDB database, replicated into memory. Thread-safe.

    It connects in the background, and reconnects when ovsdb-server returns. Meanwhile reads are served from
    the replica; writes wait up to `timeout` seconds, then raise Unreachable.
    """

    def tokens(self) -> Tokens:
        """Every token by its id, as of the last change, at once. Raises Unreachable where none was read."""
        if not self._connection.idl.has_ever_connected():
            raise self._connection.unreachable()
        return self._connection.tokens.tokens

    def watch_tokens(self, changed: Callable[[], None]) -> None:
        """Set the callback for changed tokens, in the connection's thread: it must return at once."""
        self._connection.on_tokens = changed

    def add_token(self, token: StoredToken) -> None:
        """Store a token for `tokens`. Raises Conflict where the name is taken, Unreachable, ApplyError."""
        self._connection.execute(AddTokenCommand(token))

    def remove_token(self, token_id: str) -> None:
        """Delete a token from `tokens`. Raises NotFound, Unreachable, ApplyError."""
        self._connection.execute(RemoveTokenCommand(token_id))
