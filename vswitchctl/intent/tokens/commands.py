"""Add and remove API tokens in the intent database, which stores only the hash of each secret."""

from collections.abc import Collection
from itertools import chain
from typing import Any, NamedTuple

from vswitchctl.errors import Conflict, NotFound
from vswitchctl.intent.joined_nics.assignments import delete_rows
from vswitchctl.intent.topologies.row_diff import Operation
from vswitchctl.intent.topologies.tables import CLUSTER_RECORD, REVOCATION, TOKENS, TOPOLOGY
from vswitchctl.intent.topologies.write_log import Outcome, UserWrite
from vswitchctl.model.views.tokens import StoredToken, TenantName, tenant_name
from vswitchctl.shell_words import shell_word
from vswitchctl.topology.similar_names import list_some


def record_token(kind: str, token_id: str) -> list[Operation]:
    """Return the operations that record the fate of a token, even if that record exists already."""
    row = {"kind": kind, "name": token_id}
    return [delete_rows(CLUSTER_RECORD, **row), {"op": "insert", "table": CLUSTER_RECORD, "row": row}]


def _revoke(token_id: str) -> list[Operation]:
    """Delete a token, and leave the record that keeps a restore from bringing it back."""
    return [delete_rows(TOKENS, id=token_id), *record_token(REVOCATION, token_id)]


class AddTokenCommand(UserWrite):
    """Stores an API token. Raises Conflict if another token has the same name."""

    def __init__(self, token: StoredToken) -> None:
        self._token = token

    def build(self, tables: Any) -> Outcome:
        token = self._token
        if any(row.name == token.name for row in tables[TOKENS].rows.values()):
            raise Conflict(
                f"a token named '{token.name}' already exists",
                f"to replace it, run 'vswitchctl token revoke {shell_word(token.name)}' first, even if it "
                "has expired. For another user or program, choose another name",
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
        return Outcome(_revoke(self._id))


class EndedTokens(NamedTuple):
    """The tokens that a change of a topology revokes."""

    names: tuple[str, ...] = ()
    ids: tuple[str, ...] = ()

    def operations(self) -> list[Operation]:
        return list(chain.from_iterable(map(_revoke, self.ids)))

    def added_to(self, summary: str) -> str:
        """Name the tokens in the summary of a generation."""
        return f"{summary}; tokens revoked: {list_some(self.names)}" if self.names else summary


def covering_scopes(topology: str, tenant: str) -> set[TenantName]:
    """Return the scopes of the tokens that a tenant of a topology keeps alive."""
    return {TenantName(tenant), TenantName(tenant, topology)}


def find_ended_tokens(tables: Any, topology: str, tenants: Collection[str]) -> EndedTokens:
    """Return the tokens that end when a topology gets these tenants.

    A token stays only if its tenant exists both before and after the change. A new tenant therefore does not
    inherit a token that a release before 0.10.0 has left behind.
    """
    tokens = [row for row in tables[TOKENS].rows.values() if row.tenant]
    if not tokens:
        return EndedTokens()
    lasting = set[TenantName]()
    for row in tables[TOPOLOGY.name].rows.values():
        for tenant in row.tenants:
            if row.name != topology or tenant.name in tenants:
                lasting |= covering_scopes(row.name, tenant.name)
    ended = [row for row in tokens if tenant_name(row.tenant) not in lasting]
    return EndedTokens(names=tuple(sorted(row.name for row in ended)), ids=tuple(row.id for row in ended))
