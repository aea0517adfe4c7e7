"""Add and remove API tokens in the intent database, which stores only the hash of each secret."""

from __future__ import annotations

from typing import Any

from vswitchctl.errors import Conflict, NotFound
from vswitchctl.intent.tables import TOKENS
from vswitchctl.intent.write_log import Outcome, UserWrite
from vswitchctl.model.views.tokens import StoredToken


class AddTokenCommand(UserWrite):
    """Stores an API token. Raises Conflict if another token has the same name."""

    def __init__(self, token: StoredToken) -> None:
        self._token = token

    def build(self, tables: Any) -> Outcome:
        token = self._token
        if any(row.name == token.name for row in tables[TOKENS].rows.values()):
            raise Conflict(
                f"a token named '{token.name}' already exists",
                "revoke the existing token, or choose another name",
            )
        row = {
            "id": token.id,
            "name": token.name,
            "role": token.role.value,
            "tenant": token.tenant,
            "digest": token.digest,
            "created": token.created,
            "expires": ["set", [] if token.expires is None else [token.expires]],
        }
        return Outcome([{"op": "insert", "table": TOKENS, "row": row}])


class RemoveTokenCommand(UserWrite):
    """Deletes an API token by its ID. Raises NotFound if the token does not exist."""

    def __init__(self, token_id: str) -> None:
        self._id = token_id

    def build(self, tables: Any) -> Outcome:
        if not any(row.id == self._id for row in tables[TOKENS].rows.values()):
            raise NotFound(
                f"token '{self._id}' does not exist", "to list the tokens, run: vswitchctl token list"
            )
        return Outcome([{"op": "delete", "table": TOKENS, "where": [["id", "==", self._id]]}])
