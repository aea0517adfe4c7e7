"""Replaces the rows of the library `ovs` with rows that are faster to receive, read and write.

The library converts a value three times whenever it is read, and builds the default of every column for each
row that it receives. These rows store plain Python values, and are parsed only when they are first read.

This module depends on internals of `ovs`, so pyproject.toml gives the library an upper bound. Without the
module, writing and reading 10,000 ports takes about 1.7 times the processor time.
"""

from __future__ import annotations

import logging
import marshal
from collections.abc import Iterable, Mapping
from typing import Any
from uuid import UUID

from ovs.db import error, idl
from ovs.db.data import Atom, Datum
from ovs.db.types import BooleanType, IntegerType, StringType, UuidType

LOG = logging.getLogger(__name__)

_Columns: Any = getattr(idl, "ColumnDefaultDict", dict)

LARGE = 1000
"""Number of members from which on a set is not read with the rest of its row."""

_INVALID = (error.Error, ArithmeticError, AttributeError, LookupError, TypeError, ValueError)
"""Exceptions of ovs' library, and of what is here, on a value that its column does not take."""


class PlainColumns(_Columns):  # type: ignore[misc]
    """The columns of a row as values of Python: texts, numbers, UUIDs, and of these tuples and dictionaries.

    ovs asks for a `Datum`, and gets a new one. Kept, these would take ten times the memory: each value is an
    object in a dictionary of its own. What the row lacks has its default.
    """

    __slots__ = ("_received",)

    def __init__(self, table: Any, received: dict[str, Any]) -> None:
        """received: the row as it came. Until it is read it is kept as bytes, in a fifth of the memory.

        It is emptied, so that the rows of a large update reuse the memory of the message.
        """
        super().__init__(table)
        self._received: bytes | None = marshal.dumps(received)
        received.clear()

    def plain(self, name: str) -> Any:
        """A column's value. Raises KeyError where there is none of this name."""
        received = self._received
        if received is not None:
            self._read(marshal.loads(received))  # noqa: S302  # this process has made these bytes
        value = dict.get(self, name, self)
        if type(value) is bytes:
            self._take(name, marshal.loads(value))  # noqa: S302
            value = dict.get(self, name, self)
        return self._table.defaults[name] if value is self else value

    def _read(self, received: Mapping[str, Any]) -> None:
        """Large sets stay bytes until they are asked for: a topology's row refers to all of its parts."""
        for name, value in received.items():
            if type(value) is list and len(value) == 2 and type(value[1]) is list and len(value[1]) > LARGE:
                dict.__setitem__(self, name, marshal.dumps(value))
            else:
                self._take(name, value)
        self._received = None  # not before: another thread may read this row, too

    def _take(self, name: str, value: Any) -> None:
        kinds, refused = self._table.kinds, self._table.refused
        try:
            dict.__setitem__(self, name, _received(kinds[name], value))
        except _INVALID:
            dict.pop(self, name, None)
            column = name if name in kinds else ""
            if column not in refused:  # a remote machine may send any number of them, of any length
                refused.add(column)
                LOG.warning(
                    "the server sent an invalid value for column %.60s of table %s: %.200r",
                    name,
                    self._table.name,
                    value,
                )

    def __getitem__(self, name: str) -> Datum:
        return _datum(self._table.columns[name].type, self.plain(name))

    def __setitem__(self, name: str, datum: Datum) -> None:
        dict.__setitem__(self, name, _plain(datum))

    def get(self, name: str, default: Any = None) -> Any:
        try:
            return self[name]
        except KeyError:
            return default


def _plain(datum: Datum) -> Any:
    kind, values = datum.type, datum.values
    if kind.is_map():
        return {key.value: value.value for key, value in values.items()}
    if kind.is_scalar():
        return next(iter(values)).value
    return tuple(sorted(atom.value for atom in values))


def _datum(kind: Any, value: Any) -> Datum:
    key = kind.key.type
    if kind.is_map():
        of = kind.value.type
        return Datum(kind, {Atom(key, one): Atom(of, other) for one, other in value.items()})
    return Datum(kind, dict.fromkeys(Atom(key, one) for one in ((value,) if kind.is_scalar() else value)))


_OF_TRANSACTIONS = frozenset({"_changes", "_mutations", "_prereqs"})
"""Dictionaries of a row for what a transaction does to it: ovs/db/idl.py. `_changes` None: it is deleted."""


def _committed(row: Any) -> PlainColumns | None:
    """The columns of a row that no transaction has touched, else None."""
    own = row.__dict__
    data = own["_data"]
    untouched = own.get("_changes", _NOTHING) == _NOTHING and not own.get("_mutations")
    return data if untouched and type(data) is PlainColumns else None


_NOTHING: Mapping[str, Any] = {}


class QuickRow(idl.Row):  # type: ignore[misc]
    """Reads a value at once where no transaction has touched the row."""

    def __init__(self, replica: Any, table: Any, uuid: UUID, data: Any, persist_uuid: bool = False) -> None:
        """As ovs' own, without `_OF_TRANSACTIONS`: each is made when a transaction asks for it."""
        own = self.__dict__  # one by one, so that all rows share their keys: PEP 412
        own["uuid"], own["_idl"], own["_table"] = uuid, replica, table
        own["_data"], own["_persist_uuid"] = data, persist_uuid

    def __getattr__(self, name: str) -> Any:
        if name in _OF_TRANSACTIONS:
            return self.__dict__.setdefault(name, {})
        data = _committed(self)
        if data is None:
            return super().__getattr__(name)
        try:
            value = data.plain(name)
        except KeyError:  # ovs' own raises the AttributeError
            return super().__getattr__(name)
        kind = type(value)
        if kind is str or kind is int or kind is bool:
            return value
        base = data._table.columns[name].type
        if base.key.ref_table or (base.value is not None and base.value.ref_table):
            return self._referring(base, value)
        return list(value) if kind is tuple else dict(value) if kind is dict else value

    def _referring(self, base: Any, value: Any) -> Any:
        """The rows that a column refers to, of a set in ovs' order; those that are not there are left out."""
        if type(value) is not tuple:
            return _datum(base, value).to_python(self._uuid_to_row)
        there = self._idl.tables[base.key.ref_table.name].rows
        return [row for one in value if (row := there.get(one)) is not None]

    def __setattr__(self, name: str, value: Any) -> None:
        """As ovs' own, which reads the former value first, for indexes that may have it."""
        replica = self._idl
        if self._table.rows.indexes or replica.readonly or not replica.txn or self._changes is None:
            super().__setattr__(name, value)
            return
        column = self._table.columns[name]
        try:
            datum = Datum.from_python(column.type, value, _reference)
        except error.Error:
            super().__setattr__(name, value)  # which logs it
        else:
            replica.txn._write(self, column, datum)


def read_columns(row: Any, names: Iterable[str]) -> dict[str, Any]:
    """Several columns of a row, none of which refers to others: what `getattr` gives for each."""
    data = _committed(row)
    if data is None:
        return {name: getattr(row, name) for name in names}
    found = {}
    for name in names:
        value = data.plain(name)
        kind = type(value)
        found[name] = list(value) if kind is tuple else dict(value) if kind is dict else value
    return found


def _reference(value: Any) -> Any:
    return value.uuid if isinstance(value, idl.Row) else value


def use_quick_rows() -> None:
    """Make every Idl of this process create such rows: ovs has no other place for it."""
    idl.Row = QuickRow


class QuickParser:
    """Base of an Idl that takes new rows as they come: ovsdb-server(7) leaves out columns with their default.

    Replaces two methods that are private to ovs' Idl. Where a version has none of these names, its own run.
    """

    def _Idl__add_default(self, table: Any, row_update: Any) -> None:
        """Add nothing: a column that did not come has its default."""

    def _Idl__row_update(self, table: Any, row: Any, row_json: Any) -> bool:
        if type(row._data) is PlainColumns:
            return bool(super()._Idl__row_update(table, row, row_json))  # type: ignore[misc]
        if not isinstance(row_json, dict):
            raise TypeError(f"the server sent an invalid row for table {table.name}: {row_json!r:.200}")
        if "defaults" not in vars(table):  # which all rows share; ovs looks a type up in three steps
            table.kinds = {name: column.type for name, column in table.columns.items()}
            table.refused = set[str]()
            table.defaults = {name: _default(kind) for name, kind in table.kinds.items()}
        row.__dict__["_data"] = PlainColumns(table, row_json)
        # A new row is a change also where all of its columns have their defaults: then nothing of them came.
        return True


def _default(kind: Any) -> Any:
    if kind.is_map():
        return {}
    value = kind.key.type.default
    return value if kind.is_scalar() else (value,) * kind.n_min


def _received(kind: Any, value: Any) -> Any:
    """The value of a column in a message, in the shortest way where it is one that the column takes."""
    if kind.value is None:
        if _is_plain(kind.key, value):
            return value if kind.is_scalar() else (value,)
        if kind.key.type is UuidType and value[0] == "set":
            # In the order of their numbers: ovsdb-server writes them in lower case.
            return tuple(map(UUID, sorted([one for _, one in value[1]])))
    elif value[0] == "map" and all(
        _is_plain(kind.key, one) and _is_plain(kind.value, other) for one, other in value[1]
    ):
        return dict(value[1])
    return _plain(Datum.from_json(kind, value))


def _is_plain(base: Any, value: Any) -> bool:
    """Whether it is a text or a whole number that a column of this type takes."""
    if _TYPES.get(type(value)) is not base.type:
        return False
    if base.enum is not None:
        return any(value == one.value for one in base.enum.values)
    return (base.min is None or base.min <= value) and (base.max is None or value <= base.max)


_TYPES = {str: StringType, int: IntegerType, bool: BooleanType}
