"""A meter (rate limit) as bytes, in the form that the switch itself compares, as with flows. No I/O.

value: flags (2 bytes) | bands as on the wire (OpenFlow 1.4.1 section 7.3.4.4, ofp_meter_mod)
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from vswitchctl.model.state.resources import Owner

__all__ = [
    "NUMBERS",
    "OURS",
    "PACKET_IN_SLOT",
    "SLOTS",
    "Meter",
    "MeterTable",
    "MeterValue",
    "is_ours",
    "limits_packet_ins",
    "meter_id",
    "supported_meters",
]

MeterValue = bytes
MeterTable = Mapping[int, MeterValue]
"""Meter id -> value."""

OURS = range(0x10000, 0x30000)
"""Ids that are ours on a bridge of ours; whatever else is there belongs to others. Datapaths differ in how
many they take: 262,144 for netdev (dpif-netdev.c), at most 200,000 for the kernel's (DP_METER_NUM_MAX)."""

SLOTS = 8
"""Maximum number of meters of an interface or uplink: so many ids are reserved for each."""

PACKET_IN_SLOT = 7
"""The slot of the meters that limit a tenant's packet-ins. Their number is the tag of one of its networks."""

NUMBERS = range(len(OURS) // SLOTS)
"""Numbers that interfaces and uplinks are given; a bridge belongs to one topology, so each starts anew."""


class Meter(NamedTuple):
    """A meter of a bridge, and its owner."""

    id: int
    value: MeterValue
    owner: Owner


def meter_id(number: int, slot: int) -> int:
    """The id of meter `slot` (0..7) of the interface or uplink with that number."""
    return OURS.start + number * SLOTS + slot


def is_ours(identifier: int) -> bool:
    return identifier in OURS


def limits_packet_ins(identifier: int) -> bool:
    """Return whether the meter with this id limits the packet-ins of a tenant."""
    return is_ours(identifier) and (identifier - OURS.start) % SLOTS == PACKET_IN_SLOT


def supported_meters(meters: MeterTable, highest_id: int) -> MeterTable:
    """Return the meters, except the tenants' packet-in meters whose ids the datapath does not accept.

    Flows still work without such a meter. The bridge's meter for controllers then limits their packet-ins.
    """
    if highest_id >= OURS.stop:
        return meters
    return {
        identifier: value
        for identifier, value in meters.items()
        if identifier <= highest_id or not limits_packet_ins(identifier)
    }
