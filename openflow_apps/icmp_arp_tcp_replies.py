"""Packets that the switch sends itself: TCP resets, ICMP errors, ARP, ND and gratuitous ARP. Pure.

Frames are untrusted input: no function raises on one. None means no answer, because the standards forbid one
or the frame cannot be parsed.
"""

from __future__ import annotations

from dataclasses import replace
from struct import unpack_from

from vswitchctl import frames
from vswitchctl.frames import Station
from vswitchctl.pipeline.ip import ICMP, ICMPV6, TCP, UDP, IpPacket, read_ip

PORT_UNREACHABLE = {4: (3, 3), 6: (1, 4)}
"""Version -> type and code: RFC 792; RFC 4443 section 3.1."""
PROHIBITED = {4: (3, 13), 6: (1, 1)}
"""Communication administratively prohibited: RFC 1812 section 5.2.7.1; RFC 4443 section 3.1."""
TIME_EXCEEDED = {4: (11, 0), 6: (3, 0)}
"""TTL or hop limit exceeded in transit: RFC 792; RFC 4443 section 3.3."""
NO_ROUTE = {4: (3, 0), 6: (1, 0)}
"""Net unreachable, RFC 792; no route to destination, RFC 4443 section 3.1."""

PACKET_TOO_BIG = {4: (3, 4), 6: (2, 0)}
"""Fragmentation needed and DF set, RFC 792 and RFC 1191 section 4; packet too big, RFC 4443 section 3.2."""

LONGEST = {4: 576, 6: 1280}
"""Bytes of the IP packet that holds an error: RFC 1812 section 4.3.2.3; RFC 4443 section 2.4c."""

_V4_ERRORS = frozenset({3, 4, 5, 11, 12})
"""Destination Unreachable, Source Quench, Redirect, Time Exceeded, Parameter Problem: RFC 1122 3.2.2."""

_V6_REDIRECT, _V6_FIRST_INFORMATIONAL = 137, 128
"""RFC 4443 section 2.4e: no error about a redirect, nor about an error (types below 128)."""

_FIN, _SYN, _RST, _ACK = 1, 2, 4, 16
"""RFC 9293 section 3.1."""


def reject(frame: bytes) -> bytes | None:
    """The rejection of a frame, as from its receiver: a TCP reset, else an ICMP error."""
    packet = read_ip(frame)
    if packet is None:
        return None
    if packet.protocol == TCP:
        return _reset(packet)
    kinds = PORT_UNREACHABLE if packet.protocol == UDP else PROHIBITED
    return _error(packet, *kinds[packet.version], packet.dst_mac, packet.dst)


def acknowledgements(frame: bytes) -> tuple[bytes, bytes] | None:
    """Two empty TCP segments, from this one's receiver and from its sender, that acknowledge all data so far.

    None where this one opens or ends a connection. The receiver's window is unknown, so it is the largest.
    """
    packet = read_ip(frame)
    if packet is None or packet.protocol != TCP or not packet.first or len(packet.payload) < 20:
        return None
    port, to, seq, ack, offset, flags, window = unpack_from(">HHIIBBH", packet.payload)
    if flags & (_FIN | _SYN | _RST | _ACK) != _ACK:
        return None
    after = (seq + packet.length - (offset >> 4) * 4) & 0xFFFFFFFF
    turned = replace(packet, src=packet.dst, dst=packet.src, src_mac=packet.dst_mac, dst_mac=packet.src_mac)
    return (
        _segment(packet, to, port, ack, after, _ACK, 0xFFFF),
        _segment(turned, port, to, after, ack, _ACK, window),
    )


def answered(frame: bytes, older: int = 0) -> bytes | None:
    """An empty TCP segment from the receiver of this one, as it may have sent before this one arrived.

    older: how many bytes before this segment it acknowledges. None where this one opens a connection, or
    resets it.
    """
    packet = read_ip(frame)
    if packet is None or packet.protocol != TCP or not _one_to_one(packet) or len(packet.payload) < 20:
        return None
    port, to, seq, ack, _, flags = unpack_from(">HHIIBB", packet.payload)
    if flags & (_SYN | _RST | _ACK) != _ACK:
        return None
    return _segment(packet, to, port, ack, seq - older & 0xFFFFFFFF, _ACK, 0xFFFF)


def icmp_error(
    frame: bytes, kind: int, code: int, source_mac: bytes, source_ip: bytes, mtu: int = 0
) -> bytes | None:
    """An ICMP or ICMPv6 error (by the frame's version) to the frame's sender, which quotes the frame.

    source_mac, source_ip: of the error's sender, as 6 and as 4 or 16 bytes; None where the address is of the
    other version. mtu: of the next hop, where the error is about that (path MTU discovery).
    """
    packet = read_ip(frame)
    if packet is None or len(source_ip) != len(packet.src) or len(source_mac) != 6:
        return None
    return _error(packet, kind, code, source_mac, source_ip, mtu)


def who_has(source_mac: bytes, source_ip: bytes, target_ip: bytes) -> bytes:
    """An ARP request (RFC 826) for an address of 4 bytes; a neighbour solicitation (RFC 4861 4.3) for 16."""
    build_request = frames.arp_request if len(target_ip) == 4 else frames.neighbour_solicitation
    return build_request(Station(source_mac, source_ip), target_ip)


def address_announcement(mac: bytes, ip: bytes, *, router: bool = False) -> bytes:
    """Announce to a whole network that an address is at this MAC: ARP and neighbour caches change at once.

    A gratuitous ARP request (RFC 5227 section 3) for an address of 4 bytes; an unsolicited neighbour
    advertisement (RFC 4861 section 7.2.6) for one of 16. router: the machine forwards; hosts remove one that
    advertises otherwise from their default routers.
    """
    if len(ip) == 4:
        return who_has(mac, ip, ip)
    return frames.neighbour_advertisement(Station(mac, ip), router=router)


# -- what gets no answer -----------------------------------------------------------------------------------


def _one_to_one(packet: IpPacket) -> bool:
    """Whether a packet is unicast, from a valid source, and no later fragment: no other gets an answer."""
    group = (packet.src_mac[0] | packet.dst_mac[0]) & 1
    if packet.version == 4:
        fine = 0 < packet.src[0] < 224 and packet.src[0] != 127 and packet.dst[0] < 224
    else:
        fine = packet.src[0] != 0xFF and any(packet.src) and packet.dst[0] != 0xFF
    return fine and not group and packet.first


def _is_error(packet: IpPacket) -> bool:
    """Whether a packet is an ICMP error, or could be one: no error is sent about it."""
    kind = packet.payload[0] if packet.payload else None
    if packet.version == 4 and packet.protocol == ICMP:
        return kind is None or kind in _V4_ERRORS
    if packet.version == 6 and packet.protocol == ICMPV6:
        return kind is None or kind < _V6_FIRST_INFORMATIONAL or kind == _V6_REDIRECT
    return False


# -- writing -----------------------------------------------------------------------------------------------


def _reset(packet: IpPacket) -> bytes | None:
    """The reset that a TCP segment to a closed port gets: RFC 9293 section 3.10.7.1."""
    if not _one_to_one(packet) or len(packet.payload) < 20:
        return None
    to, back_from, seq, ack, offset, flags = unpack_from(">HHIIBB", packet.payload)
    data = packet.length - (offset >> 4) * 4
    if flags & _RST or offset >> 4 < 5 or data < 0:
        return None
    if flags & _ACK:
        seq, ack, answer = ack, 0, _RST
    else:
        length = data + bool(flags & _SYN) + bool(flags & _FIN)
        seq, ack, answer = 0, (seq + length) & 0xFFFFFFFF, _RST | _ACK
    return _segment(packet, back_from, to, seq, ack, answer, 0)


def _segment(packet: IpPacket, port: int, to: int, seq: int, ack: int, flags: int, window: int) -> bytes:
    """An empty TCP segment to the sender of a packet."""
    sender, receiver = Station(packet.dst_mac, packet.dst), Station(packet.src_mac, packet.src)
    return frames.tcp_segment(sender, receiver, (port, to), seq=seq, ack=ack, flags=flags, window=window)


def _error(
    packet: IpPacket, kind: int, code: int, source_mac: bytes, source: bytes, mtu: int = 0
) -> bytes | None:
    """Return an ICMP error that quotes the packet, or None if the standards forbid an error."""
    if not _one_to_one(packet) or _is_error(packet):
        return None
    header_bytes = 28 if packet.version == 4 else 48  # The error has an IP header and an ICMP header.
    quoted = packet.whole[: LONGEST[packet.version] - header_bytes]
    receiver = Station(packet.src_mac, packet.src)
    return frames.icmp_error(Station(source_mac, source), receiver, kind, code, quoted, mtu)
