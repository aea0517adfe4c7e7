"""Encode and decode the packets of the copy.

A question can send 50,000 packets, for which `frames.py` with os-ken would be too slow.
"""

import struct
from ipaddress import ip_address
from typing import Final, NamedTuple

from vswitchctl.drivers.through_host.routes import Address
from vswitchctl.model.ip_protocols import TCP, UDP

PROTOCOLS: Final = {"tcp": TCP, "udp": UDP}

_SYN: Final = 0x02
_ACK: Final = 0x10
_OPTIONS: Final = bytes.fromhex("020405a0 0402 080a0000000100000000 01 030307")
"""The MSS, SACK, timestamps and a window scale, as Linux sends them. Many firewalls drop an unusual SYN."""
_DATA_OFFSET: Final = (20 + len(_OPTIONS)) // 4 << 4
_DONT_FRAGMENT: Final = 0x4000
_HOP_LIMIT: Final = 64


class Packet(NamedTuple):
    """The first packet of a connection, or the reply to it."""

    protocol: int
    source: Address
    source_port: int
    destination: Address
    port: int
    is_reply: bool = False

    def reply(self) -> Packet:
        return Packet(
            self.protocol, self.destination, self.port, self.source, self.source_port, is_reply=True
        )

    def encode(self) -> bytes:
        """Return the Ethernet type and the packet, as in RFC 791 and RFC 8200."""
        addresses = self.source.packed + self.destination.packed
        segment = self._encode_segment(addresses)
        if self.source.version == 6:
            header = struct.pack("!IHBB", 6 << 28, len(segment), self.protocol, _HOP_LIMIT)
            return b"\x86\xdd" + header + addresses + segment
        length = 20 + len(segment)
        header = struct.pack("!BxHHHBB", 0x45, length, 0, _DONT_FRAGMENT, _HOP_LIMIT, self.protocol)
        return b"\x08\x00" + header + _checksum(header + addresses) + addresses + segment

    def _encode_segment(self, addresses: bytes) -> bytes:
        """Return a SYN or a SYN-ACK (RFC 9293), or an empty datagram (RFC 768)."""
        if self.protocol == UDP:
            before = struct.pack("!HHH", self.source_port, self.port, 8)
            after = b""
        else:
            acknowledged, flags = (2, _SYN | _ACK) if self.is_reply else (0, _SYN)
            before = struct.pack("!HHII", self.source_port, self.port, 1, acknowledged)
            before += struct.pack("!BBH", _DATA_OFFSET, flags, 64240)
            after = bytes(2) + _OPTIONS
        pseudo_header = addresses + struct.pack("!HH", self.protocol, len(before) + 2 + len(after))
        return before + _checksum(pseudo_header + before + after) + after


def _checksum(data: bytes) -> bytes:
    """Return the checksum of RFC 1071. The sum of 16-bit words equals the number modulo 65,535."""
    return (0xFFFF - int.from_bytes(data) % 0xFFFF).to_bytes(2)


def decode(data: bytes) -> Packet | None:
    """Return the TCP or UDP packet that begins with this IP header, or None for any other, or for a reset."""
    if data[0] >> 4 == 4:
        protocol, source, destination = struct.unpack_from("!9xB2x4s4s", data)
        segment = data[4 * (data[0] & 0xF) :]
    else:
        protocol, source, destination = struct.unpack_from("!6xBx16s16s", data)
        segment = data[40:]
    if protocol != UDP and not (protocol == TCP and segment[13] & _SYN):
        return None
    source_port, port = struct.unpack_from("!HH", segment)
    return Packet(protocol, ip_address(source), source_port, ip_address(destination), port)
