"""Parse port status, port names and port counters (OFPT_PORT_STATUS, ofp_port, ofp_port_stats).

Bytes from a switch are untrusted: every length is checked before it is used.
"""

from collections.abc import Iterator
from struct import Struct

from os_ken.ofproto import ofproto_v1_4 as ofp
from os_ken.ofproto import ofproto_v1_4_parser as parser

from vswitchctl.drivers.openflow.observed import record_heads
from vswitchctl.drivers.openflow.wire import HEADER
from vswitchctl.model.state.counters import PortCounts

_PORT = Struct(ofp.OFP_PORT_PACK_STR)
_STATS = Struct(ofp.OFP_PORT_STATS_PACK_STR)

_UNKNOWN = 2**64 - 1
"""A switch reports this value for a port counter that it does not support."""

BLOCKING_SETTINGS = {
    ofp.OFPPC_NO_RECV: "no-receive",
    ofp.OFPPC_NO_FWD: "no-forward",
    ofp.OFPPC_NO_PACKET_IN: "no-packet-in",
}
"""The bits of ofp_port_config that block frames, with their names in `ovs-ofctl mod-port`."""


def reports_blocked_port(data: bytes) -> bool:
    """Check whether a port status message reports a port that has one of the `BLOCKING_SETTINGS`."""
    if len(data) < ofp.OFP_PORT_STATUS_SIZE:
        return False
    *_, config, _state = _PORT.unpack_from(data, ofp.OFP_PORT_STATUS_DESC_OFFSET)
    return any(config & bit for bit in BLOCKING_SETTINGS)


def parse_port_status(data: bytes) -> tuple[str, bool] | None:
    """Parse a port status message, and return the port's name and whether the port is up.

    Return None if the message is truncated, or if it reports an added or deleted port.
    """
    if len(data) < ofp.OFP_PORT_STATUS_SIZE or is_port_added_or_deleted(data):
        return None
    port = parser.OFPPort.parser(data[: ofp.OFP_PORT_STATUS_SIZE], ofp.OFP_PORT_STATUS_DESC_OFFSET)
    is_down = port.config & ofp.OFPPC_PORT_DOWN or port.state & ofp.OFPPS_LINK_DOWN
    return port.name.decode(errors="replace"), not is_down


def is_port_added_or_deleted(data: bytes) -> bool:
    """Check whether a port status message reports an added or deleted port."""
    return len(data) > HEADER.size and data[HEADER.size] != ofp.OFPPR_MODIFY


def parse_port_names(body: bytes) -> Iterator[tuple[str, int]]:
    """Yield the name and the number of each port. Raises MalformedReplyError if a length is invalid."""
    for head in record_heads(body, _PORT, "ofp_port", length_index=1):
        port = parser.OFPPort.parser(head, 0)
        if port.port_no <= ofp.OFPP_MAX:
            yield port.name.decode(errors="replace"), port.port_no


def parse_port_stats(body: bytes) -> Iterator[tuple[int, PortCounts]]:
    """Yield the number and the counters of each port. Raises MalformedReplyError if a length is invalid."""
    for head in record_heads(body, _STATS, "ofp_port_stats"):
        _length, number, _seconds, _nanoseconds, *counts = _STATS.unpack(head)
        if number <= ofp.OFPP_MAX:
            yield number, PortCounts(*[0 if count == _UNKNOWN else count for count in counts])
