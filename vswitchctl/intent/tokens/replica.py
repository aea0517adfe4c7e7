"""Cache the API tokens from the database replica, so that readers do not have to wait for a lock."""

import logging
from collections.abc import Mapping
from typing import Any

from vswitchctl.model.views.tokens import Role, StoredToken, Tokens

LOG = logging.getLogger(__name__)


class TokenReplica:
    """A snapshot of the API tokens in the database.

    Any thread may read `tokens`, because the mapping is replaced atomically. Only the connection's thread may
    call `look`.
    """

    def __init__(self) -> None:
        self.tokens: Tokens = frozendict()
        self._seen: frozenset[Any] = frozenset()

    def look(self, rows: Mapping[Any, Any], touched: bool) -> bool:
        """Reload the tokens if their rows have changed, and return whether the tokens were reloaded.

        The caller must hold the connection's lock.
        """
        row_ids = frozenset(rows)
        if not touched and row_ids == self._seen:
            return False
        self._seen = row_ids
        tokens = (stored_token(row) for row in rows.values())
        self.tokens = frozendict({token.id: token for token in tokens if token is not None})
        return True


def stored_token(row: Any) -> StoredToken | None:
    """Decode a token from its row. Return None for an unknown role, so that the token grants no access."""
    try:
        role = Role(row.role)
    except ValueError:
        LOG.warning(
            "token '%s' is ignored, because this version of vswitchctl does not know the role '%s'",
            row.name,
            row.role,
        )
        return None
    expires = row.expires[0] if row.expires else None
    return StoredToken(row.id, row.name, role, row.digest, row.created, expires, row.tenant)
