"""Provide a faster replacement for the OVSDB row class of the library `ovs`.

The replacement parses rows on demand, and avoids repeated conversions by storing plain Python values. For
10,000 ports, it saves about 40% of the CPU time.

This module relies on internals of `ovs`, so pyproject.toml restricts the library's version.
"""

import logging
import marshal
from bisect import bisect_left
from collections.abc import Collection, Container, Iterable, Mapping
from contextlib import suppress
from typing import Any
from uuid import UUID

from ovs.db import error, idl
from ovs.db.data import Atom, Datum
from ovs.db.types import BooleanType, IntegerType, StringType, UuidType

from vswitchctl.runtime.differences import without_keys
from vswitchctl.runtime.memo import function_cache

LOG = logging.getLogger(__name__)

_Columns: Any = getattr(idl, "ColumnDefaultDict", dict)
"""The class in which the library `ovs` stores the columns of a row."""

MAX_EAGER_SET_SIZE = 1000
"""If a column holds a set with more elements than this, the column is parsed only when it is read."""

_INVALID_VALUE_ERRORS = (error.Error, ArithmeticError, AttributeError, LookupError, TypeError, ValueError)
"""Parsing raises one of these exceptions if a value does not match the type of its column."""


_OVSDB_TYPES = {str: StringType, int: IntegerType, bool: BooleanType}

_MISSING = sentinel("_MISSING")


class PlainColumns(_Columns):  # type: ignore[misc]
    """Stores the columns of an OVSDB row as plain Python values, to save memory.

    The `Datum` objects of the library `ovs` are ten times as large, so they are created only on demand.
    Reading a missing column returns its default value.

    A map is stored as a dict, a set as a tuple, and a large set that is not parsed yet as bytes. The methods
    call `dict` directly to reach these values, because `self[name]` converts from and to a `Datum`.
    """

    __slots__ = ("_received",)

    def __init__(self, table: Any, received: dict[str, Any]) -> None:
        """Store a received row in serialized form until it is first read, which saves 80% of its memory.

        The dictionary `received` is emptied.
        """
        super().__init__(table)
        self._received: bytes | None = marshal.dumps(received)
        received.clear()

    def plain(self, name: str) -> Any:
        """Return the value of a column. Raises KeyError if the column does not exist."""
        received = self._received
        if received is not None:
            self._parse_row(marshal.loads(received))  # noqa: S302  # This process serialized these bytes.
        value: Any = dict.get(self, name, _MISSING)
        if type(value) is bytes:  # The column holds a large set that has not been parsed yet.
            self._parse_column(name, marshal.loads(value))  # noqa: S302
            value = dict.get(self, name, _MISSING)
        return self._table.defaults[name] if value is _MISSING else value

    def snapshot(self) -> bytes | dict[str, Any]:
        """Return a copy of the columns without parsing them. `snapshot_to_json` converts the copy."""
        return self._received or dict(dict.items(self))

    def apply_diff(self, name: str, diff: Datum) -> None:
        """Change a set or a map as `update2` in ovsdb-server(7) describes. Readers keep the old object."""
        apply = _apply_map_diff if diff.type.is_map() else _apply_set_diff
        dict.__setitem__(self, name, apply(self.plain(name), _from_datum(diff)))

    def replace(self, name: str, value: str | int) -> bool:
        """Set a column that holds one valid value, and return whether that has changed it."""
        is_changed = bool(self.plain(name) != value)
        dict.__setitem__(self, name, value)
        return is_changed

    def _parse_row(self, received: Mapping[str, Any]) -> None:
        """Parse the columns of a received OVSDB row.

        A column that holds a large set is skipped, and is parsed only when it is first read.
        """
        for name, value in received.items():
            # A set is encoded as ["set", ELEMENTS], and a map as ["map", PAIRS].
            if (
                type(value) is list
                and len(value) == 2
                and type(value[1]) is list
                and len(value[1]) > MAX_EAGER_SET_SIZE
            ):
                dict.__setitem__(self, name, marshal.dumps(value))
            else:
                self._parse_column(name, value)
        # Mark the row as parsed after all columns are set, because other threads may read it.
        self._received = None

    def _parse_column(self, name: str, value: Any) -> None:
        # `QuickParser` adds the attributes `kinds`, `refused` and `defaults` to the table.
        kinds = self._table.kinds
        refused = self._table.refused
        try:
            dict.__setitem__(self, name, _parse_value(kinds[name], value))
        except _INVALID_VALUE_ERRORS:
            dict.pop(self, name, None)
            column = name if name in kinds else ""  # All unknown columns share one warning.
            # Warn only once per column, so that a faulty server cannot flood the log.
            if column not in refused:
                refused.add(column)
                LOG.warning(
                    "the server sent an invalid value for column %.60s of table %s: %.200r",
                    name,
                    self._table.name,
                    value,
                )

    def __getitem__(self, name: str) -> Datum:
        return _to_datum(self._table.columns[name].type, self.plain(name))

    def __setitem__(self, name: str, datum: Datum) -> None:
        dict.__setitem__(self, name, _from_datum(datum))

    def get(self, name: str, default: Any = None) -> Any:
        try:
            return self[name]
        except KeyError:
            return default


def _apply_map_diff(old: Mapping[Any, Any], diff: Mapping[Any, Any]) -> dict[Any, Any]:
    new = {**old, **diff}
    for key, value in diff.items():
        if old.get(key) == value:
            del new[key]
    return new


def _apply_set_diff(old: tuple[Any, ...], diff: tuple[Any, ...]) -> tuple[Any, ...]:
    elements = list(old)
    for element in diff:
        index = bisect_left(elements, element)
        if index < len(elements) and elements[index] == element:
            del elements[index]
        else:
            elements.insert(index, element)
    return tuple(elements)


def _from_datum(datum: Datum) -> Any:
    kind = datum.type
    values = datum.values
    if kind.is_map():
        return {key.value: value.value for key, value in values.items()}
    if kind.is_scalar():
        return next(iter(values)).value
    return tuple(sorted(atom.value for atom in values))


def _to_datum(kind: Any, value: Any) -> Datum:
    key_type = kind.key.type
    if kind.is_map():
        value_type = kind.value.type
        return Datum(kind, {Atom(key_type, item): Atom(value_type, mapped) for item, mapped in value.items()})
    items = (value,) if kind.is_scalar() else value
    return Datum(kind, dict.fromkeys(Atom(key_type, item) for item in items))


_TRANSACTION_ATTRIBUTES = frozenset({"_changes", "_mutations", "_prereqs"})
"""The attributes in which the library `ovs` records a row's uncommitted changes (ovs/db/idl.py).

`_changes` is None if the pending transaction deletes the row.
"""


_NO_CHANGES: Mapping[str, Any] = {}


def _committed_columns(row: Any) -> PlainColumns | None:
    """Return the column values of a row, or None if the row has uncommitted changes."""
    attributes = row.__dict__
    data = attributes["_data"]
    untouched = attributes.get("_changes", _NO_CHANGES) == _NO_CHANGES and not attributes.get("_mutations")
    return data if untouched and type(data) is PlainColumns else None


class QuickRow(idl.Row):  # type: ignore[misc]
    """A faster replacement for the OVSDB row class of the Python library `ovs`.

    Reading a column skips the library's slow value conversions, unless the row has uncommitted changes.
    """

    def __init__(self, replica: Any, table: Any, uuid: UUID, data: Any, persist_uuid: bool = False) -> None:
        """Initialize the row. The dictionaries that track uncommitted changes are created on first use."""
        # Set the attributes one by one, so that Python can use compact key-sharing dicts (PEP 412).
        attributes = self.__dict__
        attributes["uuid"] = uuid
        attributes["_idl"] = replica
        attributes["_table"] = table
        attributes["_data"] = data
        attributes["_persist_uuid"] = persist_uuid

    def __getattr__(self, name: str) -> Any:
        if name in _TRANSACTION_ATTRIBUTES:
            return self.__dict__.setdefault(name, {})
        data = _committed_columns(self)
        if data is None:
            return super().__getattr__(name)
        try:
            value = data.plain(name)
        except KeyError:  # The column does not exist, so let the base class raise AttributeError.
            return super().__getattr__(name)
        python_type = type(value)
        if python_type is str or python_type is int or python_type is bool:
            return value
        column_type = data._table.columns[name].type
        if column_type.key.ref_table or (column_type.value is not None and column_type.value.ref_table):
            return self._resolve_references(column_type, value)
        # Return a copy of a set or a map, because the caller may modify it.
        if python_type is tuple:
            value = list(value)
        elif python_type is dict:
            value = dict(value)
        return value

    def _resolve_references(self, column_type: Any, value: Any) -> Any:
        """Resolve the UUIDs in a column to rows, and omit rows that the client has not received.

        The rows are in the order in which the library `ovs` would return them.
        """
        if type(value) is not tuple:
            return _to_datum(column_type, value).to_python(self._uuid_to_row)
        rows = self._idl.tables[column_type.key.ref_table.name].rows
        return [row for row in map(rows.get, value) if row is not None]

    def __setattr__(self, name: str, value: Any) -> None:
        """Write a column of the row.

        For speed, this method reads the old value only if the table has indexes to update. The base class
        reads it every time.
        """
        replica = self._idl
        if (
            self._table.rows.indexes
            or replica.readonly
            or not replica.txn
            or self._changes is None  # The pending transaction deletes this row.
        ):
            super().__setattr__(name, value)
            return
        column = self._table.columns[name]
        try:
            datum = Datum.from_python(column.type, value, _reference)
        except error.Error:
            super().__setattr__(name, value)  # The value is invalid, so let the base class log the error.
        else:
            replica.txn._write(self, column, datum)


def read_columns(row: Any, names: Iterable[str]) -> dict[str, Any]:
    """Read several columns of an OVSDB row at once, and return their values by column name.

    References to other rows are returned as UUIDs. If `row` has uncommitted changes, the references are
    returned as row objects instead.
    """
    data = _committed_columns(row)
    if data is None:
        return {name: getattr(row, name) for name in names}
    values = {}
    for name in names:
        value = data.plain(name)
        python_type = type(value)
        if python_type is tuple:
            value = list(value)
        elif python_type is dict:
            value = dict(value)
        values[name] = value
    return values


def read_references(row: Any, name: str) -> Collection[UUID]:
    """Return the sorted UUIDs of the rows that the column `name` refers to.

    The result may include rows that this client has not received from the server.
    """
    data = _committed_columns(row)
    if data is None:
        return [child.uuid for child in getattr(row, name)]
    return tuple(data.plain(name))


def snapshot_row(row: Any) -> bytes | dict[str, Any]:
    """Copy a row quickly, so that `snapshot_to_json` can convert the row without the client's lock."""
    columns: PlainColumns = row._data
    return columns.snapshot()


def snapshot_to_json(snapshot: bytes | dict[str, Any], names: Container[str] | None) -> dict[str, Any]:
    """Return the named columns of a copied row, or all columns, as in RFC 7047 section 5.1."""
    if isinstance(snapshot, bytes):
        # The row is still as the server sent it, so it is returned whole, regardless of `names`.
        return dict(marshal.loads(snapshot))  # noqa: S302  # This process serialized these bytes.
    return {name: _to_json(value) for name, value in snapshot.items() if names is None or name in names}


def _to_json(value: Any) -> Any:
    if isinstance(value, str | int | float):
        return value
    if isinstance(value, bytes):
        return marshal.loads(value)  # noqa: S302  # This process serialized these bytes.
    if isinstance(value, UUID):
        return ["uuid", str(value)]
    if isinstance(value, dict):
        return ["map", [[_to_json(key), _to_json(mapped)] for key, mapped in value.items()]]
    if value and isinstance(value[0], UUID):
        return ["set", [_uuid_to_json(uuid.int) for uuid in value]]
    return ["set", list(value)]


# Cache the results, because adding one UUID to a large set requires converting the whole set again.
@function_cache(maxsize=1 << 14)
def _uuid_to_json(number: int) -> tuple[str, str]:
    return "uuid", str(UUID(int=number))


def _reference(value: Any) -> Any:
    return value.uuid if isinstance(value, idl.Row) else value


def use_quick_rows() -> None:
    """Make the library `ovs` use the faster row class `QuickRow`.

    The change affects all OVSDB clients in this process, because the library has no per-client setting.
    """
    idl.Row = QuickRow


class QuickParser:
    """A mixin that speeds up the `ovs` client by parsing rows and default values only on demand.

    The server omits default values (ovsdb-server(7)), and the library normally fills them all in. The mixin
    overrides three private methods. If the library renames them, the client is slower but still works.
    """

    def preload_row(self, table: Any, uuid: UUID, columns: dict[str, Any]) -> None:
        """Add a row to the local copy before the server has sent any rows.

        The library deletes all rows when the server's first reply arrives (Idl.run in ovs/db/idl.py).
        """
        row = QuickRow(self, table, uuid, None)
        self._Idl__row_update(table, row, columns)
        table.rows[uuid] = row

    def _Idl__add_default(self, table: Any, row_update: Any) -> None:
        """Skip the step that fills a row with default values. Defaults are looked up on demand instead."""

    def _apply_diff(self, table: Any, row: Any, row_diff: Any) -> tuple[dict[str, Any], bool]:
        """Change plain values without converting them, and sets and maps without converting their rest.

        Return the changed columns, and whether there are any. Unlike the library's result, this one lacks the
        old values of these columns.
        """
        applied: dict[str, Any] = {}
        for name, diff in row_diff.items():
            kind = table.kinds.get(name)
            if kind is None:
                continue
            if kind.n_max > 1:
                with suppress(error.Error):  # The library reports an invalid value below.
                    row._data.apply_diff(name, Datum.from_json(kind, diff))
                    applied[name] = None
            elif kind.is_scalar() and _is_plain(kind.key, diff) and row._data.replace(name, diff):
                applied[name] = None
        others, is_changed = super()._apply_diff(table, row, without_keys(row_diff, applied))  # type: ignore[misc]
        return {**applied, **others}, is_changed or bool(applied)

    def _Idl__row_update(self, table: Any, row: Any, row_json: Any) -> bool:
        """Let the library apply a change to an existing row, but store a new row without parsing it."""
        if type(row._data) is PlainColumns:
            return bool(super()._Idl__row_update(table, row, row_json))  # type: ignore[misc]
        if not isinstance(row_json, dict):
            raise TypeError(f"the server sent an invalid row for table {table.name}: {row_json!r:.200}")
        # Cache the table's column types and defaults, because looking them up in the schema is slow.
        if "defaults" not in vars(table):
            table.kinds = {name: column.type for name, column in table.columns.items()}
            table.refused = set[str]()  # An invalid value has been logged for these columns.
            table.defaults = {name: _default(kind) for name, kind in table.kinds.items()}
        row.__dict__["_data"] = PlainColumns(table, row_json)
        # Return True to tell the library `ovs` that the database has changed.
        return True


def _default(kind: Any) -> Any:
    if kind.is_map():
        return {}
    value = kind.key.type.default
    return value if kind.is_scalar() else (value,) * kind.n_min


def _parse_value(kind: Any, value: Any) -> Any:
    """Convert a received column value to a plain Python value, with fast paths for common types."""
    # A compound value is a pair of a tag and the content, such as ["uuid", TEXT] (RFC 7047 section 5.1).
    # For example, a set is ["set", [["uuid", TEXT], ...]], and a map is ["map", [[KEY, VALUE], ...]].
    if kind.value is None:  # Only a map has a value type.
        if _is_plain(kind.key, value):
            return value if kind.is_scalar() else (value,)
        if kind.key.type is UuidType and value[0] == "uuid":
            return UUID(value[1]) if kind.is_scalar() else (UUID(value[1]),)
        if kind.key.type is UuidType and value[0] == "set":
            # The UUIDs can be sorted as strings, because ovsdb-server always writes them in lower case.
            return tuple(map(UUID, sorted([uuid for _, uuid in value[1]])))
    elif value[0] == "map" and all(
        _is_plain(kind.key, key) and _is_plain(kind.value, mapped) for key, mapped in value[1]
    ):
        return dict(value[1])
    return _from_datum(Datum.from_json(kind, value))


def _is_plain(base: Any, value: Any) -> bool:
    """Return whether `value` is a string, integer or boolean that is valid for the OVSDB type `base`."""
    if _OVSDB_TYPES.get(type(value)) is not base.type:
        return False
    if base.enum is not None:
        return any(value == atom.value for atom in base.enum.values)
    return (base.min is None or base.min <= value) and (base.max is None or value <= base.max)
