"""Choose the API tokens that a restore brings back.

A token of the backup stays away if the database has a record of its revocation. The database also takes
over the backup's records, so that a new site does not revive a token from an even older backup.

A token that the database does not know at all, as after a total loss, may have been revoked since the backup.
It therefore returns only if the user asks for it.

Releases up to 0.13.0 left no record. If the database is the continuation of the backup, a token that it has
lost since then therefore also counts as revoked, unless a restore has removed it.
"""

from collections.abc import Iterator

from vswitchctl.drivers.processes.database_copy import Rows
from vswitchctl.intent.joined_nics.assignments import delete_rows
from vswitchctl.intent.tokens.commands import record_token
from vswitchctl.intent.topologies.row_diff import Operation
from vswitchctl.intent.topologies.tables import (
    CLUSTER_RECORD,
    REVOCATION,
    SET_ASIDE,
    TOKENS,
    TOPOLOGY,
    WRITE_LOG,
)


def last_write(rows: Rows) -> int:
    return max(_write_numbers(rows).values(), default=0)


def _write_numbers(rows: Rows) -> dict[str, int]:
    return {uuid: int(row["number"]) for uuid, row in rows[WRITE_LOG].items()}


def _continues(current: Rows, backup: Rows) -> bool:
    """Return whether a database once had the contents of a backup.

    A restore gives every row a new UUID, so no other database shares a UUID with the backup.
    """
    last = last_write(backup)
    numbers = _write_numbers(current)
    if last < min(numbers.values(), default=0):  # The log no longer reaches back to the backup.
        return any(current[table].keys() & backup[table].keys() for table in (TOPOLOGY.name, TOKENS))
    return any(numbers.get(uuid) == last for uuid in backup[WRITE_LOG])


def _token_ids(rows: Rows) -> set[str]:
    return {row["id"] for row in rows[TOKENS].values()}


def _recorded_ids(rows: Rows, kind: str) -> set[str]:
    return {row["name"] for row in rows[CLUSTER_RECORD].values() if row["kind"] == kind}


class RestoredTokens:
    """`rows` has the tokens to restore by their UUIDs. `revoked` and `left_out` name the backup's others."""

    def __init__(self, backup: Rows, current: Rows, *, with_unknown: bool) -> None:
        unrevoked = _token_ids(current) | _recorded_ids(current, SET_ASIDE)
        recorded = _recorded_ids(current, REVOCATION)
        revoked = recorded | _recorded_ids(backup, REVOCATION)
        if _continues(current, backup):
            revoked |= _token_ids(backup) - unrevoked
        left_out = set() if with_unknown else _token_ids(backup) - unrevoked - revoked
        self.rows = {uuid: row for uuid, row in backup[TOKENS].items() if row["id"] not in revoked | left_out}
        self.left_out = [row["name"] for row in backup[TOKENS].values() if row["id"] in left_out]
        self.revoked = [row["name"] for row in backup[TOKENS].values() if row["id"] in revoked]
        self._unrecorded = revoked - recorded
        self._set_aside = unrevoked - revoked - _token_ids(backup)

    def record_operations(self) -> Iterator[Operation]:
        """Record the revocations that are new to the database, and the other tokens that it loses."""
        for token_id in sorted(self._unrecorded):
            yield from record_token(REVOCATION, token_id)
        yield delete_rows(CLUSTER_RECORD, kind=SET_ASIDE)
        for token_id in sorted(self._set_aside):
            yield from record_token(SET_ASIDE, token_id)
