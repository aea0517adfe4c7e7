"""Packet-outs that create entries in Open vSwitch's userspace conntrack. Pure.

It has no command for that. But the actions of a packet-out may commit a packet to conntrack without an
output, which creates a normal entry. Errors are not reported: read the zone back.

TCP entries are created in the reverse direction and with a mark, for
`openflow_apps/conntrack/` to renew them. Translated ones are not: nothing is denied in a zone
of NAT, and conntrack translates packets with other sequence numbers as well (process_one in lib/conntrack.c).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from struct import pack
from typing import NamedTuple

from vswitchctl.drivers.conntrack.packed import ANSWER, ECHO, Columns, Shape, by_shape, ends, slot
from vswitchctl.model.state.conntrack import CARRIED, NUMBERS, Connection
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import Action, clone, ct, nat, set_field, size
from vswitchctl.pipeline.layout import Layout, Part, Var

BOTH_NAT = "because the connection uses both source NAT and destination NAT"


class Packets(NamedTuple):
    """Messages of one shape. actions: length of the actions in bytes. bodies: actions, then a frame."""

    actions: int
    bodies: Sequence[bytes]


def packets(connections: Iterable[Connection], zone: int) -> tuple[list[Packets], Counter[str]]:
    """Packets for every connection that userspace conntrack supports; reason -> number of the others."""
    shapes, untransferable = by_shape(connections, _untold)
    return [_packets(shape, members, zone) for shape, members in shapes.items()], untransferable


def _untold(connection: Connection) -> str:
    return BOTH_NAT if len(connection.translated) > 1 else ""


def _packets(shape: Shape, members: Sequence[Connection], zone: int) -> Packets:
    first, second = (
        [connection.original for connection in members],
        [connection.reply for connection in members],
    )
    renewed = _renewed(shape)
    if renewed:
        first, second = second, first
    columns: Columns = {
        "mark": [connection.mark | CARRIED * renewed for connection in members],
        "labels": [connection.labels for connection in members],
        **ends("first", first),
        **ends("second", second),
    }
    columns |= _checksums(shape, columns)
    actions, layout = _message(shape, zone, tuple(columns))
    return Packets(actions, list(layout.many(list(columns.values()), len(members))))


def _renewed(shape: Shape) -> bool:
    return shape.protocol == "tcp" and not shape.nat


@lru_cache(maxsize=64)
def _message(shape: Shape, zone: int, columns: tuple[str, ...]) -> tuple[int, Layout]:
    """Pass packets of both directions through conntrack: original, reply; for TCP reply, original, reply.

    Kept, since the same zone gets the last changes during the downtime of its VM.
    """
    marked = [set_field(f.CT_MARK, Var("mark")), *([set_field(f.CT_LABEL, Var("labels"))] * shape.labelled)]
    begin = ct(zone, commit=True, force=True, execute=[*_nat(shape), *marked])
    # NAT rewrites the packet, so there a clone passes conntrack.
    actions = [clone(begin) if shape.nat else begin, *_turned(shape, "second"), ct(zone)]
    if shape.protocol == "tcp":
        actions += [*_turned(shape, "first"), ct(zone)]
    commands = [part for action in actions for part in action.parts]
    return size(commands), Layout([*commands, *_frame(shape)], list(columns))


def _nat(shape: Shape) -> Iterator[Action]:
    """The NAT action: the translated address and port are those in the reply direction."""
    for rewritten in shape.nat:
        end, port = ("destination", "high") if rewritten == "src" else ("source", "low")
        ported = None if shape.protocol in ECHO else Var(f"second_{port}")
        yield nat(rewritten, shape.version, Var(f"second_{end}"), ported)


def _turned(shape: Shape, name: str) -> Iterator[Action]:
    """Rewrite the packet's addresses and ports to those of a direction."""
    source, destination = (f.IPV4_SRC, f.IPV4_DST) if shape.version == 4 else (f.IPV6_SRC, f.IPV6_DST)
    yield set_field(source, Var(f"{name}_source"))
    yield set_field(destination, Var(f"{name}_destination"))
    if shape.protocol in ECHO:
        kind = f.ICMP_TYPE if shape.version == 4 else f.ICMPV6_TYPE
        yield set_field(kind, ANSWER[shape.protocol])
    else:
        ports = (f.TCP_SRC, f.TCP_DST) if shape.protocol == "tcp" else (f.UDP_SRC, f.UDP_DST)
        yield set_field(ports[0], Var(f"{name}_low"))
        yield set_field(ports[1], Var(f"{name}_high"))


# -- frames ------------------------------------------------------------------------------------------------

_TCP = pack(">IIBBH", 1 << 20, 1 << 20, 5 << 4, 16, 0xFFFF)
"""The header between ports and checksum: arbitrary sequence numbers, header length, ACK, and the largest
window (RFC 9293 section 3.1)."""

_REST = {"tcp": _TCP, "udp": pack(">H", 8), "icmp": b"", "icmpv6": b""}


def _frame(shape: Shape) -> list[Part]:
    """A frame from `first_source` to `first_destination`, with zeros as MAC addresses."""
    low, high, checksum = (slot(2, name) for name in ("first_low", "first_high", "checksum"))
    rest = _REST[shape.protocol]
    if shape.protocol in ECHO:
        body: list[Part] = [*high, *checksum, *low, bytes(2)]
    else:
        body = [*low, *high, rest, *checksum, bytes(2 * (shape.protocol == "tcp"))]
    octets = 4 if shape.version == 4 else 16
    addresses = [*slot(octets, "first_source"), *slot(octets, "first_destination")]
    if shape.version == 4:
        return [bytes(12) + b"\x08\x00" + _ip4(shape), *slot(2, "ip_checksum"), *addresses, *body]
    head = pack(">IHBB", 6 << 28, _length(shape), NUMBERS[shape.protocol], 64)
    return [bytes(12) + b"\x86\xdd" + head, *addresses, *body]


def _length(shape: Shape) -> int:
    return 20 if shape.protocol == "tcp" else 8


def _ip4(shape: Shape) -> bytes:
    """The header up to its checksum: RFC 791 section 3.1."""
    return pack(">BBHIBB", 0x45, 0, 20 + _length(shape), 0, 64, NUMBERS[shape.protocol])


def _checksums(shape: Shape, columns: Columns) -> Columns:
    """Checksums by RFC 1071: the ones' complement sum of 16-bit words is the whole number modulo 65535."""
    both = [sum(pair) for pair in zip(columns["first_source"], columns["first_destination"], strict=True)]
    body = int.from_bytes(_REST[shape.protocol], "big")
    pseudo = 0 if shape.protocol == "icmp" else _length(shape) + NUMBERS[shape.protocol]
    covered = [0] * len(both) if shape.protocol == "icmp" else both
    sums: Columns = {
        "checksum": [
            -(body + pseudo + addresses + low + high) % 0xFFFF or 0xFFFF
            for addresses, low, high in zip(covered, columns["first_low"], columns["first_high"], strict=True)
        ]
    }
    if shape.version == 4:
        head = int.from_bytes(_ip4(shape), "big")
        sums["ip_checksum"] = [-(head + addresses) % 0xFFFF for addresses in both]
    return sums
