"""API tokens in the replica, as of the last change, for readers that must not wait for a lock."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from types import MappingProxyType
from typing import Any

from vswitchctl.model.views.tokens import Role, StoredToken, Tokens

LOG = logging.getLogger(__name__)


class TokenReplica:
    """`tokens` is replaced as a whole, so any thread may read it. `look` is for the connection's alone."""

    def __init__(self) -> None:
        self.tokens: Tokens = MappingProxyType({})
        self._seen: frozenset[Any] = frozenset()

    def look(self, rows: Mapping[Any, Any], touched: bool) -> bool:
        """Read the rows again where any changed, and return whether so. The lock must be held."""
        seen = frozenset(rows)
        if not touched and seen == self._seen:
            return False
        self._seen = seen
        read = (stored_token(row) for row in rows.values())
        self.tokens = MappingProxyType({token.id: token for token in read if token is not None})
        return True


def stored_token(row: Any) -> StoredToken | None:
    """The token of a row; None for one with a role of a later version: it gives no access here."""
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
