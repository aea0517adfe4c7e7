"""Encode the select groups with which a bridge shares connections among equal paths.

A group's ID is derived from its ports, so new paths get a new group. The flows then change to it atomically.
"""

from collections.abc import Collection, Sequence
from struct import pack
from typing import Final
from zlib import crc32

from vswitchctl.model.flow import FlowValue
from vswitchctl.model.group import OUR_GROUPS, GroupValue
from vswitchctl.pipeline.actions import encoded, resubmit, set_field
from vswitchctl.pipeline.flow_kinds import HEAD
from vswitchctl.pipeline.registers import OUT_PORT
from vswitchctl.pipeline.tables import FLOOD
from vswitchctl.runtime.memo import function_cache

_SELECT: Final = 1
_BUCKET_HEADER_BYTES: Final = 8
_WEIGHT_ONE: Final = pack(">HHH2x", 0, 8, 1)
"""The property OFPGBPT_WEIGHT of a bucket (OpenFlow 1.5.1 section 7.3.4.3)."""

_SELECTION_METHOD: Final = pack(">HHII4x16s", 0xFFFF, 40, 0x154D, 1, b"dp_hash")
"""The start of ntr_group_prop_selection_method (Documentation/group-selection-method-property.txt).

The default method ignores the ports of UDP, so all datagrams between two addresses would take one path.
"""

_HASH_L4: Final = 0
"""OVS_HASH_ALG_L4 hashes the addresses, the protocol and the ports, and every datapath supports it."""

_BUCKET_ID_BASE: Final = 100

_ONLY_GROUP: Final = pack(">HH4xHH", 4, 16, 22, 8)
"""The headers of an Apply-Actions instruction with one group action (OpenFlow 1.4.1 section 7.2.4)."""


def number_groups(port_lists: Collection[tuple[int, ...]]) -> dict[tuple[int, ...], int]:
    """Give a group ID to each list of output ports of one bridge."""
    numbers = {}
    used = set[int]()
    for ports in sorted(port_lists):
        offset = crc32(repr(ports).encode()) % len(OUR_GROUPS)
        while offset in used:
            offset = (offset + 1) % len(OUR_GROUPS)
        used.add(offset)
        numbers[ports] = OUR_GROUPS[offset]
    return numbers


def select_group(bridge: str, ports: Sequence[int]) -> GroupValue:
    """Return a group that sends an equal share of the connections to each item of `ports`.

    The ID of a bucket includes the number of buckets, so that a trace through one bucket reveals the others.
    For example, the first of two buckets is 200.
    """
    first_id = len(ports) * _BUCKET_ID_BASE
    buckets = b"".join(_bucket(number, port) for number, port in enumerate(ports, first_id))
    # Each bridge has its own basis, so that its hash is independent of the previous bridge's.
    method = _SELECTION_METHOD + pack(">II", _HASH_L4, crc32(bridge.encode()))
    return pack(">B5xH6x", _SELECT, len(buckets)) + buckets + method


def uses_group(value: FlowValue) -> bool:
    """Return whether the only action of a flow is one of these groups."""
    return value[HEAD:].startswith(_ONLY_GROUP)


def count_buckets(bucket_id: int) -> int:
    """Return the number of buckets in the group that has the given bucket."""
    # The limit bounds the work for a group that another program has changed.
    return min(bucket_id // _BUCKET_ID_BASE, _BUCKET_ID_BASE)


@function_cache(maxsize=1 << 14)
def _bucket(bucket_id: int, port: int) -> bytes:
    # Table flood passes a frame with an output port on, and its flows know the tables that plugins insert.
    actions = encoded(set_field(OUT_PORT.field, port), resubmit(FLOOD))
    length = _BUCKET_HEADER_BYTES + len(actions) + len(_WEIGHT_ONE)
    return pack(">HHI", length, len(actions), bucket_id) + actions + _WEIGHT_ONE
