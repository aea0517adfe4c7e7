"""A flow as bytes: what the switch itself compares, so reading back 100,000 flows parses none of them.

key:   table_id (1 byte) | priority (2, big endian) | OXM fields in OVS's order, no header or padding
value: cookie (8) | idle_timeout (2) | hard_timeout (2) | flags (2) | instructions as on the wire
(OpenFlow 1.4.1 section 7.3.4.1 ofp_flow_mod and 7.3.5.2 ofp_flow_stats hold the same parts in other places.)
"""

from __future__ import annotations

from collections.abc import Hashable, Iterator, Mapping
from collections.abc import Set as AbstractSet
from functools import cached_property
from itertools import chain
from typing import NamedTuple

from vswitchctl.errors import InternalError

__all__ = [
    "CountedFlow",
    "Entry",
    "Flow",
    "FlowKey",
    "FlowTable",
    "FlowValue",
    "PartedTable",
    "cookie",
    "priority",
    "table_id",
]

FlowKey = bytes
FlowValue = bytes
FlowTable = dict[FlowKey, FlowValue]

Entry = tuple[FlowKey, FlowValue]
"""An entry of a `FlowTable`: a `Flow`, or a plain pair where it goes into a table anyway."""


class Flow(NamedTuple):
    """One flow: `FlowTable` entries are these pairs."""

    key: FlowKey
    value: FlowValue


class CountedFlow(NamedTuple):
    """A flow as a switch reports it: with its hit counters, and its age in seconds."""

    key: FlowKey
    value: FlowValue
    packets: int
    octets: int
    seconds: float


def table_id(key: FlowKey) -> int:
    return key[0]


def priority(key: FlowKey) -> int:
    return int.from_bytes(key[1:3], "big")


def cookie(value: FlowValue) -> int:
    return int.from_bytes(value[:8], "big")


class PartedTable(Mapping[FlowKey, FlowValue]):
    """A bridge's flows in parts. A part that did not change is the same object as before.

    As a mapping it is the union of its parts, which is made on first use.
    """

    def __init__(self, apps: Mapping[str, Mapping[Hashable, FlowTable]]) -> None:
        self.apps = apps

    @cached_property
    def whole(self) -> FlowTable:
        """Every flow. Raises InternalError where two parts have a flow of the same match."""
        table: FlowTable = {}
        count = 0
        for parts in self.apps.values():
            for part in parts.values():
                table.update(part)
                count += len(part)
        if count != len(table):
            raise InternalError(
                "the generated flow table contains several flows with the same match (number of "
                f"duplicates: {count - len(table)})"
            )
        return table

    def entries(self) -> Iterator[Entry]:
        """Every flow, in the order of `whole`, which is not made for this."""
        return chain.from_iterable(part.items() for parts in self.apps.values() for part in parts.values())

    def free_whole(self) -> None:
        """Free the union, of which a large bridge's takes 10 MB. It is made again on its next use."""
        self.__dict__.pop("whole", None)

    def __getitem__(self, key: FlowKey) -> FlowValue:
        return self.whole[key]

    def __iter__(self) -> Iterator[FlowKey]:
        return iter(self.whole)

    def __len__(self) -> int:
        return sum(len(part) for parts in self.apps.values() for part in parts.values())

    def __eq__(self, other: object) -> bool:
        return self.whole == (other.whole if isinstance(other, PartedTable) else other)

    __hash__ = None  # type: ignore[assignment]

    def owned(self, owners: AbstractSet[bytes]) -> int:
        """The number of flows of these owners, by how cookies begin (`pipeline.cookies.beginning`).

        Cost: a look at each part, for all of its flows have the same owner.
        """
        parts = (part for parts in self.apps.values() for part in parts.values() if part)
        return sum(len(part) for part in parts if next(iter(part.values()))[:6] in owners)

    def changed_since(self, before: PartedTable) -> tuple[FlowTable, FlowTable]:
        """The flows of every part that differs: as they were, and as they are.

        Cost: the parts that differ, and one look at each name of the apps that have one.
        """
        former: FlowTable = {}
        now: FlowTable = {}
        for app in before.apps.keys() | self.apps.keys():
            old, new = before.apps.get(app, {}), self.apps.get(app, {})
            if old is new:
                continue
            for name in old.keys() | new.keys():
                if old.get(name) is not new.get(name):
                    former.update(old.get(name, {}))
                    now.update(new.get(name, {}))
        return former, now
