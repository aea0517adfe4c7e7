"""Parse the IP packet in an Ethernet frame, and describe frames for log messages.

Frames are untrusted input, and a malformed frame never raises an exception.
"""

from dataclasses import dataclass
from ipaddress import ip_address
from struct import unpack_from
from typing import NamedTuple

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

_DST_MAC = slice(0, 6)
_SRC_MAC = slice(6, 12)
_ETHERTYPE = slice(12, ETHERNET)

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
_EXTENSION_UNIT_BYTES = 8
"""The length of a fragment header, and the minimum length of every other extension header."""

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
    return {IPV4: 4, IPV6: 6}.get(int.from_bytes(frame[_ETHERTYPE], "big"))


def read_ip(frame: bytes) -> IpPacket | None:
    """Parse the IP packet in an Ethernet frame. Return None for a non-IP frame or truncated headers."""
    version = version_of(frame)
    if version is None:
        return None
    read = _read_v4 if version == 4 else _read_v6
    return read(src_mac=frame[_SRC_MAC], dst_mac=frame[_DST_MAC], ip=frame[ETHERNET:])


def _read_v4(src_mac: bytes, dst_mac: bytes, ip: bytes) -> IpPacket | None:
    # The header has these fields (RFC 791 section 3.1):
    #   byte 0       the version (4 bits), and the header's length in 32-bit words (4 bits)
    #   bytes 2-3    the total length
    #   bytes 6-7    the flags and the fragment offset
    #   byte 9       the protocol
    #   bytes 12-19  the source and destination addresses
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
    # The header has these fields (RFC 8200 section 3):
    #   byte 0      the version (the upper 4 bits)
    #   bytes 4-5   the length of everything after this header
    #   bytes 8-39  the source and destination addresses
    if len(ip) < _IPV6_HEADER_BYTES or (ip[0] >> 4) != 6:
        return None
    (length,) = unpack_from(">H", ip, 4)
    packet = ip[: _IPV6_HEADER_BYTES + length]
    upper = _find_upper_layer(packet)
    if upper is None:
        return None
    return IpPacket(
        version=6,
        src_mac=src_mac,
        dst_mac=dst_mac,
        src=ip[8:24],
        dst=ip[24:40],
        protocol=upper.protocol,
        whole=packet,
        payload=packet[upper.offset :],
        length=_IPV6_HEADER_BYTES + length - upper.offset,
        first=upper.first,
    )


class _UpperLayer(NamedTuple):
    """The protocol of an IPv6 packet's payload, and the offset at which that payload begins."""

    protocol: int
    offset: int
    first: bool
    """True for an unfragmented packet and for a first fragment."""


def _find_upper_layer(whole: bytes) -> _UpperLayer | None:
    """Skip the IPv6 extension headers. Return None if they are truncated or too numerous."""
    protocol = whole[6]  # The field Next Header, which is also the first byte of each extension header.
    offset = _IPV6_HEADER_BYTES
    for _ in range(_MAX_EXTENSIONS):
        if protocol not in _EXTENSIONS and protocol != _FRAGMENT:
            return _UpperLayer(protocol, offset, first=True)
        if offset + _EXTENSION_UNIT_BYTES > len(whole):
            return None
        next_protocol = whole[offset]
        if protocol == _FRAGMENT:
            (fragment,) = unpack_from(">H", whole, offset + 2)
            offset += _EXTENSION_UNIT_BYTES
            if fragment & _IPV6_FRAGMENT_OFFSET:  # Only the first fragment contains further headers.
                return _UpperLayer(next_protocol, offset, first=False)
        else:
            further_units = whole[offset + 1]
            offset += (1 + further_units) * _EXTENSION_UNIT_BYTES
        protocol = next_protocol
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
        icmp_type, icmp_code = packet.payload[:2]
        return f"{name} type {icmp_type} code {icmp_code} {src} > {dst}"
    return f"{name} {src} > {dst}"


def _describe_other_frame(frame: bytes) -> str:
    if len(frame) < ETHERNET:
        return f"a frame of {len(frame)} bytes"
    ethertype = int.from_bytes(frame[_ETHERTYPE], "big")
    known_names = {ARP: "arp", IPV4: "truncated IPv4 packet", IPV6: "truncated IPv6 packet"}
    name = known_names.get(ethertype, f"ethertype 0x{ethertype:04x}")
    return f"{name} {frame[_SRC_MAC].hex(':')} > {frame[_DST_MAC].hex(':')}"
