"""Store the warnings that operators have accepted.

Each is a row in table Cluster_Record. Only members can write that table, and every host replicates them.

An acceptance is not a key of the topology file, because warnings about hosts belong to no topology, and a new
key would need all hosts to be upgraded. It outlasts an absent warning. A restore replaces the acceptances,
whereas the rollback of a `destroy` brings none back. A site can have 10,000, and tenants neither read nor
change them.

A host that boots without the database shows accepted warnings until it reconnects.
"""

import json
from collections.abc import Collection, Iterable
from contextlib import suppress
from typing import Any, Final

from pydantic import ValidationError

from vswitchctl.errors import Conflict
from vswitchctl.intent.client import IntentClient
from vswitchctl.intent.joined_nics.assignments import delete_rows
from vswitchctl.intent.topologies.row_diff import Operation
from vswitchctl.intent.topologies.tables import ACCEPTED_WARNING, CLUSTER_RECORD
from vswitchctl.intent.topologies.write_log import Outcome, UserWrite, write_once
from vswitchctl.model.state.acceptances import Acceptance, Acceptances, WarningKey

MAX_ACCEPTANCES: Final = 10_000


class AcceptanceStore(IntentClient):
    """The base class of `IntentDatabase` for accepted warnings."""

    def acceptances(self) -> Acceptances:
        """Return the accepted warnings, as far as the replica knows them."""
        with self._connection.lock:
            records = _records(self._replica.tables)
        return _decode(records)

    def change_acceptances(self, added: Collection[Acceptance], removed: Collection[WarningKey] = ()) -> None:
        """Store acceptances, which replace those with the same key, and delete others.

        Raises Conflict, and Forbidden if this host is not a member. Also raises Unreachable and ApplyError.
        """
        write_once(self._connection, _ChangeCommand(added, removed))


def end_acceptances(tables: Any, *, topology: str = "", host: str = "") -> list[Operation]:
    """Delete the acceptances of a topology or a host, so that the next holder of its name inherits none."""
    return end_stored_acceptances(_records(tables), topology=topology, host=host)


def end_stored_acceptances(records: Iterable[str], *, topology: str = "", host: str = "") -> list[Operation]:
    """Do the same as `end_acceptances`, given the column `record` of the rows."""
    return [_delete(key) for key in _decode(records) if (key.topology, key.host) == (topology, host)]


def _records(tables: Any) -> list[str]:
    return [row.record for row in tables[CLUSTER_RECORD].rows.values() if row.kind == ACCEPTED_WARNING]


def _decode(records: Iterable[str]) -> Acceptances:
    acceptances = {}
    for record in records:
        with suppress(ValidationError):  # An unreadable row accepts nothing, so its warning is shown.
            acceptance = Acceptance.model_validate_json(record)
            acceptances[acceptance.key] = acceptance
    return acceptances


def _delete(key: WarningKey) -> Operation:
    return delete_rows(CLUSTER_RECORD, kind=ACCEPTED_WARNING, name=json.dumps(key))


class _ChangeCommand(UserWrite):
    def __init__(self, added: Collection[Acceptance], removed: Collection[WarningKey]) -> None:
        self._added = added
        self._removed = removed
        self.entities = len(added) + len(removed)

    def build(self, tables: Any) -> Outcome:
        added_keys = {acceptance.key for acceptance in self._added}
        if added_keys and len(added_keys.union(_decode(_records(tables)))) > MAX_ACCEPTANCES:
            raise Conflict(
                f"a site can have at most {MAX_ACCEPTANCES:,} accepted warnings",
                "withdraw those that 'vswitchctl warning list' shows as absent",
            )
        operations = [_delete(key) for key in added_keys.union(self._removed)]
        for acceptance in self._added:
            record = acceptance.model_dump_json()
            row = {"kind": ACCEPTED_WARNING, "name": json.dumps(acceptance.key), "record": record}
            operations.append({"op": "insert", "table": CLUSTER_RECORD, "row": row})
        return Outcome(operations)
