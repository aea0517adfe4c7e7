"""Read the counters of meters and queues (OpenFlow 1.4.1 sections 7.3.5.8 and 7.3.5.12).

Data from a switch is untrusted, so the parsers check every length before they use it.
"""

from collections.abc import Iterable, Mapping
from struct import Struct
from typing import NamedTuple

from os_ken.ofproto import ofproto_v1_4 as ofp
from os_ken.ofproto import ofproto_v1_4_parser as parser

from vswitchctl.drivers.openflow.channel import Channel
from vswitchctl.drivers.openflow.meters import request_multipart
from vswitchctl.drivers.openflow.observed import MalformedReplyError, record_heads, records
from vswitchctl.drivers.openflow.wire import meter_stats_request, queue_stats_request
from vswitchctl.errors import Unreachable
from vswitchctl.model.meter import COUNTERS

_METER = Struct(ofp.OFP_METER_STATS_PACK_STR)
_QUEUE = Struct(ofp.OFP_QUEUE_STATS_PACK_STR)


class MeterCount(NamedTuple):
    """The counters of one OpenFlow meter.

    - `flows` is the number of flows that use the meter.
    - `dropped` counts the packets and the bytes that the meter has dropped.
    - `seconds` is the age of the meter.
    """

    flows: int
    packets: int
    octets: int
    dropped: tuple[int, int]
    seconds: float


class QueueCount(NamedTuple):
    """The packets and bytes that a queue has sent. `errors` is the number of dropped packets."""

    packets: int
    octets: int
    errors: int


def parse_meter_counts(bodies: Iterable[bytes]) -> dict[int, MeterCount]:
    """Parse meter counters, keyed by meter ID. Raises MalformedReplyError if a length is invalid."""
    counts: dict[int, MeterCount] = {}
    for body in bodies:
        for offset, end, _ in records(body, _METER, "ofp_meter_stats", length_index=1):
            length = end - offset
            if (length - _METER.size) % ofp.OFP_METER_BAND_STATS_SIZE:
                raise MalformedReplyError(
                    f"an ofp_meter_stats structure has the invalid length of {length} bytes"
                )
            stats = parser.OFPMeterStats.parser(body, offset)
            counts[stats.meter_id] = MeterCount(
                flows=stats.flow_count,
                packets=stats.packet_in_count,
                octets=stats.byte_in_count,
                dropped=(
                    sum(band.packet_band_count for band in stats.band_stats),
                    sum(band.byte_band_count for band in stats.band_stats),
                ),
                seconds=stats.duration_sec + stats.duration_nsec / 1e9,
            )
    return counts


def usage_counts(meters: Mapping[int, MeterCount]) -> dict[int, tuple[int, int]]:
    """Return the packets and bytes that have passed each counter, and that each limit has dropped."""
    return {
        number: (meter.packets, meter.octets) if number in COUNTERS else meter.dropped
        for number, meter in meters.items()
    }


def parse_queue_counts(bodies: Iterable[bytes]) -> dict[tuple[int, int], QueueCount]:
    """Parse queue counters, keyed by port and queue. Raises MalformedReplyError if a length is invalid."""
    heads = (head for body in bodies for head in record_heads(body, _QUEUE, "ofp_queue_stats"))
    queues = (parser.OFPQueueStats.parser(head, 0) for head in heads)
    return {
        (stats.port_no, stats.queue_id): QueueCount(stats.tx_packets, stats.tx_bytes, stats.tx_errors)
        for stats in queues
    }


def read_meter_counts(channel: Channel, timeout: float) -> dict[int, MeterCount]:
    """Read the counters of a bridge's meters, keyed by meter ID. Raises Unreachable or ApplyError."""
    try:
        return parse_meter_counts(request_multipart(channel, meter_stats_request, timeout))
    except MalformedReplyError as error:
        raise _parse_error(channel, "meters", error) from error


def read_queue_counts(channel: Channel, timeout: float) -> dict[tuple[int, int], QueueCount]:
    """Read the counters of a bridge's queues, keyed by port and queue. Raises Unreachable or ApplyError."""
    try:
        return parse_queue_counts(request_multipart(channel, queue_stats_request, timeout, "queues"))
    except MalformedReplyError as error:
        raise _parse_error(channel, "queues", error) from error


def _parse_error(channel: Channel, what: str, error: MalformedReplyError) -> Unreachable:
    return Unreachable(f"cannot parse the {what} that bridge '{channel.bridge}' sent: {error}")
