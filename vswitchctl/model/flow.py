"""Represent an OpenFlow flow as two byte strings: a key and a value.

The bytes use the switch's own encoding, so 100,000 installed flows can be compared without parsing.

- The key contains the table ID (1 byte), the priority (2 bytes, big endian) and the OXM match fields. The
  fields are in Open vSwitch's order, without a match header or padding.
- The value contains the cookie (8 bytes), the idle timeout, the hard timeout and the flags (2 bytes each),
  and the instructions in wire format.

OpenFlow 1.4.1 has the same fields in a different layout in ofp_flow_mod (section 7.3.4.1) and ofp_flow_stats
(section 7.3.5.2).
"""

from collections.abc import Hashable, Iterator, Mapping
from collections.abc import Set as AbstractSet
from functools import cached_property
from typing import NamedTuple

from vswitchctl.errors import InternalError
from vswitchctl.runtime.differences import look_up_each, replaced_keys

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
    "with_reset_counts",
]

FlowKey = bytes
FlowValue = bytes
FlowTable = dict[FlowKey, FlowValue]

Entry = tuple[FlowKey, FlowValue]
"""One encoded OpenFlow flow as a (key, value) pair, either a `Flow` or a plain tuple."""


class Flow(NamedTuple):
    """An encoded OpenFlow flow, as a (key, value) pair that can be stored in a `FlowTable`."""

    key: FlowKey
    value: FlowValue


class CountedFlow(NamedTuple):
    """An installed flow with its packet and byte counters and its age in seconds."""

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


def with_reset_counts(value: FlowValue) -> FlowValue:
    """Set the flag OFPFF_RESET_COUNTS, with which a flow does not take over the counters of its predecessor.

    See OpenFlow 1.4.1 section 7.3.4.1.
    """
    # Bytes 12 and 13 hold the flags, and OFPFF_RESET_COUNTS is bit 2 of the low byte.
    low_flags = value[13] | (1 << 2)
    return value[:13] + bytes([low_flags]) + value[14:]


def with_hard_timeout(value: FlowValue, seconds: int) -> FlowValue:
    """Replace the hard timeout, which is in bytes 10 and 11."""
    return value[:10] + seconds.to_bytes(2, "big") + value[12:]


class PartedTable(Mapping[FlowKey, FlowValue]):
    """The flows of a bridge, stored in small parts.

    `apps` maps the name of each OpenFlow app to its parts, and each part is a `FlowTable` with its own ID.
    Successive versions of the table share their unchanged parts, which makes comparisons fast.
    """

    def __init__(self, apps: Mapping[str, Mapping[Hashable, FlowTable]]) -> None:
        self.apps = apps

    @cached_property
    def whole(self) -> FlowTable:
        """Return all flows in one merged table. Raise InternalError if two flows have the same key."""
        table: FlowTable = {}
        count = 0
        for part in self._parts():
            table.update(part)
            count += len(part)
        if count != len(table):
            raise InternalError(
                "the generated flow table contains several flows with the same match (number of "
                f"duplicates: {count - len(table)})"
            )
        return table

    def _parts(self) -> Iterator[FlowTable]:
        return (*parts.values() for parts in self.apps.values())

    def entries(self) -> Iterator[Entry]:
        """Iterate over all flows of the bridge in order, without merging them into one dictionary."""
        return (*part.items() for part in self._parts())

    def free_whole(self) -> None:
        """Discard the cached merged flow table, which needs 10 MB for a large bridge.

        The table is rebuilt on its next use.
        """
        self.__dict__.pop("whole", None)

    def __getitem__(self, key: FlowKey) -> FlowValue:
        return self.whole[key]

    def __iter__(self) -> Iterator[FlowKey]:
        return iter(self.whole)

    def __len__(self) -> int:
        return sum(map(len, self._parts()))

    def __eq__(self, other: object) -> bool:
        return self.whole == (other.whole if isinstance(other, PartedTable) else other)

    __hash__ = None  # type: ignore[assignment]

    def owned(self, owners: AbstractSet[bytes]) -> int:
        """Count the flows whose cookie starts with one of the 6-byte prefixes in `owners`.

        Flows are stored in parts with a common cookie prefix, so checking one flow per part is enough.
        """
        count = 0
        for part in self._parts():
            if part:
                first_value = next(iter(part.values()))
                if first_value[:6] in owners:
                    count += len(part)
        return count

    def changed_since(self, before: PartedTable) -> tuple[FlowTable, FlowTable]:
        """Return (old flows, new flows) for the parts of this table that differ from an older version."""
        old_flows: FlowTable = {}
        new_flows: FlowTable = {}
        for app in before.apps.keys() | self.apps.keys():
            old_parts = before.apps.get(app, {})
            new_parts = self.apps.get(app, {})
            if old_parts is new_parts:
                continue
            changed = replaced_keys(old_parts, new_parts)
            for flows in look_up_each(old_parts, changed).values():
                old_flows.update(flows)
            for flows in look_up_each(new_parts, changed).values():
                new_flows.update(flows)
        return old_flows, new_flows
