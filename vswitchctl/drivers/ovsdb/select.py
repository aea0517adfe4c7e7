"""Query and change OVSDB tables on demand, for data that is needed too rarely to keep a live local copy."""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from vswitchctl.drivers.ovsidl.call import CallFailed, CallRefused, call
from vswitchctl.errors import ApplyError, Unreachable
from vswitchctl.runtime.time_scale import scaled

QUERY_TIMEOUT = scaled(10.0)
"""A query fails if the server does not reply within this many seconds."""

Row = Mapping[str, Any]
"""A row maps column names to values. A set is a list, a map is a dict, and a reference is a UUID string."""


def select(
    remote: str, database: str, columns: Mapping[str, Sequence[str] | None], seconds: float = QUERY_TIMEOUT
) -> dict[str, list[Row]]:
    """Read tables in one transaction, and return the rows of each table. Raises Unreachable.

    `columns` lists the columns to read from each table, and may include '_uuid'. None stands for all.
    """
    operations = [
        {"op": "select", "table": table, "where": [], **({} if names is None else {"columns": list(names)})}
        for table, names in columns.items()
    ]
    results = _call(remote, "transact", [database, *operations], seconds)
    rows: dict[str, list[Row]] = {}
    for table, result in zip(columns, results, strict=False):
        if not isinstance(result, dict) or "rows" not in result:
            raise Unreachable(f"the database at {remote} refused a query of table {table}: {result}")
        rows[table] = [{name: _decode_value(value) for name, value in row.items()} for row in result["rows"]]
    return rows


def transact(remote: str, database: str, operations: Sequence[Mapping[str, Any]]) -> None:
    """Run operations of RFC 7047 in one transaction. Raises Unreachable and ApplyError."""
    if not operations:
        return
    for result in _call(remote, "transact", [database, *operations], QUERY_TIMEOUT):
        if result and "error" in result:
            reason = result.get("details") or result["error"]
            raise ApplyError(f"the database at {remote} refused a change: {reason}")


class ServedDatabase(NamedTuple):
    """The status of a database on one OVSDB server, including its schema version.

    The server accepts writes only while `connected` is true.
    """

    remote: str
    connected: bool
    version: str


def find_served(remotes: str, database: str, seconds: float = QUERY_TIMEOUT) -> ServedDatabase:
    """Return the first server in the comma-separated list `remotes` that accepts writes.

    If no server accepts writes, return the first server that replies. Raises Unreachable.
    """
    candidates: list[ServedDatabase] = []
    reasons = []
    for remote in remotes.split(","):
        try:
            served = _read_status(remote, database, seconds)
        except Unreachable as error:
            reasons.append(error.message)
            continue
        if served.connected:
            return served
        candidates.append(served)
    if not candidates:
        raise Unreachable("; ".join(reasons), "check that the ovsdb-server of the database is running")
    return candidates[0]


def _read_status(remote: str, database: str, seconds: float) -> ServedDatabase:
    """Read the status of a database from the built-in `_Server` database (ovsdb-server(5))."""
    rows = select(remote, "_Server", {"Database": ("name", "connected", "schema")}, seconds)["Database"]
    for row in rows:
        if row["name"] == database:
            # The column keeps the former schema after a conversion, as seen with Open vSwitch 3.1.
            schema = _call(remote, "get_schema", [database], seconds) if row["schema"] else {}
            return ServedDatabase(remote, row["connected"], str(schema.get("version", "")))
    raise Unreachable(f"the server at {remote} has no database named {database}")


def _call(remote: str, method: str, params: list[Any], seconds: float) -> Any:
    first_remote = remote.partition(",")[0]
    try:
        return call(first_remote, method, params, seconds)
    except (CallFailed, CallRefused) as error:
        reason = f"the server refused the request: {error}" if isinstance(error, CallRefused) else str(error)
        raise Unreachable(
            f"cannot query the database at {first_remote}: {reason}",
            "check that the ovsdb-server of the database is running",
        ) from error


def _decode_value(value: Any) -> Any:
    """Convert a value from OVSDB's JSON encoding (RFC 7047 section 5.1) to a Python value."""
    if not isinstance(value, list) or len(value) != 2:
        return value
    kind, content = value
    if kind == "set":
        return [_decode_value(item) for item in content]
    if kind == "map":
        return {_decode_value(key): _decode_value(item) for key, item in content}
    return content


def as_list(value: Any) -> list[Any]:
    """Return the values of a set column as a list. RFC 7047 encodes a one-element set as a scalar."""
    return value if isinstance(value, list) else [value]
