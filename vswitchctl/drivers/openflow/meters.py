"""Read and change the OpenFlow meters (rate limits) of a bridge.

Configure a meter before adding flows that use it. Delete those flows before deleting the meter.

The parsers check every length field, because the switch is not trusted.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field
from struct import Struct

from os_ken.ofproto import ofproto_v1_4 as ofp
from os_ken.ofproto import ofproto_v1_4_parser as parser

from vswitchctl.drivers.openflow.channel import Channel
from vswitchctl.drivers.openflow.dump_portions import bodies
from vswitchctl.drivers.openflow.observed import MalformedReplyError, records
from vswitchctl.drivers.openflow.program import error_text
from vswitchctl.drivers.openflow.wire import (
    MessageType,
    barrier,
    delete_meter,
    meter_features_request,
    meter_request,
    set_meter,
)
from vswitchctl.errors import Unreachable
from vswitchctl.model.meter import MeterValue, is_ours

_CONFIG = Struct(ofp.OFP_METER_CONFIG_PACK_STR)
"""The header of ofp_meter_config, which has the length, the flags and the ID of a meter.

The meter's bands are not decoded, because desired and observed bands are compared as bytes.
"""


@dataclass(frozen=True, slots=True)
class ObservedMeters:
    """The OpenFlow meters that exist in a bridge.

    - `owned` holds the meters that vswitchctl manages, which it recognizes by their IDs.
    - `foreign` holds the meters of other programs, without virtual meters such as OFPM_CONTROLLER.
    - `most` is the highest meter ID that the datapath accepts, or 0 if meters are not supported.
    """

    owned: Mapping[int, MeterValue] = field(default_factory=dict)
    foreign: Mapping[int, MeterValue] = field(default_factory=dict)
    most: int = 0


def parse_meter_config(bodies: Iterable[bytes], most: int = 0) -> ObservedMeters:
    """Parse the meters in multipart replies. Raises MalformedReplyError if a length is invalid."""
    owned: dict[int, MeterValue] = {}
    foreign: dict[int, MeterValue] = {}
    for body in bodies:
        for offset, end, (_, flags, identifier) in records(body, _CONFIG, "ofp_meter_config"):
            value = flags.to_bytes(2, "big") + body[offset + _CONFIG.size : end]
            if is_ours(identifier):
                owned[identifier] = value
            elif identifier <= ofp.OFPM_MAX:
                foreign[identifier] = value
    return ObservedMeters(owned, foreign, most)


def read_meters(channel: Channel, timeout: float) -> ObservedMeters:
    """Read all meters of a bridge and the highest possible meter ID. Raises Unreachable or ApplyError."""
    try:
        (features,) = request_multipart(channel, meter_features_request, timeout)
        has_meters = len(features) >= ofp.OFP_METER_FEATURES_SIZE
        maximum = parser.OFPMeterFeaturesStats.parser(features, 0).max_meter if has_meters else 0
        return parse_meter_config(request_multipart(channel, meter_request, timeout), maximum)
    except MalformedReplyError as error:
        raise Unreachable(f"cannot parse the meters that bridge '{channel.bridge}' sent: {error}") from error


def request_multipart(
    channel: Channel, request: Callable[[int], bytes], timeout: float, what: str = "meters"
) -> list[bytes]:
    """Send a multipart request and return the bodies of its replies. Raises Unreachable or ApplyError."""
    xid = channel.reserve(1).start
    channel.send([request(xid)])
    return list(bodies(channel, xid, timeout, what))


def program_meters(
    channel: Channel,
    put: Mapping[int, MeterValue],
    present: Collection[int],
    remove: Collection[int],
    timeout: float,
) -> dict[int, str]:
    """Add, modify and delete meters, and return the error for each meter ID that the switch refused.

    Raises Unreachable if the switch does not reply.
    """
    meter_ids = [*put, *remove]
    *message_xids, barrier_xid = channel.reserve(len(meter_ids) + 1)
    meter_of_xid = dict(zip(message_xids, meter_ids, strict=True))
    messages = []
    for xid, meter_id in meter_of_xid.items():
        if meter_id in put:
            messages.append(set_meter(xid, meter_id, put[meter_id], exists=meter_id in present))
        else:
            messages.append(delete_meter(xid, meter_id))
    channel.send([b"".join(messages), barrier(barrier_xid)])
    errors = {}
    for reply in channel.replies(barrier_xid, timeout):
        if reply.kind == MessageType.ERROR and reply.xid in meter_of_xid:
            errors[meter_of_xid[reply.xid]] = error_text(reply.data)
    return errors
