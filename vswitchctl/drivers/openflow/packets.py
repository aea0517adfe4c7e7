"""Packet-ins and packet-outs, with a rate limit (meter) in the switch and a bounded queue here.

Bytes from a switch are untrusted: every length is checked before it is used. Packet-ins are answered in a
thread of their own, which serves the tenants in turn. A full queue drops the oldest packet of the tenant that
has the most packets waiting, so the session never waits.
"""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from struct import error as StructError
from struct import pack, unpack_from

from os_ken.ofproto import ofproto_v1_4 as ofp

from vswitchctl.drivers.conntrack.packets import Packets
from vswitchctl.drivers.openflow.arp_limit import ArpLimit
from vswitchctl.drivers.openflow.wire import BUFFER, HEADER, MessageType, message, set_meter
from vswitchctl.fair_queue import FairQueue
from vswitchctl.pipeline import meters
from vswitchctl.pipeline.actions import NICIRA
from vswitchctl.pipeline.fields import BY_HEADER, HAS_MASK
from vswitchctl.pipeline.punt import OFPP_CONTROLLER, SHARED, Opcode, PacketIn, PacketOut, opcode_of
from vswitchctl.pipeline.registers import PUNT_REASON, PUNT_RULE

LOG = logging.getLogger(__name__)

WAITING = 1024
"""Maximum number of queued packet-ins: about a second's worth at RATE."""

RATE, BURST = 1000, 50
"""The packets per second and the burst of a bridge's packet-ins that no tenant's meter limits. Linux limits
ICMP messages to the same values (icmp_msgs_per_sec, icmp_msgs_burst in its ip-sysctl.rst)."""

PACKET_OUT_XID = 0x80000000
"""The xid of all packet-outs, above those of requests: their errors have no waiting caller."""

_PACKET_IN2 = 30
"""NXT_PACKET_IN2 in nicira-ext.h. os-ken has no parser for this message."""

_PACKET, _TABLE, _COOKIE, _METADATA, _USERDATA = 0, 3, 4, 6, 7
"""nx_packet_in2_prop_type, nicira-ext.h."""

Handler = Callable[[PacketIn], Iterable[PacketOut]]
Send = Callable[[str, bytes], None]


def limit(xid: int, modify: bool) -> bytes:
    """Add or modify the meter that limits the packet-ins whose action names no other meter."""
    return set_meter(xid, ofp.OFPM_CONTROLLER, meters.packets(RATE, BURST), exists=modify)


def packet_out(sent: PacketOut) -> bytes:
    """OFPT_PACKET_OUT, section 7.3.6."""
    head = pack(">IIH6x", ofp.OFP_NO_BUFFER, sent.in_port, len(sent.actions))
    return message(MessageType.PACKET_OUT, PACKET_OUT_XID, head + sent.actions + sent.data)


def packet_outs(packets: Packets) -> Iterator[bytes]:
    """The same for many frames of equal length and actions, in buffers of some hundred kB."""
    if packets.bodies:
        length = len(packets.bodies[0])
        head = pack(">IIH6x", ofp.OFP_NO_BUFFER, OFPP_CONTROLLER, packets.actions)
        head = message(MessageType.PACKET_OUT, PACKET_OUT_XID, head + bytes(length))[:-length]
        step = max(1, BUFFER // (len(head) + length))
        for start in range(0, len(packets.bodies), step):
            yield head + head.join(packets.bodies[start : start + step])


def is_packet_in(kind: int, data: bytes) -> bool:
    """Whether a message is a packet-in, as NXT_PACKET_IN2 or OFPT_PACKET_IN."""
    if kind == MessageType.PACKET_IN:
        return True
    nicira = (NICIRA, _PACKET_IN2)
    return kind == MessageType.EXPERIMENTER and len(data) >= 16 and unpack_from(">II", data, 8) == nicira


def parse_packet_in(bridge: str, data: bytes) -> PacketIn | None:
    """Parse an NXT_PACKET_IN2 from an owned flow; None for any other, or malformed ones."""
    try:
        properties = dict(_properties(data[HEADER.size + 8 :]))
        userdata = properties.get(_USERDATA, b"")
        opcode = opcode_of(userdata[:2] if userdata.startswith(SHARED) else userdata)
        if opcode is None or data[1] != MessageType.EXPERIMENTER:
            return None
        packet = properties[_PACKET]
        cookie = int.from_bytes(properties.get(_COOKIE, b"")[4:], "big")
        table = int.from_bytes(properties.get(_TABLE, b"")[:1], "big")
        fields = dict(_fields(properties.get(_METADATA, b"")))
    except (StructError, LookupError, ValueError):
        return None
    if userdata.startswith(SHARED):
        table, opcode = divmod(fields.get(PUNT_REASON.field.name, 0) & PUNT_REASON.mask, 0x100)
        if opcode == Opcode.LOG:
            cookie = fields.get(PUNT_RULE.field.name, 0)
    return PacketIn(bridge, opcode, cookie, table, fields, packet, userdata[len(SHARED) :])


def _share_of(data: bytes) -> bytes:
    """Return the tenant's share of a packet-in without parsing its fields, or b"" if it names no tenant."""
    try:
        userdata = dict(_properties(data[HEADER.size + 8 :])).get(_USERDATA, b"")
    except (StructError, ValueError):
        return b""
    return userdata[len(SHARED) :] if userdata.startswith(SHARED) else b""


def _properties(data: bytes) -> Iterator[tuple[int, bytes]]:
    """(type, value) of each property. Raises StructError or ValueError where one is cut off."""
    offset = 0
    while offset < len(data):
        kind, length = unpack_from(">HH", data, offset)
        if not 4 <= length <= len(data) - offset:
            raise ValueError(
                f"an OpenFlow property has the invalid length of {length} bytes ({len(data) - offset} "
                "bytes remain in the message)"
            )
        yield kind, data[offset + 4 : offset + length]
        offset += length + 7 & ~7


def _fields(data: bytes) -> Iterator[tuple[str, int]]:
    """(name, value) of each known field, without masks. Raises StructError, ValueError if one is cut off."""
    offset = 0
    while offset < len(data):
        (header,) = unpack_from(">I", data, offset)
        length = header & 0xFF
        if offset + 4 + length > len(data):
            raise ValueError(
                f"a match field is {length} bytes long, but only {len(data) - offset - 4} bytes remain "
                "in the message"
            )
        field = BY_HEADER.get(header & ~0x1FF)
        if field is not None and length == field.length * (2 if header & HAS_MASK else 1):
            yield field.name, int.from_bytes(data[offset + 4 : offset + 4 + field.length], "big")
        offset += 4 + length


class PacketIns:
    """The queue of packet-ins, and the thread that answers them.

    handle: returns the answers; it runs in this thread alone. send(bridge, message): sends a packet-out.
    """

    def __init__(self, handle: Handler, send: Send) -> None:
        self._handle = handle
        self._send = send
        self._waiting = FairQueue[tuple[str, bytes]](WAITING)
        self._changed = threading.Condition()
        self._ending = False
        self._dropped = 0
        self.listeners: dict[int, Callable[[PacketIn], None]] = {}
        """For some opcodes, a function that receives the packet-ins instead of `handle`."""
        self._thread = threading.Thread(target=self._run, name="packet-ins", daemon=True)
        self._thread.start()

    @property
    def dropped(self) -> int:
        """Number of packet-ins dropped for newer ones."""
        with self._changed:
            return self._dropped

    @property
    def waiting(self) -> int:
        """Number of queued packet-ins."""
        with self._changed:
            return len(self._waiting)

    def put(self, bridge: str, data: bytes) -> None:
        """Queue a packet-in; called in a session's thread, and returns at once."""
        share = _share_of(data) or bridge
        with self._changed:
            if self._waiting.put(share, (bridge, data)) is not None:
                self._dropped += 1
            self._changed.notify()

    def close(self) -> None:
        """End the thread and drop the queue."""
        with self._changed:
            self._ending = True
            self._changed.notify()
        self._thread.join()

    def _run(self) -> None:
        arp_limit = ArpLimit()
        while (item := self._next()) is not None:
            packet = parse_packet_in(*item)
            if packet is None:
                continue
            if packet.opcode == Opcode.OUTER_NEIGHBOUR and not arp_limit.admit(packet, time.monotonic()):
                continue
            if (listener := self.listeners.get(packet.opcode)) is not None:
                listener(packet)
                continue
            try:
                for answer in self._handle(packet):
                    self._send(packet.bridge, packet_out(answer))
            except (StructError, LookupError, ValueError) as error:
                LOG.warning(
                    "bridge '%s': cannot reply to a packet of %d bytes: %s",
                    packet.bridge, len(packet.data), error, extra={"bridge": packet.bridge},
                )  # fmt: skip

    def _next(self) -> tuple[str, bytes] | None:
        with self._changed:
            self._changed.wait_for(lambda: self._ending or self._waiting)
            return None if self._ending else self._waiting.take()
