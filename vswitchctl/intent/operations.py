"""Diff of stored and desired rows as OVSDB operations (RFC 7047 section 5.2). No I/O.

Every row below a topology's own has the topology's name in `scope`, for `scope.py`. That is not compared: a
row of an older version gets it when it changes.
Made here and not through ovs' Row objects, which take four times as long for a thousand rows and only log a
value of the wrong type; ovsdb-server refuses it.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from typing import Any
from uuid import UUID

from vswitchctl.errors import InternalError
from vswitchctl.intent.rows import Part
from vswitchctl.intent.tables import UNSCOPED, Value

Operation = dict[str, Any]


def operations(desired: Part, stored: Part | None) -> list[Operation]:
    """The operations of one transaction. It is refused ('timed out') where `stored` has another revision."""
    made: list[Operation] = []
    scope = desired.columns["name"]
    if stored is None:
        _insert(desired, made, scope, _uuids())
        return made
    made.append(at_revision(stored))
    _change(desired, stored, made, scope, _uuids())
    return made


def at_revision(stored: Part) -> Operation:
    """A guard that fails the transaction where another client changed these rows meanwhile."""
    revision = {"revision": stored.columns["revision"]}
    return {
        **_on(stored, "wait"),
        "timeout": 0,
        "until": "==",
        "columns": list(revision),
        "rows": [revision],
    }


def _uuids() -> Iterator[UUID]:
    """Random ones, 256 with each call of the kernel; uuid4() calls it for every one."""
    while True:
        drawn = os.urandom(4096)
        for at in range(0, len(drawn), 16):
            yield UUID(bytes=drawn[at : at + 16], version=4)


def _insert(part: Part, made: list[Operation], scope: str, uuids: Iterator[UUID]) -> list[str]:
    """Insert a row after those that it holds; return its reference. Default values are left out.

    Its UUID is chosen here, which ovsdb-server(7) allows, and noted: see `Replica.expect`.
    """
    # A number or a truth that may be absent is a list here, so that 0 and False alone are defaults, too.
    row = {column: _wire(value) for column, value in part.columns.items() if value}
    for column, parts in part.parts.items():
        if parts:
            row[column] = ["set", [_insert(child, made, scope, uuids) for child in parts.values()]]
    if part.table not in UNSCOPED:
        row["scope"] = scope
    uuid = next(uuids)
    if part.row is None:
        part.row = uuid
    reference = str(uuid)
    made.append({"op": "insert", "table": part.table.name, "uuid": reference, "row": row})
    return ["uuid", reference]


def _change(desired: Part, stored: Part, made: list[Operation], scope: str, uuids: Iterator[UUID]) -> None:
    """Change what differs. ovsdb-server itself deletes rows without references."""
    changed = {
        column: _wire(value) for column, value in desired.columns.items() if value != stored.columns[column]
    }
    if changed:
        if desired.table not in UNSCOPED:
            changed["scope"] = scope
        made.append({**_on(stored, "update"), "row": changed})
    mutations: list[list[Any]] = []
    for column, parts in desired.parts.items():
        there = stored.parts[column]
        if parts is there:
            continue
        for key in parts.keys() & there.keys():
            if parts[key] is not there[key] and parts[key] != there[key]:
                _change(parts[key], there[key], made, scope, uuids)
        added = [_insert(part, made, scope, uuids) for key, part in parts.items() if key not in there]
        gone = [["uuid", str(part.row)] for key, part in there.items() if key not in parts]
        mutations += [[column, "insert", ["set", added]]] if added else []
        mutations += [[column, "delete", ["set", gone]]] if gone else []
    if mutations:
        made.append({**_on(stored, "mutate"), "mutations": mutations})


def _on(stored: Part, operation: str) -> Operation:
    where = [["_uuid", "==", ["uuid", str(stored.row)]]]
    return {"op": operation, "table": stored.table.name, "where": where}


def _wire(value: Value) -> Any:
    """Encode a value: RFC 7047 section 5.1, <value>."""
    if isinstance(value, dict):
        return ["map", [list(pair) for pair in value.items()]]
    return ["set", value] if isinstance(value, list) else value


def assign(row: Any, columns: Mapping[str, Value]) -> None:
    """Set columns. Raises InternalError for a value of the wrong type, which ovs' Row only logs."""
    for column, value in columns.items():
        setattr(row, column, value)
        if getattr(row, column, None) != value:
            raise InternalError(
                f"column {column} of table {row._table.name} does not accept the value {value!r}"
            )
