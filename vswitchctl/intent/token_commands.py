"""Add and remove API tokens in the intent database, which stores only the hash of each secret."""

from __future__ import annotations

from typing import Any

from vswitchctl.errors import Conflict, NotFound
from vswitchctl.intent.connection import IntentCommand
from vswitchctl.intent.row_diff import set_columns
from vswitchctl.intent.tables import TOKENS
from vswitchctl.model.views.tokens import StoredToken


class AddTokenCommand(IntentCommand):
    """Stores an API token. Raises Conflict if another token has the same name."""

    def __init__(self, token: StoredToken) -> None:
        self._token = token

    def run_idl(self, txn: Any) -> None:
        token, table = self._token, txn.idl.tables[TOKENS]
        for row in table.rows.values():
            if row.id == token.id:
                return  # This is a retry, and the first attempt already stored the token.
            if row.name == token.name:
                raise Conflict(
                    f"a token named '{token.name}' already exists",
                    "revoke the existing token, or choose another name",
                )
        expires = [] if token.expires is None else [token.expires]
        set_columns(
            txn.insert(table),
            {
                "id": token.id,
                "name": token.name,
                "role": token.role.value,
                "tenant": token.tenant,
                "digest": token.digest,
                "created": token.created,
                "expires": expires,
            },
        )


class RemoveTokenCommand(IntentCommand):
    """Deletes an API token by its ID. Raises NotFound if the token does not exist."""

    def __init__(self, token_id: str) -> None:
        self._id = token_id
        self._tried = False

    def run_idl(self, txn: Any) -> None:
        rows = [row for row in txn.idl.tables[TOKENS].rows.values() if row.id == self._id]
        if not rows and not self._tried:
            raise NotFound(
                f"token '{self._id}' does not exist", "to list the tokens, run: vswitchctl token list"
            )
        self._tried = True
        for row in rows:
            row.delete()
