"""Build OpenFlow 1.4 requests, mostly with the library os-ken.

For speed, three frequent messages are encoded without os-ken: flow dump requests (this module), flow-mods
(`program.py`) and packet-outs (`packets.py`). See docs/design/pipeline.md for benchmarks.
"""

from enum import IntEnum
from struct import Struct, pack
from typing import Any

from os_ken.ofproto import nicira_ext
from os_ken.ofproto import ofproto_v1_4 as ofp
from os_ken.ofproto import ofproto_v1_4_parser as parser
from os_ken.ofproto.ofproto_common import NX_EXPERIMENTER_ID
from os_ken.ofproto.ofproto_protocol import ProtocolDesc

from vswitchctl.model.meter import MeterValue

VERSION: int = ofp.OFP_VERSION

HEADER = Struct(ofp.OFP_HEADER_PACK_STR)
"""The binary format of the OpenFlow header: version, message type, length and transaction ID."""


class MessageType(IntEnum):
    """The OpenFlow message types that the driver encodes or recognizes itself, without os-ken."""

    ERROR = ofp.OFPT_ERROR
    EXPERIMENTER = ofp.OFPT_EXPERIMENTER
    PACKET_IN = ofp.OFPT_PACKET_IN
    PORT_STATUS = ofp.OFPT_PORT_STATUS
    PACKET_OUT = ofp.OFPT_PACKET_OUT
    FLOW_MOD = ofp.OFPT_FLOW_MOD
    MULTIPART_REQUEST = ofp.OFPT_MULTIPART_REQUEST
    MULTIPART_REPLY = ofp.OFPT_MULTIPART_REPLY
    BARRIER_REPLY = ofp.OFPT_BARRIER_REPLY
    REQUESTFORWARD = ofp.OFPT_REQUESTFORWARD
    BUNDLE_CONTROL = ofp.OFPT_BUNDLE_CONTROL
    BUNDLE_ADD_MESSAGE = ofp.OFPT_BUNDLE_ADD_MESSAGE


class Bundle(IntEnum):
    """The request types that open, commit or discard an OpenFlow bundle."""

    OPEN_REQUEST = ofp.OFPBCT_OPEN_REQUEST
    COMMIT_REQUEST = ofp.OFPBCT_COMMIT_REQUEST
    DISCARD_REQUEST = ofp.OFPBCT_DISCARD_REQUEST


ATOMIC_ORDERED: int = ofp.OFPBF_ATOMIC | ofp.OFPBF_ORDERED

WHOLE_COOKIE = 0xFFFFFFFFFFFFFFFF
"""The mask for an exact match of the cookie."""

GROUP_MOD_XIDS = range(0x90000000, 0x91000000)
"""The transaction IDs of the daemon's group changes, by which a session recognises them as its own."""

BUFFER_BYTES = 1 << 18
"""Large batches of OpenFlow messages are encoded in buffers of this many bytes.

A buffer of this size fits into the CPU cache. Much smaller buffers would quickly fill os-ken's send queue,
which holds only 16 buffers.
"""

# These constants from nicira-ext.h of Open vSwitch are missing in os-ken.
_NXT_CT_FLUSH_ZONE = 29
_NXPIF_NXT_PACKET_IN2 = 2

_PROTOCOL = ProtocolDesc(VERSION)
_EMPTY_MATCH = pack(">HH4x", ofp.OFPMT_OXM, 4)


def _serialize(xid: int, request: Any) -> bytes:
    request.set_xid(xid)
    request.serialize()
    return bytes(request.buf)


def message(kind: MessageType, xid: int, body: bytes = b"") -> bytes:
    """Prepend the OpenFlow header to an encoded message body."""
    return HEADER.pack(VERSION, kind, HEADER.size + len(body), xid) + body


def flow_request(xid: int, table: int = ofp.OFPTT_ALL, cookie: int = 0, mask: int = 0) -> bytes:
    """Build a request that dumps flows, filtered by table and by masked cookie.

    A request for one exact cookie is fast, because the switch indexes its flows by cookie.
    """
    body = pack(">HH4xB3xII4xQQ", ofp.OFPMP_FLOW, 0, table, ofp.OFPP_ANY, ofp.OFPG_ANY, cookie, mask)
    return message(MessageType.MULTIPART_REQUEST, xid, body + _EMPTY_MATCH)


def barrier(xid: int) -> bytes:
    """Build a barrier request, to which the switch replies after it has processed all earlier messages."""
    return _serialize(xid, parser.OFPBarrierRequest(_PROTOCOL))


def bundle_control(xid: int, bundle: int, request: Bundle) -> bytes:
    """Build the message that opens, commits or discards an atomic OpenFlow bundle."""
    return _serialize(xid, parser.OFPBundleCtrlMsg(_PROTOCOL, bundle, request, ATOMIC_ORDERED, []))


def table_request(xid: int) -> bytes:
    """Request the number of flows in each table."""
    return _serialize(xid, parser.OFPTableStatsRequest(_PROTOCOL, flags=0))


def port_names_request(xid: int) -> bytes:
    """Request the description of every port."""
    return _serialize(xid, parser.OFPPortDescStatsRequest(_PROTOCOL))


def port_request(xid: int) -> bytes:
    """Request the counters of every port."""
    return _serialize(xid, parser.OFPPortStatsRequest(_PROTOCOL, flags=0, port_no=ofp.OFPP_ANY))


def queue_stats_request(xid: int) -> bytes:
    """Request the counters of every queue of every port."""
    return _serialize(xid, parser.OFPQueueStatsRequest(_PROTOCOL))


def group_stats_request(xid: int) -> bytes:
    """Request the counters of every group."""
    return _serialize(xid, parser.OFPGroupStatsRequest(_PROTOCOL, flags=0, group_id=ofp.OFPG_ALL))


def group_request(xid: int) -> bytes:
    """Request the buckets of every group."""
    return _serialize(xid, parser.OFPGroupDescStatsRequest(_PROTOCOL))


def meter_request(xid: int) -> bytes:
    """Request the configuration of every meter."""
    return _serialize(xid, parser.OFPMeterConfigStatsRequest(_PROTOCOL))


def meter_stats_request(xid: int) -> bytes:
    """Request the counters of every meter."""
    return _serialize(xid, parser.OFPMeterStatsRequest(_PROTOCOL))


def meter_features_request(xid: int) -> bytes:
    """Request the meter features of the bridge's datapath."""
    return _serialize(xid, parser.OFPMeterFeaturesStatsRequest(_PROTOCOL))


def delete_meter(xid: int, meter_id: int) -> bytes:
    """Delete a meter and the flows that use it."""
    return _serialize(xid, parser.OFPMeterMod(_PROTOCOL, ofp.OFPMC_DELETE, flags=0, meter_id=meter_id))


def set_config(xid: int) -> bytes:
    """Build the message that makes the switch include the whole packet in each packet-in.

    A connection to a bridge's management socket receives no packet-ins until it has sent this message.
    """
    return _serialize(xid, parser.OFPSetConfig(_PROTOCOL, miss_send_len=ofp.OFPCML_NO_BUFFER))


def nicira_message(xid: int, subtype: int, body: bytes) -> bytes:
    """Build an extension message of Open vSwitch, for which os-ken has no class in OpenFlow 1.4."""
    return _serialize(xid, parser.OFPExperimenter(_PROTOCOL, NX_EXPERIMENTER_ID, subtype, body))


def flush_zone(xid: int, zone: int) -> bytes:
    """Delete all entries of a conntrack zone."""
    return nicira_message(xid, _NXT_CT_FLUSH_ZONE, pack(">6xH", zone))


def set_packet_in_format(xid: int) -> bytes:
    """Request packet-ins as NXT_PACKET_IN2, which is the only format with userdata."""
    return nicira_message(xid, nicira_ext.NXT_SET_PACKET_IN_FORMAT, pack(">I", _NXPIF_NXT_PACKET_IN2))


class _EncodedBands(parser.OFPMeterBand):  # type: ignore[misc]
    """Wraps encoded OpenFlow meter bands, so that os-ken sends the bytes unchanged and unchecked."""

    def __init__(self, data: bytes) -> None:
        super().__init__(type_=None, len_=len(data))
        self.data = data

    def serialize(self, buf: bytearray, offset: int) -> None:
        buf[offset:] = self.data


def set_meter(xid: int, meter_id: int, value: MeterValue, *, exists: bool) -> bytes:
    """Add a meter, or modify the meter if it exists."""
    command = ofp.OFPMC_MODIFY if exists else ofp.OFPMC_ADD
    # An encoded meter consists of two bytes of flags, followed by the bands.
    flags = int.from_bytes(value[:2])
    bands = [_EncodedBands(value[2:])]
    return _serialize(xid, parser.OFPMeterMod(_PROTOCOL, command, flags, meter_id, bands))


def forward_meter_and_group_mods(xid: int) -> bytes:
    """Build the message that subscribes to the meter and group changes of other connections.

    The subscription applies while this controller has the OpenFlow role "master" or "equal" (OpenFlow 1.4.1
    section 7.3.10).
    """
    mask = (1 << ofp.OFPRFR_METER_MOD) | (1 << ofp.OFPRFR_GROUP_MOD)
    reasons = parser.OFPAsyncConfigPropReasons(ofp.OFPACPT_REQUESTFORWARD_MASTER, mask=mask)
    return _serialize(xid, parser.OFPSetAsync(_PROTOCOL, [reasons]))


def monitor_request(xid: int, monitor: int) -> bytes:
    """Build the request that subscribes to notifications about added, modified and deleted flows.

    If the daemon changes a flow itself, the switch sends only an abbreviated notification.
    """
    flags = ofp.OFPFMF_ADD | ofp.OFPFMF_REMOVED | ofp.OFPFMF_MODIFY
    return _serialize(xid, parser.OFPFlowMonitorRequest(_PROTOCOL, monitor_id=monitor, monitor_flags=flags))
