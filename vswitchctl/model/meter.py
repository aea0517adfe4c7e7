"""Represent an OpenFlow meter (rate limit) as bytes, so that meters are compared without parsing.

A meter's value contains the flags (2 bytes) and then the bands in wire format (ofp_meter_mod, OpenFlow 1.4.1
section 7.3.4.4).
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
"""A mapping from each meter ID to the encoded configuration of the meter."""

OURS = range(0x10000, 0x30000)
"""The range of meter IDs that vswitchctl uses. Meters with other IDs belong to other programs.

The userspace datapath supports 262,144 meters (dpif-netdev.c). The kernel datapath supports at most 200,000
meters (DP_METER_NUM_MAX).
"""

SLOTS = 8
"""The number of meter IDs that are reserved for each interface or uplink."""

PACKET_IN_SLOT = 7
"""The last meter ID in each block of eight IDs is reserved for rate-limiting packet-in messages.

Each tenant has one packet-in meter. Its block number is derived from the tenant's lowest VLAN tag.
"""

NUMBERS = range(len(OURS) // SLOTS)
"""The valid indexes for a block of eight meter IDs.

Each rate-limited interface or uplink gets one block. Meter IDs are local to a bridge, so different topologies
can use the same index.
"""


class Meter(NamedTuple):
    """An OpenFlow meter of a bridge, with the topology object that the meter belongs to."""

    id: int
    value: MeterValue
    owner: Owner


def meter_id(number: int, slot: int) -> int:
    """Return the OpenFlow meter ID for one rate limit of an interface or uplink.

    Each interface or uplink has a block of eight IDs. `number` identifies the block, and `slot` is the offset
    within the block (0 to 7).
    """
    return OURS.start + number * SLOTS + slot


def is_ours(identifier: int) -> bool:
    return identifier in OURS


def limits_packet_ins(identifier: int) -> bool:
    """Check whether the meter with this ID rate-limits a tenant's OpenFlow packet-in messages."""
    return is_ours(identifier) and (identifier - OURS.start) % SLOTS == PACKET_IN_SLOT


def supported_meters(meters: MeterTable, highest_id: int) -> MeterTable:
    """Remove the packet-in meters whose IDs are too high for the datapath.

    This is safe, because the bridge also has an overall rate limit for packet-in messages.
    """
    if highest_id >= OURS.stop:
        return meters
    return {
        identifier: value
        for identifier, value in meters.items()
        if identifier <= highest_id or not limits_packet_ins(identifier)
    }
