"""Recognise the frames that concern a probe. They come from guests, and are untrusted.

A probe carries its token as the sequence number of a SYN or as the data of an echo request, because NAT
changes neither. The low 16 bits are also the echo's sequence number, which an ICMP error quotes.
"""

import socket
import struct
from ipaddress import ip_address
from typing import Any, Final, NamedTuple

from vswitchctl.diagnostics.tracing.packet import ACK, RST, SYN
from vswitchctl.drivers.netlink import classic_bpf as bpf
from vswitchctl.drivers.netlink.classic_bpf import Instruction
from vswitchctl.model.ip_protocols import ICMP, ICMPV6, TCP
from vswitchctl.model.views.probe import Sighting

MAX_FRAME_BYTES: Final = 256
_VLAN, _ARP, _IPV4, _IPV6 = 0x8100, 0x0806, 0x0800, 0x86DD

# These are the types of RFC 792, RFC 4443 and RFC 4861.
_ECHOES: Final = {ICMP: {8: "probe", 0: "echo-reply"}, ICMPV6: {128: "probe", 129: "echo-reply"}}
_ERROR_TYPES: Final = {ICMP: (3, 11, 12), ICMPV6: (1, 2, 3, 4)}
_ERRORS: Final = {
    ICMP: {(3, 0): "no route", (3, 1): "host unreachable", (3, 3): "port unreachable",
           (3, 4): "packet too big", (3, 9): "prohibited", (3, 10): "prohibited", (3, 13): "prohibited"},
    ICMPV6: {(1, 0): "no route", (1, 1): "prohibited", (1, 3): "host unreachable", (1, 4): "port unreachable",
             (1, 5): "prohibited", (2, 0): "packet too big"},
}  # fmt: skip
_SOLICITATION, _ADVERTISEMENT = 135, 136


def build_filter(token: int, *, is_ipv4: bool) -> bytes:
    """Select ARP, ICMP and the probe's TCP segments, so that a busy guest does not fill the socket."""
    ethertype, protocol, tcp, icmp = (_IPV4, 23, 34, ICMP) if is_ipv4 else (_IPV6, 20, 54, ICMPV6)
    return bpf.assemble(
        [
            Instruction(bpf.SET_X, 0),
            Instruction(bpf.LOAD_HALF, 12),
            Instruction(bpf.IF_EQUAL, _VLAN, otherwise="untagged"),
            Instruction(bpf.SET_X, 4),
            "untagged",
            Instruction(bpf.LOAD_HALF_AFTER_X, 12),
            Instruction(bpf.IF_EQUAL, _ARP, then="receive"),
            Instruction(bpf.IF_EQUAL, ethertype, otherwise="ignore"),
            Instruction(bpf.LOAD_BYTE_AFTER_X, protocol),
            Instruction(bpf.IF_EQUAL, icmp, then="receive"),
            Instruction(bpf.IF_EQUAL, socket.IPPROTO_FRAGMENT, then="receive"),
            Instruction(bpf.IF_EQUAL, TCP, otherwise="ignore"),
            Instruction(bpf.LOAD_WORD_AFTER_X, tcp + 4),
            Instruction(bpf.IF_EQUAL, token, then="receive"),
            Instruction(bpf.IF_EQUAL, token + 1, then="receive"),
            Instruction(bpf.LOAD_WORD_AFTER_X, tcp + 8),
            Instruction(bpf.IF_EQUAL, token + 1, otherwise="ignore"),
            "receive",
            Instruction(bpf.RETURN, MAX_FRAME_BYTES),
            "ignore",
            Instruction(bpf.RETURN, 0),
        ]
    )


class _Datagram(NamedTuple):
    source: str
    destination: str
    protocol: int
    payload: bytes
    is_fragment: bool


def recognise(frame: bytes, token: int) -> Sighting | None:
    """Return what a frame means for the probe with this token, or None. This never raises an error."""
    try:
        start = 18 if int.from_bytes(frame[12:14]) == _VLAN else 14
        (ethertype,) = struct.unpack_from("!H", frame, start - 2)
        fields = _read_packet(ethertype, frame[start:], token)
    except struct.error:  # The frame is cut short.
        return None
    if not fields:
        return None
    macs: dict[str, Any] = {"destination_mac": frame[:6].hex(":"), "source_mac": frame[6:12].hex(":")}
    return Sighting(**(macs | fields))


def _read_packet(ethertype: int, packet: bytes, token: int) -> dict[str, Any]:
    if ethertype == _ARP:
        opcode, mac, sender, target = struct.unpack_from("!6xH6s4s6x4s", packet)
        addresses = {"source": _format(sender), "destination": _format(target)}
        if opcode == 1 and sender != target:
            return {"kind": "question", **addresses}
        # A VRRP router announces the virtual MAC address in a frame from its own (RFC 9568 section 8.1.2).
        return {"kind": "answer", "source_mac": mac.hex(":"), **addresses}
    if ethertype not in (_IPV4, _IPV6):
        return {}
    datagram = _read_ip(packet, ethertype == _IPV4)
    fields = {}
    if datagram.protocol == TCP:
        fields = _read_tcp(datagram.payload, token)
    elif datagram.protocol == (ICMP if ethertype == _IPV4 else ICMPV6):
        fields = _read_icmp(datagram, token)
    return {"source": datagram.source, "destination": datagram.destination, **fields} if fields else {}


def _read_ip(packet: bytes, is_ipv4: bool) -> _Datagram:
    """Read the header of RFC 791 or RFC 8200. A later fragment gets no payload."""
    if is_ipv4:
        first, fragment, protocol, source, destination = struct.unpack_from("!B5xHxB2x4s4s", packet)
        start, offset, has_more = 4 * (first & 0xF), fragment & 0x1FFF, fragment & 0x2000
    else:
        protocol, source, destination = struct.unpack_from("!6xBx16s16s", packet)
        start, offset, has_more = 40, 0, 0
        if protocol == socket.IPPROTO_FRAGMENT:
            protocol, fragment = struct.unpack_from("!BxH", packet, start)
            start, offset, has_more = 48, fragment >> 3, fragment & 1
    payload = b"" if offset else packet[start:]
    return _Datagram(_format(source), _format(destination), protocol, payload, bool(has_more))


def _read_tcp(segment: bytes, token: int) -> dict[str, Any]:
    source_port, destination_port, sequence, acknowledged, flags = struct.unpack_from("!HHIIxB", segment)
    flags &= SYN | RST | ACK
    if flags == SYN and sequence == token:
        kind = "probe"
    elif flags & RST and sequence == token + 1 and acknowledged != token:  # The host marks its own reset.
        kind = "reset"
    elif flags in (SYN | ACK, RST | ACK) and acknowledged == token + 1:
        kind = "syn-ack" if flags & SYN else "refusal"
    else:
        return {}
    return {"kind": kind, "ports": (source_port, destination_port)}


def _read_icmp(datagram: _Datagram, token: int) -> dict[str, Any]:
    kind, code, mtu = struct.unpack_from("!BB4xH", datagram.payload)
    body = datagram.payload[8:]
    if kind in _ECHOES[datagram.protocol] and body[:4] == token.to_bytes(4):
        return {"kind": _ECHOES[datagram.protocol][kind], "is_fragment": datagram.is_fragment}
    if kind in _ERROR_TYPES[datagram.protocol]:
        quoted = _read_ip(body, datagram.protocol == ICMP)
        (number,) = struct.unpack_from("!4xI", quoted.payload)
        is_about_syn = quoted.protocol == TCP and number == token
        is_about_echo = quoted.protocol == datagram.protocol and number & 0xFFFF == token & 0xFFFF
        error = _ERRORS[datagram.protocol].get((kind, code), f"type {kind}, code {code}")
        return {"kind": "error", "error": error, "mtu": mtu} if is_about_syn or is_about_echo else {}
    if datagram.protocol == ICMPV6 and kind in (_SOLICITATION, _ADVERTISEMENT):
        target = _format(*struct.unpack_from("16s", body))
        if kind == _SOLICITATION:
            return {"kind": "question", "destination": target}
        return {"kind": "answer", "source": target, **_read_announced_mac(body[16:])}
    return {}


def _read_announced_mac(options: bytes) -> dict[str, str]:
    """Read the option "target link-layer address" of an advertisement (RFC 4861 section 4.6.1)."""
    if len(options) >= 8 and options[:2] == b"\x02\x01":
        return {"source_mac": options[2:8].hex(":")}
    return {}


def _format(address: bytes) -> str:
    return str(ip_address(address))
