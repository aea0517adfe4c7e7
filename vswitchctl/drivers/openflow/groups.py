"""Read the groups of a bridge with their counters (OpenFlow 1.4.1 sections 7.3.5.9 and 7.3.5.10)."""

from __future__ import annotations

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
_STATS = Struct(">H2xI8xQQ8x")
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


def read_groups(channel: Channel, timeout: float) -> Iterator[Group]:
    """Yield the groups of a bridge. Raises Unreachable, ApplyError and MalformedReplyError."""
    counters = {}
    for body in request_multipart(channel, group_stats_request, timeout, "groups"):
        for start, end, (_, number, packets, octets) in records(body, _STATS, "ofp_group_stats"):
            counters[number] = packets, octets, body[start + _STATS.size : end]
    for body in request_multipart(channel, group_request, timeout, "groups"):
        for start, end, (_, kind, number) in records(body, _GROUP, "ofp_group_desc"):
            packets, octets, bucket_counters = counters.get(number, (0, 0, b""))
            buckets = _parse_buckets(body[start + _GROUP.size : end], bucket_counters)
            yield Group(number, _TYPES.get(kind, str(kind)), packets, octets, tuple(buckets))


def _parse_buckets(data: bytes, counters: bytes) -> Iterator[Bucket]:
    for index, (start, end, (_, weight, port, group)) in enumerate(records(data, _BUCKET, "ofp_bucket")):
        # A bucket lacks counters if the group has changed between the two requests.
        counter_start = index * _COUNTER.size
        counter = counters[counter_start : counter_start + _COUNTER.size]
        packets, octets = _COUNTER.unpack(counter.ljust(_COUNTER.size, b"\0"))
        yield Bucket(
            weight=weight,
            watch_port=None if port == ofp.OFPP_ANY else port,
            watch_group=None if group == ofp.OFPG_ANY else group,
            actions=data[start + _BUCKET.size : end],
            packets=packets,
            octets=octets,
        )
