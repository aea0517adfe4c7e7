"""Read the groups of a bridge with their counters (OpenFlow 1.4.1 sections 7.3.5.9 and 7.3.5.10)."""

from collections.abc import Iterator
from struct import Struct
from typing import NamedTuple

from os_ken.ofproto import ofproto_v1_4 as ofp

from vswitchctl.drivers.openflow.channel import Channel
from vswitchctl.drivers.openflow.meters import request_multipart
from vswitchctl.drivers.openflow.observed import records
from vswitchctl.drivers.openflow.wire import group_request, group_stats_request

_GROUP = Struct(ofp.OFP_GROUP_DESC_STATS_PACK_STR)
_BUCKET = Struct(ofp.OFP_BUCKET_PACK_STR)
_STATS = Struct(">H2xI8xQQ8x")  # The length, group ID, packet count and byte count of ofp_group_stats.
_COUNTER = Struct(ofp.OFP_BUCKET_COUNTER_PACK_STR)

_TYPES = {
    ofp.OFPGT_ALL: "all",
    ofp.OFPGT_SELECT: "select",
    ofp.OFPGT_INDIRECT: "indirect",
    ofp.OFPGT_FF: "ff",
}


class Bucket(NamedTuple):
    weight: int
    watch_port: int | None
    watch_group: int | None
    actions: bytes
    packets: int
    octets: int


class Group(NamedTuple):
    number: int
    type: str
    packets: int
    octets: int
    buckets: tuple[Bucket, ...]


class _GroupCounters(NamedTuple):
    """The counters of a group. `of_buckets` holds one encoded ofp_bucket_counter for each bucket."""

    packets: int = 0
    octets: int = 0
    of_buckets: bytes = b""


def read_groups(channel: Channel, timeout: float) -> Iterator[Group]:
    """Yield the groups of a bridge. Raises Unreachable, ApplyError and MalformedReplyError."""
    counters_by_group = _read_counters(channel, timeout)
    for body in request_multipart(channel, group_request, timeout, "groups"):
        for start, end, header in records(body, _GROUP, "ofp_group_desc"):
            _length, kind, number = header
            counters = counters_by_group.get(number, _GroupCounters())
            buckets = _parse_buckets(body[start + _GROUP.size : end], counters.of_buckets)
            yield Group(
                number, _TYPES.get(kind, str(kind)), counters.packets, counters.octets, tuple(buckets)
            )


def _read_counters(channel: Channel, timeout: float) -> dict[int, _GroupCounters]:
    counters = {}
    for body in request_multipart(channel, group_stats_request, timeout, "groups"):
        for start, end, header in records(body, _STATS, "ofp_group_stats"):
            _length, number, packets, octets = header
            counters[number] = _GroupCounters(packets, octets, of_buckets=body[start + _STATS.size : end])
    return counters


def _parse_buckets(data: bytes, counters: bytes) -> Iterator[Bucket]:
    for index, (start, end, header) in enumerate(records(data, _BUCKET, "ofp_bucket")):
        _length, weight, port, group = header
        counter_start = index * _COUNTER.size
        counter = counters[counter_start : counter_start + _COUNTER.size]
        # A bucket lacks counters if the group has changed between the two requests. Zeros fill the gap.
        packets, octets = _COUNTER.unpack(counter.ljust(_COUNTER.size, b"\0"))
        yield Bucket(
            weight=weight,
            watch_port=None if port == ofp.OFPP_ANY else port,
            watch_group=None if group == ofp.OFPG_ANY else group,
            actions=data[start + _BUCKET.size : end],
            packets=packets,
            octets=octets,
        )
