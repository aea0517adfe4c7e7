"""Keep the rows of a replicated table in a decoded form, and decode only those that have changed.

The library `ovs` tells the indexes of a table about every row that it adds, changes or deletes, and also when
it discards all rows after a reconnect, which causes no row events (IndexedRows in ovs/db/custom_index.py).
"""

from collections.abc import Callable
from typing import Any
from uuid import UUID


class _DecodedRows[T, R]:
    """A cache that poses as a table index, so that the library `ovs` calls `add`, `remove` and `clear`."""

    columns = ()

    def __init__(self, rows: Any) -> None:
        self._changed: set[UUID] = set(rows)
        self._decoded: dict[UUID, T] = {}
        self._result: list[R] = []  # The cached result of `combine`, or empty if it is out of date.

    def add(self, row: Any) -> None:
        self._changed.add(row.uuid)

    def remove(self, row: Any) -> None:
        if row.uuid in self._decoded:
            self._changed.add(row.uuid)
        else:  # An index that nobody reads must not grow with every deleted row.
            self._changed.discard(row.uuid)

    def clear(self) -> None:
        self._changed = set(self._decoded)

    def read(self, rows: Any, decode: Callable[[Any], T | None], combine: Callable[[list[T]], R]) -> R:
        for uuid in self._changed:
            value = decode(rows[uuid]) if uuid in rows else None
            if value != self._decoded.get(uuid):
                self._result.clear()
                if value is None:
                    del self._decoded[uuid]
                else:
                    self._decoded[uuid] = value
        self._changed.clear()
        if not self._result:
            self._result.append(combine(list(self._decoded.values())))
        return self._result[0]


def read_decoded[T, R](table: Any, decode: Callable[[Any], T | None], combine: Callable[[list[T]], R]) -> R:
    """Return `combine` of the decoded rows of a table, as the same object until one of them changes.

    `decode` returns None to omit a row, and must read only that row. `combine` gets the rows in any order.
    Both must be functions of a module, because they identify the index. The caller must hold the lock of the
    replica, and the table must have no uncommitted changes.
    """
    rows = table.rows
    key = (decode, combine)
    if key not in rows.indexes:
        rows.indexes[key] = _DecodedRows[T, R](rows)
    index: _DecodedRows[T, R] = rows.indexes[key]
    return index.read(rows, decode, combine)
