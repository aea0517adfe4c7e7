"""Back up a running OVSDB database to a file, and restore the database from such a file.

Each operation uses one transaction, and works for both standalone and clustered databases.
"""

import hashlib
import json
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from vswitchctl.drivers.ovsidl.call import CallFailed, CallRefused, call_many
from vswitchctl.drivers.processes.database_file import run_tool
from vswitchctl.errors import Unreachable, UserError
from vswitchctl.pki.private_file import write_private
from vswitchctl.runtime.time_scale import scaled

REPLY_TIMEOUT = scaled(60.0)
"""The timeout in seconds for a reply. ovsdb-server needs several seconds for a database of 100 MB."""

DATABASE: Final = "vswitchctl"
"""The name of the OVSDB database in which vswitchctl stores topologies, as defined in its schema."""

STAY_CONNECTED_REQUEST: Final = ("set_db_change_aware", [True])
"""This request tells ovsdb-server not to disconnect the client when a schema changes.

The request also prevents a disconnect when a database is added or removed.
"""

DURABLE_COMMIT: Final = {"op": "commit", "durable": True}
"""Without this operation, a standalone server replies before it syncs (RFC 7047 section 5.2.7).

The members of a cluster sync every transaction (raft_waiter_create in ovsdb/raft.c).
"""

Schema = Mapping[str, Any]
Rows = dict[str, dict[str, dict[str, Any]]]
"""The contents of a database, accessed as `rows[table][uuid][column]`.

Values are encoded as in RFC 7047 section 5.1.
"""


def read_schema(remote: str, database: str) -> Schema:
    """Read the schema of a database from its server. Raises Unreachable."""
    schema: Schema = send_request(remote, "get_schema", [database])
    return schema


def read_rows(remote: str, schema: Schema, tables: Sequence[str] = ()) -> Rows:
    """Read the rows of `tables`, or of all tables, in one transaction. Raises Unreachable."""
    if tables:
        schema = {**schema, "tables": tables}  # The steps below need only the names of the tables.
    answers = send_request(remote, "transact", [schema["name"], *_select_all_tables(schema)])
    return _index_rows(schema, answers)


def write_file(path: Path, schema: Schema, rows: Rows, comment: str) -> None:
    """Write the schema and all rows to a standalone database file (ovsdb(5)). Raises OSError."""
    record = {"_date": int(time.time() * 1000), "_comment": comment, **rows}
    write_private(path, encode_record(schema) + encode_record(record))


def read_file(path: Path, schema: Schema) -> Rows:
    """Read all rows from a standalone database file that has the given schema. Raises UserError."""
    query = json.dumps([schema["name"], *_select_all_tables(schema)])
    answers = json.loads(run_tool("query", str(path), query))
    return _index_rows(schema, answers)


def replace_operations(rows: Rows) -> list[dict[str, Any]]:
    """Return the operations that replace the contents of the tables in `rows`, and of no other table."""
    names = {uuid: f"row{uuid.replace('-', '_')}" for table in rows.values() for uuid in table}
    operations: list[dict[str, Any]] = [{"op": "delete", "table": table, "where": []} for table in rows]
    for table, table_rows in rows.items():
        for uuid, row in table_rows.items():
            columns = {column: _with_named_uuids(value, names) for column, value in row.items()}
            operations.append({"op": "insert", "table": table, "uuid-name": names[uuid], "row": columns})
    return operations


def elements(value: Any) -> list[Any]:
    """Return the elements of a set. A set of one element may be encoded as that element."""
    if isinstance(value, list) and value[0] == "set":  # The encoding is ["set", ELEMENTS].
        return list(value[1])
    return [value]


def transact(remote: str, database: str, operations: Sequence[Mapping[str, Any]]) -> list[Any]:
    """Run one transaction (RFC 7047 section 4.1.3), and return the results of its operations.

    A change is durable. Raises Unreachable and UserError.
    """
    # A host that is not a member may read, but the members refuse its 'commit'.
    is_read = all(operation["op"] == "select" for operation in operations)
    commit = [] if is_read else [DURABLE_COMMIT]
    results: list[Any] = send_request(remote, "transact", [database, *operations, *commit])
    errors = [result for result in results if result and "error" in result]
    if errors:
        raise UserError(
            f"the intent database refused a change: {errors[0]['error']}: {errors[0].get('details', '')}",
            "nothing was changed",
        )
    return results[: len(operations)]


def send_request(remote: str, method: str, params: list[Any], seconds: float = REPLY_TIMEOUT) -> Any:
    """Send one JSON-RPC request (RFC 7047 section 4) to the database, and return the result.

    Raises Unreachable if the server does not reply, and UserError if the server refuses the request.
    """
    try:
        _, result = call_many(remote, [STAY_CONNECTED_REQUEST, (method, params)], seconds)
    except CallFailed as error:
        raise Unreachable(
            f"cannot reach the intent database at {remote}: {error}",
            "to start the intent database, run: vswitchctl up",
        ) from error
    if isinstance(result, CallRefused):
        raise UserError(
            f"the intent database at {remote} refused the request '{method}': {result}", "nothing was changed"
        )
    return result


def _select_all_tables(schema: Schema) -> list[dict[str, Any]]:
    return [{"op": "select", "table": table, "where": []} for table in schema["tables"]]


def _index_rows(schema: Schema, answers: list[Any]) -> Rows:
    """Index the query results by table and UUID, and drop the internal columns _uuid and _version."""
    rows: Rows = {}
    for table, answer in zip(schema["tables"], answers, strict=True):
        rows[table] = {}
        for row in answer["rows"]:
            _, uuid = row["_uuid"]  # The encoding is ["uuid", TEXT].
            rows[table][uuid] = {name: value for name, value in row.items() if not name.startswith("_")}
    return rows


def encode_record(value: Mapping[str, Any]) -> bytes:
    """Encode one record of a standalone database file (ovsdb(5))."""
    text = json.dumps(value, ensure_ascii=False, separators=(",", ":")).encode() + b"\n"
    return f"OVSDB JSON {len(text)} {hashlib.sha1(text, usedforsecurity=False).hexdigest()}\n".encode() + text


def _with_named_uuids(value: Any, names: Mapping[str, str]) -> Any:
    """Rewrite the row references in a column, so that they stay valid when a backup is restored.

    Restored rows get new UUIDs. Each old UUID is therefore replaced with a symbolic name (an OVSDB
    "named-uuid").
    """
    if not isinstance(value, list):
        return value
    kind, content = value
    if kind == "uuid":
        return ["named-uuid", names[content]]
    if kind == "set":
        return [kind, [_with_named_uuids(item, names) for item in content]]
    # The only other kind is "map", whose content is a list of pairs.
    return [kind, [[_with_named_uuids(key, names), _with_named_uuids(item, names)] for key, item in content]]
