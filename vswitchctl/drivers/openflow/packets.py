"""Receive OpenFlow packet-in messages and send packet-out messages.

The switch limits the rate of packet-ins. The daemon has one queue per tenant, and serves the queues
round-robin. On overload, it drops the oldest packet of the longest queue instead of blocking.

The parsers check every length field, because the switch is not trusted.
"""

import logging
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from struct import error as StructError
from struct import pack, unpack_from

from os_ken.ofproto import ofproto_v1_4 as ofp

from vswitchctl.drivers.conntrack.packets import Packets
from vswitchctl.drivers.openflow.arp_limit import ArpLimit, asks_whole_network
from vswitchctl.drivers.openflow.wire import BUFFER_BYTES, HEADER, MessageType, message, set_meter
from vswitchctl.pipeline import meters
from vswitchctl.pipeline.actions import NICIRA
from vswitchctl.pipeline.fields import BY_HEADER, HAS_MASK
from vswitchctl.pipeline.punt import OFPP_CONTROLLER, SHARED, Opcode, PacketIn, PacketOut, opcode_of
from vswitchctl.pipeline.registers import PUNT_REASON, PUNT_RULE
from vswitchctl.runtime.fair_queue import FairQueue

LOG = logging.getLogger(__name__)

MAX_QUEUED_PACKET_INS = 1024
"""The capacity of the packet-in queue, enough for about one second at the default rate limit."""

# The default limit on a bridge's packet-ins: packets per second, and burst size. The values are copied from
# Linux's ICMP rate limit (icmp_msgs_per_sec and icmp_msgs_burst in ip-sysctl.rst). A tenant can have a
# separate limit.
RATE = 1000
BURST = 50

PACKET_OUT_XID = 0x80000000
"""The OpenFlow transaction ID of every packet-out.

Packet-outs do not need unique IDs, because the daemon expects no reply. All other requests use lower IDs.
"""

_PACKET_IN2 = 30
"""The subtype of the message NXT_PACKET_IN2 (nicira-ext.h), for which os-ken has no parser."""

# The property types of an NXT_PACKET_IN2 message (nx_packet_in2_prop_type in nicira-ext.h).
_PACKET = 0
_TABLE = 3
_COOKIE = 4
_METADATA = 6
_USERDATA = 7

Handler = Callable[[PacketIn], Iterable[PacketOut]]
Send = Callable[[str, bytes], None]


def limit(xid: int, modify: bool) -> bytes:
    """Build the meter-mod message that sets a bridge's default rate limit for packet-ins."""
    return set_meter(xid, ofp.OFPM_CONTROLLER, meters.packets(RATE, BURST), exists=modify)


def packet_out(sent: PacketOut) -> bytes:
    """Encode an OFPT_PACKET_OUT message (OpenFlow 1.4.1 section 7.3.6)."""
    head = pack(">IIH6x", ofp.OFP_NO_BUFFER, sent.in_port, len(sent.actions))
    return message(MessageType.PACKET_OUT, PACKET_OUT_XID, head + sent.actions + sent.data)


def packet_outs(packets: Packets) -> Iterator[bytes]:
    """Encode packet-out messages of equal size, and yield them in chunks of a few hundred kB."""
    if packets.bodies:
        length = len(packets.bodies[0])
        actions_length = packets.actions
        fixed_fields = pack(">IIH6x", ofp.OFP_NO_BUFFER, OFPP_CONTROLLER, actions_length)
        # All messages start with the same bytes, so encode one with a blank body and cut that body off.
        template = message(MessageType.PACKET_OUT, PACKET_OUT_XID, fixed_fields + bytes(length))
        head = template[:-length]
        step = max(1, BUFFER_BYTES // (len(head) + length))
        for start in range(0, len(packets.bodies), step):
            yield head + head.join(packets.bodies[start : start + step])


def is_packet_in(kind: int, data: bytes) -> bool:
    """Return whether a message is a packet-in of type NXT_PACKET_IN2 or OFPT_PACKET_IN."""
    if kind == MessageType.PACKET_IN:
        return True
    nicira = (NICIRA, _PACKET_IN2)
    return kind == MessageType.EXPERIMENTER and len(data) >= 16 and unpack_from(">II", data, 8) == nicira


def parse_packet_in(bridge: str, data: bytes) -> PacketIn | None:
    """Parse a packet-in (NXT_PACKET_IN2) that one of vswitchctl's flows sent to the daemon.

    Return None if the message is malformed, has a different format, or comes from another program's flow.
    """
    try:
        properties = dict(_parse_properties(data[HEADER.size + 8 :]))
        userdata = properties.get(_USERDATA, b"")
        names_tenant = userdata.startswith(SHARED)
        opcode = opcode_of(SHARED if names_tenant else userdata)
        if opcode is None or data[1] != MessageType.EXPERIMENTER:
            return None
        packet = properties[_PACKET]
        # Four bytes of padding precede the cookie.
        cookie = int.from_bytes(properties.get(_COOKIE, b"")[4:], "big")
        table = int.from_bytes(properties.get(_TABLE, b"")[:1], "big")
        fields = dict(_parse_fields(properties.get(_METADATA, b"")))
    except StructError, LookupError, ValueError:
        return None
    if names_tenant:
        # Userdata that starts with SHARED names a tenant. The table and the opcode are then in a register, as
        # its high and its low byte.
        table, opcode = divmod(fields.get(PUNT_REASON.field.name, 0) & PUNT_REASON.mask, 0x100)
        if opcode == Opcode.LOG:
            cookie = fields.get(PUNT_RULE.field.name, 0)
    return PacketIn(bridge, opcode, cookie, table, fields, packet, userdata[len(SHARED) :])


def _read_tenant_key(data: bytes) -> bytes:
    """Return the ID of the tenant that a packet-in belongs to, or b"" if there is none.

    The daemon uses the ID to queue each tenant's packets separately.
    """
    try:
        userdata = dict(_parse_properties(data[HEADER.size + 8 :])).get(_USERDATA, b"")
    except StructError, ValueError:
        return b""
    return userdata[len(SHARED) :] if userdata.startswith(SHARED) else b""


def _parse_properties(data: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the type and the value of each property of a packet-in.

    Raises StructError or ValueError if a property is truncated.
    """
    offset = 0
    while offset < len(data):
        kind, length = unpack_from(">HH", data, offset)
        if not 4 <= length <= len(data) - offset:
            raise ValueError(
                f"an OpenFlow property has the invalid length of {length} bytes ({len(data) - offset} "
                "bytes remain in the message)"
            )
        yield kind, data[offset + 4 : offset + length]
        offset += (length + 7) & ~7  # A property is padded to a multiple of 8 bytes.


def _parse_fields(data: bytes) -> Iterator[tuple[str, int]]:
    """Yield the name and the value of each known match field, and ignore masks.

    Raises StructError or ValueError if a field is truncated.
    """
    offset = 0
    while offset < len(data):
        (header,) = unpack_from(">I", data, offset)
        length = header & 0xFF
        if offset + 4 + length > len(data):
            raise ValueError(
                f"a match field is {length} bytes long, but only {len(data) - offset - 4} bytes remain "
                "in the message"
            )
        # The low 9 bits of the header hold the length and the mask flag, and do not identify the field.
        field = BY_HEADER.get(header & ~0x1FF)
        if field is not None and length == field.length * (2 if header & HAS_MASK else 1):
            yield field.name, int.from_bytes(data[offset + 4 : offset + 4 + field.length], "big")
        offset += 4 + length


def _notify(listener: Callable[[PacketIn], None], packet: PacketIn) -> None:
    try:
        listener(packet)
    except Exception:  # The other listeners need the packet, and the thread must go on replying.
        LOG.exception(
            "bridge '%s': a listener failed on a packet", packet.bridge, extra={"bridge": packet.bridge}
        )


class PacketIns:
    """A queue of packet-ins, with a worker thread that handles the queued packets.

    - `handle(packet)` returns the frames to send in reply. Only the worker thread calls it.
    - `send(bridge, message)` sends a packet-out to the switch.
    """

    def __init__(self, handle: Handler, send: Send) -> None:
        self._handle = handle
        self._send = send
        self._waiting = FairQueue[tuple[str, bytes]](MAX_QUEUED_PACKET_INS)
        self._changed = threading.Condition()
        self._ending = False
        self._dropped = 0
        self._arp_limit = ArpLimit()
        self.listeners: list[tuple[int, Callable[[PacketIn], None]]] = []
        """Pairs of an opcode and a callback. Packets with other opcodes go to the default handler."""
        self._thread = threading.Thread(target=self._run, name="packet-ins", daemon=True)
        self._thread.start()

    @property
    def dropped(self) -> int:
        """Return the number of packet-ins that were dropped because the queue was full."""
        with self._changed:
            return self._dropped

    @property
    def waiting(self) -> int:
        """Return the number of queued packet-ins."""
        with self._changed:
            return len(self._waiting)

    def exhausted_requests(self) -> dict[tuple[str, int], float]:
        """Return a copy of `ArpLimit.exhausted`. Copying a dict is atomic, so any thread may ask."""
        return self._arp_limit.exhausted.copy()

    def put(self, bridge: str, data: bytes) -> None:
        """Queue a packet-in without blocking. The thread of an OpenFlow session calls this method."""
        queue_key = _read_tenant_key(data) or bridge
        with self._changed:
            evicted = self._waiting.put(queue_key, (bridge, data))
            if evicted is not None:
                self._dropped += 1
            self._changed.notify()

    def close(self) -> None:
        """Stop the handler thread, and discard the queued packet-ins."""
        with self._changed:
            self._ending = True
            self._changed.notify()
        self._thread.join()

    def _run(self) -> None:
        while (item := self._next()) is not None:
            packet = parse_packet_in(*item)
            if packet is None:
                continue
            if asks_whole_network(packet) and not self._arp_limit.admit(packet, time.monotonic()):
                continue
            listeners = [listener for kind, listener in tuple(self.listeners) if kind == packet.opcode]
            if listeners:
                for listener in listeners:
                    _notify(listener, packet)
                continue
            try:
                for reply in self._handle(packet):
                    self._send(packet.bridge, packet_out(reply))
            except (StructError, LookupError, ValueError) as error:
                LOG.warning(
                    "bridge '%s': cannot reply to a packet of %d bytes: %s",
                    packet.bridge,
                    len(packet.data),
                    error,
                    extra={"bridge": packet.bridge},
                )

    def _next(self) -> tuple[str, bytes] | None:
        with self._changed:
            self._changed.wait_for(lambda: self._ending or self._waiting)
            return None if self._ending else self._waiting.take()
