"""Update a large set of UUIDs in an OVSDB column without creating an object for each unchanged UUID."""

from __future__ import annotations

from bisect import bisect_left
from functools import cached_property
from typing import Any
from uuid import UUID

from ovs.db.data import Atom, Datum
from ovs.db.types import UuidType


class UuidSet(Datum):  # type: ignore[misc]  # noqa: PLW1641  # A datum is mutable, so it has no hash.
    """An OVSDB column value that holds a sorted set of UUIDs.

    The library `ovs` normally wraps each UUID in an `Atom` object. This class creates these objects only on
    demand. To add a UUID, the library only copies, updates and compares the set, which works without them.
    """

    def __init__(self, kind: Any, uuids: tuple[UUID, ...]) -> None:
        self.type = kind
        self._uuids = uuids

    @cached_property
    def values(self) -> dict[Any, None]:
        return dict.fromkeys(Atom(UuidType, uuid) for uuid in self._uuids)

    @property
    def uuids(self) -> tuple[UUID, ...]:
        """Return the sorted UUIDs, including any changes that the library has made to `values`."""
        return tuple(sorted(atom.value for atom in self.values)) if "values" in vars(self) else self._uuids

    def copy(self) -> UuidSet:
        return UuidSet(self.type, self.uuids)

    def diff(self, datum: Datum) -> UuidSet:
        """Add the UUIDs of `datum` that this set lacks, and remove the UUIDs that both sets have."""
        uuids = list(self.uuids)
        for atom in datum.values:
            index = bisect_left(uuids, atom.value)
            if index < len(uuids) and uuids[index] == atom.value:
                del uuids[index]
            else:
                uuids.insert(index, atom.value)
        self.__dict__.pop("values", None)
        self._uuids = tuple(uuids)
        return self

    def __eq__(self, other: object) -> Any:
        return self.uuids == other.uuids if isinstance(other, UuidSet) else super().__eq__(other)
