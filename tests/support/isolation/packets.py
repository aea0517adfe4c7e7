"""Builds frames that carry a mark, and reads the headers of the frames that arrive."""

import struct
from collections.abc import Sequence
from dataclasses import dataclass, replace
from ipaddress import IPv6Address, ip_address

from os_ken.lib.packet.packet_utils import checksum

from tests.support.isolation.model import TUNNEL_PORTS, Address
from tests.support.traffic import frames

MARK_PREFIX = b"isolation:"
DHCP_CLIENT_PORT, DHCP_SERVER_PORT, DNS_PORT = 68, 67, 53
DOT1Q, DOT1AD = 0x8100, 0x88A8

_PROTOCOL_NUMBERS = {"icmp": 1, "tcp": 6, "udp": 17, "icmpv6": 58}
_ICMP_NAMES = {
    (1, 8): "icmp",
    (58, 128): "icmpv6",
    (58, 134): "router advertisement",
    (58, 135): "neighbour solicitation",
    (58, 136): "neighbour advertisement",
}
_EXPERIMENTAL_OPTION = 253
"""A receiver skips this neighbour discovery option (RFC 4727 section 5.1.3), so it can carry the mark."""


@dataclass(frozen=True)
class Packet:
    """The outermost headers of a frame.

    The protocols `icmp` and `icmpv6` mean an echo request. In ARP and in a neighbour solicitation,
    `destination` is the address that the sender asks for.
    """

    source_mac: str
    destination_mac: str
    protocol: str
    source: Address | None = None
    destination: Address | None = None
    port: int | None = None
    tags: tuple[tuple[int, int], ...] = ()
    """Each tag is an ethertype and a VLAN ID. The outermost tag comes first."""
    vni: int | None = None
    """If this field is set, the packet has a tunnel header and an inner broadcast frame."""

    def __str__(self) -> str:
        parts = [f"{self.source_mac} > {self.destination_mac}"]
        parts += [f"tag {ethertype:#x}/{vlan}" for ethertype, vlan in self.tags]
        parts.append(
            self.protocol if self.source is None else f"{self.protocol} {self.source} > {self.destination}"
        )
        parts += [f"{name} {value}" for name, value in (("port", self.port), ("VNI", self.vni)) if value]
        return ", ".join(parts)


def link_local(mac: str) -> IPv6Address:
    """Return the link-local address that RFC 4291 appendix A derives from a MAC address."""
    raw = frames.octets(mac)
    return IPv6Address(b"\xfe\x80" + bytes(6) + bytes([raw[0] ^ 2]) + raw[1:3] + b"\xff\xfe" + raw[3:])


def advertised_prefix(mac: str) -> IPv6Address:
    """Return the /64 prefix in the router advertisements that come from a MAC address."""
    return IPv6Address(b"\xfd\xba" + frames.octets(mac) + bytes(8))


def read_mark(data: bytes) -> int | None:
    """Return the number in the mark of a frame or a datagram, or None if the data has no mark."""
    _, prefix, rest = data.partition(MARK_PREFIX)
    return int.from_bytes(rest[:4]) if prefix else None


def build(packet: Packet, number: int) -> bytes:
    """Return the frame of a packet, marked with the number."""
    mark = MARK_PREFIX + number.to_bytes(4)
    macs = packet.source_mac, packet.destination_mac
    if packet.protocol == "ethernet":
        frame = frames.ethernet(*macs, frames.EXPERIMENT, mark)
    elif packet.protocol == "arp":
        source, target = str(packet.source), str(packet.destination)
        frame = frames.arp(macs[0], op=1, sha=macs[0], spa=source, tpa=target, dst=macs[1]) + mark
    elif packet.protocol in _PROTOCOL_NUMBERS:
        wrap = frames.ipv4 if packet.source.version == 4 else frames.ipv6
        ends = str(packet.source), str(packet.destination)
        frame = wrap(*macs, *ends, _PROTOCOL_NUMBERS[packet.protocol], _transport(packet, number, mark))
    else:
        frame = _neighbour_discovery(packet, mark)
    return frame[:12] + b"".join(struct.pack("!HH", *tag) for tag in packet.tags) + frame[12:]


def _transport(packet: Packet, number: int, mark: bytes) -> bytes:
    # No probe goes to one of these source ports, so conntrack never treats a probe as a reply.
    source_port = DHCP_CLIENT_PORT if packet.port == DHCP_SERVER_PORT else 20000 + number % 40000
    if packet.protocol == "udp":
        payload = mark if packet.vni is None else _tunnel_payload(packet, mark)
        segment, offset = frames.udp(source_port, packet.port, payload), 6
    elif packet.protocol == "tcp":  # The segment is a SYN with data.
        segment, offset = (
            struct.pack("!HHIIBBHI", source_port, packet.port, 1, 0, 0x50, 2, 1000, 0) + mark,
            16,
        )
    else:
        segment, offset = (
            struct.pack("!BxxxHH", 8 if packet.protocol == "icmp" else 128, source_port, 1) + mark,
            2,
        )
    # The pseudo-headers of IPv4 and IPv6 have different layouts, but their fields add up in the same way.
    pseudo_header = packet.source.packed + packet.destination.packed
    pseudo_header += struct.pack("!HH", _PROTOCOL_NUMBERS[packet.protocol], len(segment))
    total = checksum(segment if packet.protocol == "icmp" else pseudo_header + segment) or 0xFFFF
    return segment[:offset] + total.to_bytes(2) + segment[offset + 2 :]


def _tunnel_payload(packet: Packet, mark: bytes) -> bytes:
    """Return a VXLAN (RFC 7348 section 5) or Geneve (RFC 8926 section 3.4) header and its inner frame."""
    flags = 8 << 24 if packet.port == TUNNEL_PORTS["vxlan"] else 0x6558
    inner_frame = frames.ethernet(packet.source_mac, frames.BROADCAST, frames.EXPERIMENT, mark)
    return struct.pack("!II", flags, packet.vni << 8) + inner_frame


def _neighbour_discovery(packet: Packet, mark: bytes) -> bytes:
    """Return a neighbour solicitation or a router advertisement (RFC 4861 sections 4.2, 4.3 and 4.6)."""
    options = bytes([frames.SOURCE_OPTION, 1]) + frames.octets(packet.source_mac)
    options += bytes([_EXPERIMENTAL_OPTION, 2]) + mark
    if packet.protocol == "neighbour solicitation":
        icmp_type, body = 135, frames.neighbour(str(packet.destination))
        destination = IPv6Address(IPv6Address("ff02::1:ff00:0").packed[:13] + packet.destination.packed[13:])
    else:
        icmp_type, body, destination = 134, struct.pack("!BBHII", 64, 0, 600, 0, 0), packet.destination
        options += struct.pack("!BBBBIII", 3, 4, 64, 0xC0, 600, 600, 0)
        options += advertised_prefix(packet.source_mac).packed
    macs = packet.source_mac, packet.destination_mac
    return frames.icmpv6(*macs, str(packet.source), str(destination), icmp_type, body + options)


def parse(frame: bytes, stripped_tags: Sequence[tuple[int, int]] = ()) -> list[Packet]:
    """Return the headers of a frame, followed by the headers of each frame that is tunnelled in it.

    `stripped_tags` contains the VLAN tag that the kernel has removed from the frame.
    """
    tags, offset = list(stripped_tags), 12
    while (ethertype := int.from_bytes(frame[offset : offset + 2])) in {DOT1Q, DOT1AD}:
        tags.append((ethertype, int.from_bytes(frame[offset + 2 : offset + 4]) & 0xFFF))
        offset += 4
    packet = Packet(frame[6:12].hex(":"), frame[:6].hex(":"), "ethernet", tags=tuple(tags))
    body = frame[offset + 2 :]
    if ethertype == 0x0806:
        protocol = "arp" if body[7] == 1 else "arp reply"
        source, target = ip_address(body[14:18]), ip_address(body[24:28])
        return [replace(packet, protocol=protocol, source=source, destination=target)]
    if ethertype == 0x0800:
        number, source, destination, segment = body[9], body[12:16], body[16:20], body[(body[0] & 15) * 4 :]
    elif ethertype == 0x86DD:
        number, source, destination, segment = body[6], body[8:24], body[24:40], body[40:]
    else:
        return [packet]
    packet = replace(packet, source=ip_address(source), destination=ip_address(destination))
    if number not in {6, 17}:
        return [replace(packet, protocol=_ICMP_NAMES.get((number, segment[0]), "other"))]
    packet = replace(packet, protocol="tcp" if number == 6 else "udp", port=int.from_bytes(segment[2:4]))
    if packet.protocol != "udp" or packet.port not in TUNNEL_PORTS.values():
        return [packet]
    option_bytes = (segment[8] & 0x3F) * 4 if packet.port == TUNNEL_PORTS["geneve"] else 0
    return [replace(packet, vni=int.from_bytes(segment[12:15])), *parse(segment[16 + option_bytes :])]
