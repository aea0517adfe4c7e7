"""Decode the topologies in a copy of the database's rows, such as a backup."""

from collections.abc import Mapping
from typing import Any

from vswitchctl.drivers.processes.database_copy import Rows, Schema, elements
from vswitchctl.intent.replica import in_order
from vswitchctl.intent.topologies.row_decoding import to_stored
from vswitchctl.intent.topologies.rows import Part
from vswitchctl.intent.topologies.tables import TOPOLOGY, Table, Value
from vswitchctl.model.state.intent import Stored


class CopiedTopologies:
    """The topologies as users have stored them, without the joined VMs and the migrations."""

    def __init__(self, rows: Rows, schema: Schema) -> None:
        self._rows = rows
        self._schema = schema
        self._roots = {row["name"]: row for row in rows[TOPOLOGY.name].values()}
        self.names: frozenset[str] = frozenset(self._roots)

    def decode(self, name: str) -> Stored:
        """Return a topology with its numbers. Raises InvalidTopology if this release does not accept it."""
        return to_stored(self._read_part(TOPOLOGY, self._roots[name]))

    def _read_part(self, table: Table, row: Mapping[str, Any]) -> Part:
        declarations = self._schema["tables"][table.name]["columns"]
        columns = {name: _plain_value(row[name], declarations[name]["type"]) for name in table.every_column}
        parts = {}
        for held in table.holds:
            child_rows = self._rows[held.table.name]
            references = elements(row[held.column])  # A reference has the form ['uuid', UUID].
            children = [self._read_part(held.table, child_rows[uuid]) for _, uuid in references]
            parts[held.column] = in_order(held.table, children)
        return Part(table, columns, parts)


def _plain_value(encoded: Any, column_type: str | Mapping[str, Any]) -> Value:
    """Convert the value of a column (RFC 7047 section 5.1) to a scalar, a list or a dict."""
    if isinstance(column_type, str):
        return encoded
    if "value" in column_type:
        _, pairs = encoded  # The encoding is ["map", PAIRS].
        return dict(pairs)
    is_scalar = column_type.get("min", 1) == column_type.get("max", 1) == 1
    return encoded if is_scalar else sorted(elements(encoded))
