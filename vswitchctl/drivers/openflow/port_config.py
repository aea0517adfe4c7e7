"""Find and clear the settings with which OFPT_PORT_MOD blocks a port (OpenFlow 1.4.1 section 7.2.1.1)."""

from struct import Struct
from typing import Final, NamedTuple

from os_ken.ofproto import ofproto_v1_4 as ofp

from vswitchctl.drivers.openflow.channel import REPLY_TIMEOUT, Channel
from vswitchctl.drivers.openflow.meters import request_multipart
from vswitchctl.drivers.openflow.observed import record_heads
from vswitchctl.drivers.openflow.ports import BLOCKING_SETTINGS
from vswitchctl.drivers.openflow.program import error_text
from vswitchctl.drivers.openflow.wire import HEADER, VERSION, MessageType, barrier, port_names_request

_PORT: Final = Struct(ofp.OFP_PORT_PACK_STR)
_PORT_MOD: Final = Struct(ofp.OFP_PORT_MOD_PACK_STR)


class BlockedPort(NamedTuple):
    number: int
    mac: bytes
    settings: str


def read_blocked_ports(channel: Channel) -> list[BlockedPort]:
    blocked = []
    for body in request_multipart(channel, port_names_request, REPLY_TIMEOUT, "ports"):
        for head in record_heads(body, _PORT, "ofp_port", length_index=1):
            number, _length, mac, _name, config, _state = _PORT.unpack(head)
            settings = [name for bit, name in BLOCKING_SETTINGS.items() if config & bit]
            if settings:
                blocked.append(BlockedPort(number, mac, ", ".join(settings)))
    return blocked


def read_down_ports(channel: Channel) -> set[int]:
    """Return the ports that are set down or have no carrier."""
    down = set()
    for body in request_multipart(channel, port_names_request, REPLY_TIMEOUT, "ports"):
        for head in record_heads(body, _PORT, "ofp_port", length_index=1):
            number, *_, config, state = _PORT.unpack(head)
            if config & ofp.OFPPC_PORT_DOWN or state & ofp.OFPPS_LINK_DOWN:
                down.add(number)
    return down


def unblock_port(channel: Channel, port: BlockedPort) -> str:
    """Clear the blocking settings, and return the error of the switch if it refuses."""
    xid, barrier_xid = channel.reserve(2)
    mask = sum(BLOCKING_SETTINGS)
    body = _PORT_MOD.pack(port.number, port.mac, 0, mask)
    channel.send([HEADER.pack(VERSION, ofp.OFPT_PORT_MOD, HEADER.size + len(body), xid) + body])
    channel.send([barrier(barrier_xid)])
    replies = channel.replies(barrier_xid, REPLY_TIMEOUT)
    return "; ".join(error_text(reply.data) for reply in replies if reply.kind == MessageType.ERROR)
