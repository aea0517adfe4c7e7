"""Represent OpenFlow meters (rate limits) as bytes, so that they can be compared without parsing.

Two bytes of flags are followed by the bands, as in ofp_meter_mod (OpenFlow 1.4.1 section 7.3.4.4).
"""

from collections.abc import Mapping
from typing import NamedTuple

from vswitchctl.model.state.resources import Owner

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

INBOUND_SLOTS = RATE_TO, PACKETS_TO, COUNTER_SLOT = 2, 3, 7
"""The offsets of the meters that limit the bits and the packets that a port receives, and of `COUNTERS`."""

PACKET_IN_SLOT = 7
"""Meter IDs are allocated in blocks of eight. This offset is reserved for packet-in meters.

Each tenant has one packet-in meter. The tenant's lowest VLAN tag selects the block.
"""

COUNTERS = OURS[COUNTER_SLOT::SLOTS][4096:]
"""No VLAN tag selects these IDs. Their meters drop nothing, and count a port's traffic with the outside."""

NUMBERS = range(len(OURS) // SLOTS)
"""Meter IDs are allocated in blocks of eight. This range holds the valid block numbers.

Different topologies can use the same block, because meter IDs are local to a bridge.
"""


class Meter(NamedTuple):
    """An OpenFlow meter of a bridge, with the topology object that the meter belongs to."""

    id: int
    value: MeterValue
    owner: Owner


def meter_id(number: int, slot: int) -> int:
    """Return the OpenFlow meter ID for a block number and an offset (`slot`) in that block.

    Each rate-limited interface or uplink has a block of eight IDs.
    """
    return OURS.start + number * SLOTS + slot


def block_of(identifier: int) -> int:
    return (identifier - OURS.start) // SLOTS


def counter_id(number: int, direction: str) -> int:
    """Return the ID of a block's counter for the direction 'in' or 'out'.

    Like the blocks, the inbound counters are used from both ends. The outbound ones begin in the middle.
    """
    position = number if number < len(NUMBERS) // 2 else number - len(NUMBERS)
    if direction == "out":
        position += len(COUNTERS) // 2
    return COUNTERS[position % len(COUNTERS)]


def is_ours(identifier: int) -> bool:
    return identifier in OURS


def limits_packet_ins(identifier: int) -> bool:
    """Check whether the meter with this ID rate-limits a tenant's OpenFlow packet-in messages."""
    return identifier in OURS[PACKET_IN_SLOT::SLOTS] and identifier not in COUNTERS


def supported_meters(meters: MeterTable, highest_id: int) -> MeterTable:
    """Remove the packet-in meters whose IDs exceed the datapath's highest meter ID.

    The bridge's overall rate limit for packet-in messages still applies.
    """
    if highest_id >= OURS.stop:
        return meters
    return {
        identifier: value
        for identifier, value in meters.items()
        if identifier <= highest_id or not limits_packet_ins(identifier)
    }
