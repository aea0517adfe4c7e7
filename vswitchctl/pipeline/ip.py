"""Parse the IP packet in an Ethernet frame, and describe frames for log messages.

Frames are untrusted input, and a malformed frame never raises an exception.
"""

from __future__ import annotations

from dataclasses import dataclass
from ipaddress import ip_address
from struct import unpack_from

from vswitchctl.model.ip_protocols import ICMP, ICMPV6, PROTOCOL_NAMES, SCTP, TCP, UDP

__all__ = [
    "ARP",
    "ETHERNET",
    "ICMP",
    "ICMPV6",
    "IPV4",
    "IPV6",
    "NAMES",
    "SCTP",
    "TCP",
    "UDP",
    "IpPacket",
    "frame_words",
    "read_ip",
    "version_of",
]

ETHERNET = 14
"""The length of an Ethernet header in bytes. Its last two bytes are the Ethertype."""

IPV4 = 0x0800
IPV6 = 0x86DD
ARP = 0x0806

NAMES = PROTOCOL_NAMES
"""Maps IP protocol numbers to the protocol names that topology files use."""

_PROTOCOLS_WITH_PORTS = frozenset({TCP, UDP, SCTP})

_EXTENSIONS = frozenset({0, 43, 60})
"""The IPv6 extension headers for hop-by-hop options, routing and destination options.

Their length field counts units of 8 bytes, and excludes the first unit (RFC 8200 section 4).
"""
_FRAGMENT = 44
_MAX_EXTENSIONS = 8

_MIN_IPV4_HEADER_BYTES = 20
_IPV6_HEADER_BYTES = 40

# The bits of the 16-bit fragment field that hold the fragment's offset.
_IPV4_FRAGMENT_OFFSET = 0x1FFF
_IPV6_FRAGMENT_OFFSET = 0xFFF8


@dataclass(frozen=True, slots=True)
class IpPacket:
    """A parsed IP packet.

    - `whole` is the IP header and the payload, without Ethernet padding.
    - `length` is the payload length according to the IP header.
    - `payload` is shorter than `length` if the frame was truncated.
    - `first` is true for an unfragmented packet and for a first fragment.
    """

    version: int
    src_mac: bytes
    dst_mac: bytes
    src: bytes
    dst: bytes
    protocol: int
    whole: bytes
    payload: bytes
    length: int
    first: bool


def version_of(frame: bytes) -> int | None:
    """Return the IP version of a frame (4 or 6), or None for a non-IP frame."""
    return {IPV4: 4, IPV6: 6}.get(int.from_bytes(frame[12:ETHERNET], "big"))


def read_ip(frame: bytes) -> IpPacket | None:
    """Parse the IP packet in an Ethernet frame. Return None for a non-IP frame or truncated headers."""
    version = version_of(frame)
    if version is None:
        return None
    read = _read_v4 if version == 4 else _read_v6
    return read(src_mac=frame[6:12], dst_mac=frame[:6], ip=frame[ETHERNET:])


def _read_v4(src_mac: bytes, dst_mac: bytes, ip: bytes) -> IpPacket | None:
    # The first byte holds the version, and the header's length in 32-bit words (RFC 791 section 3.1).
    if len(ip) < _MIN_IPV4_HEADER_BYTES or (ip[0] >> 4) != 4:
        return None
    header_length = (ip[0] & 0x0F) * 4
    total_length, fragment = unpack_from(">H2xH", ip, 2)
    if not _MIN_IPV4_HEADER_BYTES <= header_length <= min(total_length, len(ip)):
        return None
    packet = ip[:total_length]
    return IpPacket(
        version=4,
        src_mac=src_mac,
        dst_mac=dst_mac,
        src=ip[12:16],
        dst=ip[16:20],
        protocol=ip[9],
        whole=packet,
        payload=packet[header_length:],
        length=total_length - header_length,
        first=(fragment & _IPV4_FRAGMENT_OFFSET) == 0,
    )


def _read_v6(src_mac: bytes, dst_mac: bytes, ip: bytes) -> IpPacket | None:
    if len(ip) < _IPV6_HEADER_BYTES or (ip[0] >> 4) != 6:
        return None
    (length,) = unpack_from(">H", ip, 4)
    packet = ip[: _IPV6_HEADER_BYTES + length]
    upper = _find_upper_layer(packet)
    if upper is None:
        return None
    protocol, offset, first = upper
    return IpPacket(
        version=6,
        src_mac=src_mac,
        dst_mac=dst_mac,
        src=ip[8:24],
        dst=ip[24:40],
        protocol=protocol,
        whole=packet,
        payload=packet[offset:],
        length=_IPV6_HEADER_BYTES + length - offset,
        first=first,
    )


def _find_upper_layer(whole: bytes) -> tuple[int, int, bool] | None:
    """Skip the IPv6 extension headers, and return (upper-layer protocol, offset, first).

    `first` is true for an unfragmented packet and for a first fragment. Return None if the extension headers
    are truncated or too numerous.
    """
    protocol = whole[6]  # The field Next Header, which is also the first byte of each extension header.
    offset = _IPV6_HEADER_BYTES
    first = True
    for _ in range(_MAX_EXTENSIONS):
        if protocol not in _EXTENSIONS and protocol != _FRAGMENT:
            return protocol, offset, first
        if offset + 8 > len(whole):
            return None
        if protocol == _FRAGMENT:
            (fragment,) = unpack_from(">H", whole, offset + 2)
            first = (fragment & _IPV6_FRAGMENT_OFFSET) == 0
            protocol = whole[offset]
            offset += 8
            if not first:
                return protocol, offset, False
        else:
            protocol = whole[offset]
            offset += 8 + 8 * whole[offset + 1]
    return None


def frame_words(frame: bytes) -> str:
    """Describe a frame for a log message, for example as 'tcp 10.1.0.21:40000 > 10.1.0.11:80'."""
    packet = read_ip(frame)
    if packet is None:
        return _describe_other_frame(frame)
    src = str(ip_address(packet.src))
    dst = str(ip_address(packet.dst))
    name = NAMES.get(packet.protocol, f"protocol {packet.protocol}")
    if not packet.first:
        return f"{name} {src} > {dst} (non-first fragment)"
    if packet.protocol in _PROTOCOLS_WITH_PORTS and len(packet.payload) >= 4:
        src_port, dst_port = unpack_from(">HH", packet.payload)
        if packet.version == 6:
            src = f"[{src}]"
            dst = f"[{dst}]"
        return f"{name} {src}:{src_port} > {dst}:{dst_port}"
    if packet.protocol in (ICMP, ICMPV6) and len(packet.payload) >= 2:
        return f"{name} type {packet.payload[0]} code {packet.payload[1]} {src} > {dst}"
    return f"{name} {src} > {dst}"


def _describe_other_frame(frame: bytes) -> str:
    if len(frame) < ETHERNET:
        return f"a frame of {len(frame)} bytes"
    ethertype = int.from_bytes(frame[12:ETHERNET], "big")
    known_names = {ARP: "arp", IPV4: "truncated IPv4 packet", IPV6: "truncated IPv6 packet"}
    name = known_names.get(ethertype, f"ethertype 0x{ethertype:04x}")
    return f"{name} {frame[6:12].hex(':')} > {frame[:6].hex(':')}"
