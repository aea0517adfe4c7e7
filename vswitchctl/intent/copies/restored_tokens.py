"""Choose the API tokens that a restore brings back.

A revocation deletes the token's row, and leaves no record. If the database has had more writes than the
backup, a token that only the backup has was therefore revoked, unless an earlier restore has removed it. A
database with fewer writes is new, or has lost its end to damage, so it knows nothing about the token.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Final

from vswitchctl.drivers.processes.database_copy import Rows
from vswitchctl.intent.joined_nics.assignments import delete_rows
from vswitchctl.intent.topologies.row_diff import Operation
from vswitchctl.intent.topologies.tables import CLUSTER_RECORD, TOKENS, WRITE_LOG

SET_ASIDE: Final = "tokens-set-aside"
"""The kind of the row in table Cluster_Record that lists the IDs of the tokens that restores have removed."""


def last_write(rows: Rows) -> int:
    return max((int(row["number"]) for row in rows[WRITE_LOG].values()), default=0)


class RestoredTokens:
    """`rows` has the tokens to restore by their UUIDs, and `revoked` has the names of the backup's others."""

    def __init__(self, backup: Rows, current: Rows) -> None:
        unrevoked = {row["id"] for row in current[TOKENS].values()}
        for row in current[CLUSTER_RECORD].values():
            if row["kind"] == SET_ASIDE:
                unrevoked.update(json.loads(row["record"]))
        is_backup_older = last_write(backup) < last_write(current)
        self.rows = {}
        self.revoked = []
        for uuid, row in backup[TOKENS].items():
            if is_backup_older and row["id"] not in unrevoked:
                self.revoked.append(row["name"])
            else:
                self.rows[uuid] = row
        self._set_aside = unrevoked.difference(row["id"] for row in self.rows.values())

    def record_operations(self) -> Iterator[Operation]:
        """Record the tokens that the restore removes, so that undoing it can bring them back."""
        yield delete_rows(CLUSTER_RECORD, kind=SET_ASIDE)
        if self._set_aside:
            row = {"kind": SET_ASIDE, "name": "", "record": json.dumps(sorted(self._set_aside))}
            yield {"op": "insert", "table": CLUSTER_RECORD, "row": row}
