"""Build the TCP, ICMP, ARP and neighbour discovery packets that the switch itself sends.

Input frames are untrusted. The functions return None if a frame is malformed or must not get a reply.
"""

from dataclasses import replace
from struct import unpack_from

from vswitchctl import frames
from vswitchctl.frames import Station
from vswitchctl.pipeline.ip import ICMP, ICMPV6, TCP, UDP, IpPacket, read_ip

PORT_UNREACHABLE = {4: (3, 3), 6: (1, 4)}
"""The ICMP type and code of "port unreachable", by IP version (RFC 792, RFC 4443 section 3.1)."""
PROHIBITED = {4: (3, 13), 6: (1, 1)}
"""The ICMP type and code of "communication administratively prohibited", by IP version.

See RFC 1812 section 5.2.7.1 and RFC 4443 section 3.1.
"""
TIME_EXCEEDED = {4: (11, 0), 6: (3, 0)}
"""The ICMP type and code of "time exceeded in transit", by IP version (RFC 792, RFC 4443 section 3.3)."""
NO_ROUTE = {4: (3, 0), 6: (1, 0)}
"""The ICMP type and code that report a missing route, by IP version (RFC 792, RFC 4443 section 3.1)."""

PACKET_TOO_BIG = {4: (3, 4), 6: (2, 0)}
"""The ICMP type and code of "fragmentation needed" (IPv4) and "packet too big" (IPv6).

See RFC 792, RFC 1191 section 4 and RFC 4443 section 3.2.
"""

MAX_ERROR_BYTES = {4: 576, 6: 1280}
"""The maximum size in bytes of an IP packet that contains an ICMP error, by IP version.

See RFC 1812 section 4.3.2.3 and RFC 4443 section 2.4c.
"""

_V4_ERRORS = frozenset({3, 4, 5, 11, 12})
"""The ICMPv4 types that are error messages (RFC 1122 section 3.2.2).

The types are Destination Unreachable, Source Quench, Redirect, Time Exceeded and Parameter Problem.
"""

# ICMPv6 redirects and errors (types below 128) must not trigger an error (RFC 4443 section 2.4e).
_V6_REDIRECT = 137
_V6_FIRST_INFORMATIONAL = 128


# The flag bits of the TCP header (RFC 9293 section 3.1).
_FIN = 1
_SYN = 2
_RST = 4
_ACK = 16

_MIN_TCP_HEADER_BYTES = 20
_MAX_WINDOW = 0xFFFF
_SEQUENCE_MASK = 0xFFFFFFFF


def reject(frame: bytes) -> bytes | None:
    """Return the TCP reset or ICMP error that rejects a frame on behalf of its receiver."""
    packet = read_ip(frame)
    if packet is None:
        return None
    if packet.protocol == TCP:
        return _build_reset(packet)
    error_types = PORT_UNREACHABLE if packet.protocol == UDP else PROHIBITED
    kind, code = error_types[packet.version]
    return _build_error(packet, kind, code, packet.dst_mac, packet.dst)


def acknowledgements(frame: bytes) -> tuple[bytes, bytes] | None:
    """Return two empty TCP ACKs: one from the receiver of `frame`, and one from its sender.

    The receiver's window size is unknown, so its ACK uses the maximum.
    """
    packet = read_ip(frame)
    if (
        packet is None
        or packet.protocol != TCP
        or not packet.first
        or len(packet.payload) < _MIN_TCP_HEADER_BYTES
    ):
        return None
    src_port, dst_port, seq, ack, offset, flags, window = unpack_from(">HHIIBBH", packet.payload)
    if flags & (_FIN | _SYN | _RST | _ACK) != _ACK:
        return None
    header_length = _tcp_header_bytes(offset)
    next_seq = (seq + packet.length - header_length) & _SEQUENCE_MASK
    # `_build_segment` replies to a packet, so the sender's ACK is built as a reply to the reversed packet.
    reverse = replace(packet, src=packet.dst, dst=packet.src, src_mac=packet.dst_mac, dst_mac=packet.src_mac)
    return (
        _build_segment(packet, dst_port, src_port, seq=ack, ack=next_seq, flags=_ACK, window=_MAX_WINDOW),
        _build_segment(reverse, src_port, dst_port, seq=next_seq, ack=ack, flags=_ACK, window=window),
    )


def build_reverse_segment(frame: bytes, older: int = 0) -> bytes | None:
    """Return an empty TCP ACK in reply to `frame`.

    The acknowledgement number is the frame's sequence number minus `older`.
    """
    packet = read_ip(frame)
    if (
        packet is None
        or packet.protocol != TCP
        or not _may_reply_to(packet)
        or len(packet.payload) < _MIN_TCP_HEADER_BYTES
    ):
        return None
    src_port, dst_port, seq, ack, _, flags = unpack_from(">HHIIBB", packet.payload)
    if flags & (_SYN | _RST | _ACK) != _ACK:
        return None
    acknowledged = (seq - older) & _SEQUENCE_MASK
    return _build_segment(
        packet, dst_port, src_port, seq=ack, ack=acknowledged, flags=_ACK, window=_MAX_WINDOW
    )


def icmp_error(
    frame: bytes, kind: int, code: int, source_mac: bytes, source_ip: bytes, mtu: int = 0
) -> bytes | None:
    """Return an ICMP or ICMPv6 error in reply to a frame.

    `mtu` is the MTU to report if the packet was too big.
    """
    packet = read_ip(frame)
    if packet is None or len(source_ip) != len(packet.src) or len(source_mac) != 6:
        return None
    return _build_error(packet, kind, code, source_mac, source_ip, mtu)


def build_address_request(source_mac: bytes, source_ip: bytes, target_ip: bytes) -> bytes:
    """Return an ARP request for an IPv4 address, or a neighbour solicitation for an IPv6 address.

    See RFC 826 and RFC 4861 section 4.3.
    """
    build_request = frames.arp_request if len(target_ip) == 4 else frames.neighbour_solicitation
    return build_request(Station(source_mac, source_ip), target_ip)


def address_announcement(mac: bytes, ip: bytes, *, router: bool = False) -> bytes:
    """Return a gratuitous ARP request or an unsolicited neighbour advertisement for `ip`.

    A router must set `router`, or IPv6 hosts stop using it as their default router. See RFC 5227 section 3
    and RFC 4861 section 7.2.6.
    """
    if len(ip) == 4:
        return build_address_request(mac, ip, ip)
    return frames.neighbour_advertisement(Station(mac, ip), router=router)


def _tcp_header_bytes(offset: int) -> int:
    """Decode the byte whose upper four bits hold the length of a TCP header in 32-bit words."""
    return (offset >> 4) * 4


def _may_reply_to(packet: IpPacket) -> bool:
    """Check whether a packet may get a reply.

    The packet must be unicast and have a valid source address. A fragment must be the first fragment.
    """
    # The lowest bit of the first byte marks a multicast MAC address.
    is_multicast = (packet.src_mac[0] | packet.dst_mac[0]) & 1
    if packet.version == 4:
        # The first byte is 0 for an unspecified address, 127 for loopback, and at least 224 for multicast.
        valid_addresses = 0 < packet.src[0] < 224 and packet.src[0] != 127 and packet.dst[0] < 224
    else:
        # The first byte is 0xFF for multicast, and all bytes are 0 for the unspecified address.
        valid_addresses = packet.src[0] != 0xFF and any(packet.src) and packet.dst[0] != 0xFF
    return valid_addresses and not is_multicast and packet.first


def _is_error(packet: IpPacket) -> bool:
    """Check whether a packet is or could be an ICMP error, which must not trigger another error."""
    icmp_type = packet.payload[0] if packet.payload else None
    if packet.version == 4 and packet.protocol == ICMP:
        return icmp_type is None or icmp_type in _V4_ERRORS
    if packet.version == 6 and packet.protocol == ICMPV6:
        return icmp_type is None or icmp_type < _V6_FIRST_INFORMATIONAL or icmp_type == _V6_REDIRECT
    return False


def _build_reset(packet: IpPacket) -> bytes | None:
    """Return the TCP reset with which a closed port replies to a segment (RFC 9293 section 3.10.7.1)."""
    if not _may_reply_to(packet) or len(packet.payload) < _MIN_TCP_HEADER_BYTES:
        return None
    src_port, dst_port, seq, ack, offset, flags = unpack_from(">HHIIBB", packet.payload)
    header_length = _tcp_header_bytes(offset)
    data_length = packet.length - header_length
    if flags & _RST or header_length < _MIN_TCP_HEADER_BYTES or data_length < 0:
        return None
    if flags & _ACK:
        return _build_segment(packet, dst_port, src_port, seq=ack, ack=0, flags=_RST, window=0)
    # The flags SYN and FIN each take one sequence number.
    length = data_length + bool(flags & _SYN) + bool(flags & _FIN)
    next_seq = (seq + length) & _SEQUENCE_MASK
    return _build_segment(packet, dst_port, src_port, seq=0, ack=next_seq, flags=_RST | _ACK, window=0)


def _build_segment(
    packet: IpPacket, from_port: int, to_port: int, seq: int, ack: int, flags: int, window: int
) -> bytes:
    """Return an empty TCP segment that is addressed to the sender of `packet`."""
    sender = Station(packet.dst_mac, packet.dst)
    receiver = Station(packet.src_mac, packet.src)
    ports = (from_port, to_port)
    return frames.tcp_segment(sender, receiver, ports, seq=seq, ack=ack, flags=flags, window=window)


def _build_error(
    packet: IpPacket, kind: int, code: int, source_mac: bytes, source: bytes, mtu: int = 0
) -> bytes | None:
    """Return an ICMP error that quotes the packet, or None if the standards forbid an error."""
    if not _may_reply_to(packet) or _is_error(packet):
        return None
    header_bytes = 28 if packet.version == 4 else 48  # Leave room for the IP and ICMP headers.
    quoted = packet.whole[: MAX_ERROR_BYTES[packet.version] - header_bytes]
    receiver = Station(packet.src_mac, packet.src)
    return frames.icmp_error(Station(source_mac, source), receiver, kind, code, quoted, mtu)
