"""Read tables of an OVSDB database once, for work that is too rare to justify a replica."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from vswitchctl.drivers.ovsidl.call import CallFailed, CallRefused, call
from vswitchctl.errors import Unreachable
from vswitchctl.time_scale import scaled

SECONDS = scaled(10.0)
"""Timeout of an answer."""

Row = Mapping[str, Any]
"""Column -> value: a set as a list, a map as a dict, a reference as the UUID's text."""


def select(
    remote: str, database: str, columns: Mapping[str, Sequence[str]], seconds: float = SECONDS
) -> dict[str, list[Row]]:
    """Table -> its rows, read in one transaction. columns: by table, '_uuid' included. Raises Unreachable."""
    operations = [
        {"op": "select", "table": table, "where": [], "columns": list(names)}
        for table, names in columns.items()
    ]
    answers = _call(remote, "transact", [database, *operations], seconds)
    rows: dict[str, list[Row]] = {}
    for table, answer in zip(columns, answers, strict=False):
        if not isinstance(answer, dict) or "rows" not in answer:
            raise Unreachable(f"the database at {remote} refused a query of table {table}: {answer}")
        rows[table] = [{name: _value(value) for name, value in row.items()} for row in answer["rows"]]
    return rows


class Served(NamedTuple):
    """A server's copy of a database. connected: whether it accepts writes; version: of its schema."""

    remote: str
    connected: bool
    version: str


def find_served(remotes: str, database: str, seconds: float = SECONDS) -> Served:
    """Of several servers, separated by commas, the first that accepts writes, else the first that answers.

    Raises Unreachable.
    """
    candidates: list[Served] = []
    reasons = []
    for remote in remotes.split(","):
        try:
            candidates.append(_served(remote, database, seconds))
        except Unreachable as error:
            reasons.append(error.message)
        else:
            if candidates[-1].connected:
                return candidates[-1]
    if not candidates:
        raise Unreachable("; ".join(reasons), "check that the ovsdb-server of the database is running")
    return candidates[0]


def _served(remote: str, database: str, seconds: float) -> Served:
    """Read the state of a database from the server's database _Server, ovsdb-server(5)."""
    rows = select(remote, "_Server", {"Database": ("name", "connected", "schema")}, seconds)["Database"]
    for row in rows:
        if row["name"] == database:
            schema = json.loads(row["schema"]) if row["schema"] else {}
            return Served(remote, row["connected"], str(schema.get("version", "")))
    raise Unreachable(f"the server at {remote} has no database named {database}")


def _call(remote: str, method: str, params: list[Any], seconds: float) -> Any:
    first = remote.partition(",")[0]
    try:
        return call(first, method, params, seconds)
    except (CallFailed, CallRefused) as error:
        what = f"the server refused the request: {error}" if isinstance(error, CallRefused) else str(error)
        raise Unreachable(
            f"cannot query the database at {first}: {what}",
            "check that the ovsdb-server of the database is running",
        ) from error


def _value(value: Any) -> Any:
    """Decode a value: RFC 7047 section 5.1."""
    if not isinstance(value, list) or len(value) != 2:
        return value
    kind, content = value
    if kind == "set":
        return [_value(item) for item in content]
    if kind == "map":
        return {_value(key): _value(item) for key, item in content}
    return content


def many(value: Any) -> list[Any]:
    """The values of a set column as a list; RFC 7047 encodes a single one as a scalar."""
    return value if isinstance(value, list) else [value]
