"""Read from a bridge that vswitchctl does not manage, in a short session for each request.

Such a bridge often allows only OpenFlow 1.3. Its statistics of flows, tables and groups have the same layout
as in 1.4, and the ports' are converted (sections 7.2.1 and 7.3.5 of OpenFlow 1.3.5 and 1.4.1).
"""

import socket
import threading
import time
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from pathlib import Path
from struct import Struct
from typing import BinaryIO, Final

from os_ken.ofproto import ofproto_v1_3 as ofp13
from os_ken.ofproto import ofproto_v1_4 as ofp

from vswitchctl.drivers.openflow.channel import REPLY_TIMEOUT, Channel
from vswitchctl.drivers.openflow.dump_portions import dump_all_flows
from vswitchctl.drivers.openflow.groups import Group, read_groups
from vswitchctl.drivers.openflow.meters import request_multipart
from vswitchctl.drivers.openflow.observed import FlowDump
from vswitchctl.drivers.openflow.ports import parse_port_stats
from vswitchctl.drivers.openflow.wire import HEADER, port_request
from vswitchctl.errors import Unreachable, UserError
from vswitchctl.model.state.counters import BridgeCounts, PortCounts

_VERSION_BITMAP: Final = Struct(">HHI")
_MULTIPART_BYTES: Final = 16
_OLD_PORT: Final = Struct(">I4x6s2x16sII24x")
_NEW_PORT: Final = Struct(ofp.OFP_PORT_PACK_STR)
_OLD_COUNTERS: Final = Struct(">I4x64s32x8s")
_NEW_COUNTERS: Final = Struct(">H2xI8s64s")


class Visitor:
    """Has the reading methods of `OpenFlowDriver` that traces and flow queries use."""

    def __init__(self, rundir: Path, datapath_ids: Mapping[str, int]) -> None:
        self._rundir = rundir
        self.datapath_id = datapath_ids.get

    def dump(self, bridge: str) -> FlowDump:
        return self.ask(bridge, lambda channel: FlowDump(dump_all_flows(channel, REPLY_TIMEOUT)))

    def groups(self, bridge: str) -> tuple[Group, ...]:
        return self.ask(bridge, lambda channel: tuple(read_groups(channel, REPLY_TIMEOUT)))

    def counters(self, bridge: str, _tables: Collection[int]) -> BridgeCounts:
        """Return the counters of the ports alone."""
        return self.ask(bridge, _read_port_counters)

    def ask[T](self, bridge: str, read: Callable[[Channel], T]) -> T:
        """Raise Unreachable, or UserError if the bridge allows neither OpenFlow 1.3 nor 1.4."""
        try:
            with socket.socket(socket.AF_UNIX) as connection, connection.makefile("rb") as stream:
                connection.settimeout(REPLY_TIMEOUT)
                connection.connect(f"{self._rundir / bridge}.mgmt")
                version = _choose_version(bridge, _receive(stream))
                connection.sendall(HEADER.pack(version, ofp.OFPT_HELLO, HEADER.size, 0))

                def send(messages: bytes | bytearray) -> bool:
                    connection.sendall(_with_version(messages, version))
                    return True

                channel = Channel(bridge, send, on_drift=lambda _: None)
                receiver = threading.Thread(target=_pass_replies, args=(stream, channel), daemon=True)
                receiver.start()
                try:
                    return read(channel)
                finally:
                    connection.shutdown(socket.SHUT_RDWR)
                    receiver.join()
        except OSError as error:
            raise Unreachable(f"cannot read bridge '{bridge}': {error}", "try again") from error


def _read_port_counters(channel: Channel) -> BridgeCounts:
    ports: dict[int, PortCounts] = {}
    for body in request_multipart(channel, port_request, REPLY_TIMEOUT, "port counters"):
        ports.update(parse_port_stats(body))
    return BridgeCounts(ports, {}, {}, time.monotonic())


def _receive(stream: BinaryIO) -> bytes:
    header = stream.read(HEADER.size)
    if len(header) < HEADER.size:
        raise ConnectionResetError("the switch has closed the connection")
    _, _, length, _ = HEADER.unpack(header)
    return header + stream.read(length - HEADER.size)


def _choose_version(bridge: str, hello: bytes) -> int:
    """Without a bitmap, a hello offers all versions up to its own (OpenFlow 1.4.1 section 6.3.1)."""
    offered = (2 << hello[0]) - 1
    if len(hello) > HEADER.size:
        _, _, offered = _VERSION_BITMAP.unpack_from(hello, HEADER.size)
    for version in (ofp.OFP_VERSION, ofp13.OFP_VERSION):
        if offered & (1 << version):
            return int(version)
    raise UserError(
        f"cannot read bridge '{bridge}', because it allows neither OpenFlow 1.3 nor 1.4",
        "start the switch without 'protocols', or add OpenFlow13 to them",
    )


def _with_version(messages: bytes | bytearray, version: int) -> bytearray:
    converted = bytearray(messages)
    start = 0
    while start < len(converted):
        converted[start] = version
        _, _, length, _ = HEADER.unpack_from(converted, start)
        start += length
    return converted


def _pass_replies(stream: BinaryIO, channel: Channel) -> None:
    with suppress(OSError):
        while True:
            message = _receive(stream)
            version, kind, _, xid = HEADER.unpack_from(message)
            if kind == ofp.OFPT_MULTIPART_REPLY and version == ofp13.OFP_VERSION:
                message = _convert_ports(message)
            if kind in (ofp.OFPT_MULTIPART_REPLY, ofp.OFPT_ERROR, ofp.OFPT_BARRIER_REPLY):
                channel.message(kind, xid, message)
    channel.lost()


def _convert_ports(reply: bytes) -> bytes:
    head = reply[:_MULTIPART_BYTES]
    body = reply[_MULTIPART_BYTES:]
    subject = int.from_bytes(head[HEADER.size : HEADER.size + 2])
    records = []
    if subject == ofp.OFPMP_PORT_DESC:
        for number, *details in _OLD_PORT.iter_unpack(body):
            records.append(_NEW_PORT.pack(number, _NEW_PORT.size, *details))
    elif subject == ofp.OFPMP_PORT_STATS:
        for number, counters, duration in _OLD_COUNTERS.iter_unpack(body):
            records.append(_NEW_COUNTERS.pack(_NEW_COUNTERS.size, number, duration, counters))
    else:
        return reply
    return head + b"".join(records)
