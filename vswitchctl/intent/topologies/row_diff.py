"""Compute the OVSDB operations (RFC 7047 section 5.2) that turn stored rows into desired rows.

The column `scope`, which names a row's topology, is not compared. Older releases left it empty, so it is
written with every update of a row.

This module avoids the `Row` class of the ovs library for two reasons. That class is four times slower for a
thousand rows. It also merely logs type errors instead of failing.
"""

import os
from collections.abc import Iterator, Mapping
from typing import Any
from uuid import UUID

from vswitchctl.errors import InternalError
from vswitchctl.intent.topologies.rows import Part
from vswitchctl.intent.topologies.tables import UNSCOPED_TABLES, Value

Operation = dict[str, Any]


def operations(desired: Part, stored: Part | None) -> list[Operation]:
    """Return the operations of a transaction that turns the `stored` rows into the `desired` rows.

    The transaction fails with the error 'timed out' if the topology's revision has changed in the meantime.
    """
    transaction: list[Operation] = []
    scope = desired.columns["name"]
    if stored is None:
        _insert_rows(desired, transaction, scope, _random_uuids())
        return transaction
    transaction.append(revision_guard(stored))
    _update_rows(desired, stored, transaction, scope, _random_uuids())
    return transaction


def revision_guard(stored: Part) -> Operation:
    """Return an operation that fails the transaction if another client has changed the topology."""
    revision = {"revision": stored.columns["revision"]}
    return {
        **_row_operation(stored, "wait"),
        "timeout": 0,
        "until": "==",
        "columns": list(revision),
        "rows": [revision],
    }


def _random_uuids() -> Iterator[UUID]:
    """Yield random UUIDs, using one system call for 256 UUIDs. `uuid4()` needs a call for each UUID."""
    while True:
        random_bytes = os.urandom(4096)
        for offset in range(0, len(random_bytes), 16):
            yield UUID(bytes=random_bytes[offset : offset + 16], version=4)


def _insert_rows(part: Part, transaction: list[Operation], scope: str, uuids: Iterator[UUID]) -> list[str]:
    """Build the OVSDB operations that insert a row and its nested rows, and return a row reference.

    The operations are appended to `transaction`, with the nested rows first. Columns with default values
    are omitted. The client chooses the row's UUID, as ovsdb-server(7) allows, so that the row can be cached
    without reading it back.
    """
    # Omit empty values, 0 and False, because they are the OVSDB defaults.
    # Optional columns hold lists, so the values [0] and [False] are still written.
    row = {column: _encode_value(value) for column, value in part.columns.items() if value}
    for column, parts in part.parts.items():
        if parts:
            references = [_insert_rows(child, transaction, scope, uuids) for child in parts.values()]
            row[column] = ["set", references]
    if part.table not in UNSCOPED_TABLES:
        row["scope"] = scope
    uuid = next(uuids)
    if part.row is None:
        part.row = uuid
    reference = str(uuid)
    transaction.append({"op": "insert", "table": part.table.name, "uuid": reference, "row": row})
    return ["uuid", reference]


def _update_rows(
    desired: Part, stored: Part, transaction: list[Operation], scope: str, uuids: Iterator[UUID]
) -> None:
    """Append to the list `transaction` the OVSDB operations that update a row and its child rows.

    Child rows are never deleted explicitly, because ovsdb-server deletes rows that nothing refers to.
    """
    changed = {
        column: _encode_value(value)
        for column, value in desired.columns.items()
        if value != stored.columns[column]
    }
    if changed:
        if desired.table not in UNSCOPED_TABLES:
            changed["scope"] = scope
        transaction.append({**_row_operation(stored, "update"), "row": changed})
    mutations: list[list[Any]] = []
    for column, parts in desired.parts.items():
        stored_children = stored.parts[column]
        if parts is stored_children:
            continue
        for key, part in parts.items():
            stored_child = stored_children.get(key)
            if stored_child is not None and part is not stored_child and part != stored_child:
                _update_rows(part, stored_child, transaction, scope, uuids)
        added = [
            _insert_rows(part, transaction, scope, uuids)
            for key, part in parts.items()
            if key not in stored_children
        ]
        removed = [["uuid", str(part.row)] for key, part in stored_children.items() if key not in parts]
        if added:
            mutations.append([column, "insert", ["set", added]])
        if removed:
            mutations.append([column, "delete", ["set", removed]])
    if mutations:
        transaction.append({**_row_operation(stored, "mutate"), "mutations": mutations})


def _row_operation(stored: Part, operation: str) -> Operation:
    where = [["_uuid", "==", ["uuid", str(stored.row)]]]
    return {"op": operation, "table": stored.table.name, "where": where}


def _encode_value(value: Value) -> Any:
    """Encode a column value in the <value> notation of RFC 7047 section 5.1."""
    if isinstance(value, dict):
        return ["map", [list(pair) for pair in value.items()]]
    return ["set", value] if isinstance(value, list) else value


def set_columns(row: Any, columns: Mapping[str, Value]) -> None:
    """Set the columns of an ovs Row object.

    Raises InternalError for a value of the wrong type, because the ovs library only logs that error.
    """
    for column, value in columns.items():
        setattr(row, column, value)
        if getattr(row, column, None) != value:
            raise InternalError(
                f"column {column} of table {row._table.name} does not accept the value {value!r}"
            )
