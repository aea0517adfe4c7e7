"""Create entries in Open vSwitch's userspace conntrack by injecting dummy packets.

Open vSwitch has no command that creates an entry. Injection can fail silently, so the caller must check the
result.

Dummy TCP packets have wrong sequence numbers. Their entries are therefore placeholders, with a special
ct_mark and swapped addresses. The first real packet replaces the placeholder (see
`openflow_apps/conntrack/`).

NAT entries need no placeholder, because NAT works even with wrong sequence numbers (process_one in
lib/conntrack.c).
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from struct import pack
from typing import NamedTuple

from vswitchctl.drivers.conntrack.bulk_packing import (
    ECHO_REPLY_TYPES,
    ECHO_REQUEST_TYPES,
    Columns,
    Shape,
    group_by_shape,
    slot,
    tuple_columns,
)
from vswitchctl.model.state.conntrack import CARRIED, Connection
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import Action, clone, ct, nat, set_field, size
from vswitchctl.pipeline.layout import Layout, Part, Var
from vswitchctl.runtime.memo import function_cache

BOTH_NAT = "because the connection uses both source NAT and destination NAT"


class Packets(NamedTuple):
    """A batch of OpenFlow packet-out messages that all have the same binary format.

    Each message body consists of OpenFlow actions and an Ethernet frame. The field `actions` says how many
    bytes the actions occupy.
    """

    actions: int
    bodies: Sequence[bytes]


def build_packets(
    connections: Iterable[Connection], zone: int, *, placeholders: bool = True
) -> tuple[list[Packets], Counter[str]]:
    """Build the OpenFlow packet-out messages that add the given connections to conntrack.

    If `placeholders` is false, TCP entries are not reversed. An entry that already exists then only gets the
    new mark (process_one in lib/conntrack.c sets the mark even for an invalid packet).

    Return the messages, and the number of unsupported connections for each reason.
    """
    shapes, untransferable = group_by_shape(connections, _unsupported_nat_reason)
    batches = [_build_batch(shape, members, zone, placeholders) for shape, members in shapes.items()]
    return batches, untransferable


def _unsupported_nat_reason(connection: Connection) -> str:
    return BOTH_NAT if len(connection.translated) > 1 else ""


def _build_batch(shape: Shape, members: Sequence[Connection], zone: int, placeholders: bool) -> Packets:
    # The first dummy packet travels in the direction `first`, and its answer in the direction `second`.
    first = [connection.original for connection in members]
    second = [connection.reply for connection in members]
    is_placeholder = placeholders and shape.protocol == "tcp" and not shape.nat
    if is_placeholder:
        first, second = second, first
    extra_mark = CARRIED if is_placeholder else 0
    columns: Columns = {
        "mark": [connection.mark | extra_mark for connection in members],
        "labels": [connection.labels for connection in members],
        **tuple_columns("first", first),
        **tuple_columns("second", second),
    }
    columns |= _checksums(shape, columns)
    action_bytes, layout = _build_template(shape, zone, tuple(columns))
    return Packets(action_bytes, list(layout.many(list(columns.values()), len(members))))


@function_cache(maxsize=64)
def _build_template(shape: Shape, zone: int, columns: tuple[str, ...]) -> tuple[int, Layout]:
    """Build a template for an OpenFlow packet-out that creates a conntrack entry.

    The packet passes through conntrack in both directions to imitate a handshake. Templates are cached to
    keep a migrating VM's downtime short.

    Return (size of the actions in bytes, template).
    """
    mark_actions = [set_field(f.CT_MARK, Var("mark"))]
    if shape.labelled:
        mark_actions.append(set_field(f.CT_LABEL, Var("labels")))
    commit_action = ct(zone, commit=True, force=True, execute=[*_nat(shape), *mark_actions])
    # Apply NAT to a copy of the packet, because the following actions need the original headers.
    actions = [clone(commit_action) if shape.nat else commit_action, *_set_tuple(shape, "second"), ct(zone)]
    if shape.protocol == "tcp":
        actions += [*_set_tuple(shape, "first"), ct(zone)]
    commands = [part for action in actions for part in action.parts]
    return size(commands), Layout([*commands, *_frame(shape)], list(columns))


def _nat(shape: Shape) -> Iterator[Action]:
    """Yield the NAT action, which takes the translated address and port from the reply tuple."""
    for rewritten in shape.nat:
        # A reply goes to the translated source, and comes from the translated destination.
        reply_end = "destination" if rewritten == "src" else "source"
        nat_port = None if shape.protocol in ECHO_REQUEST_TYPES else Var(f"second_{reply_end}_port")
        yield nat(rewritten, shape.version, Var(f"second_{reply_end}"), nat_port)


def _set_tuple(shape: Shape, name: str) -> Iterator[Action]:
    """Yield actions that rewrite the packet's addresses and ports for one direction of the connection."""
    source, destination = (f.IPV4_SRC, f.IPV4_DST) if shape.version == 4 else (f.IPV6_SRC, f.IPV6_DST)
    yield set_field(source, Var(f"{name}_source"))
    yield set_field(destination, Var(f"{name}_destination"))
    if shape.protocol in ECHO_REQUEST_TYPES:
        kind = f.ICMP_TYPE if shape.version == 4 else f.ICMPV6_TYPE
        yield set_field(kind, ECHO_REPLY_TYPES[shape.protocol])
    elif shape.protocol in ("tcp", "udp"):
        source_field, destination_field = (
            (f.TCP_SRC, f.TCP_DST) if shape.protocol == "tcp" else (f.UDP_SRC, f.UDP_DST)
        )
        yield set_field(source_field, Var(f"{name}_source_port"))
        yield set_field(destination_field, Var(f"{name}_destination_port"))


_SEQUENCE_NUMBER = 1 << 20
_TCP_DATA_OFFSET = 5 << 4  # The upper four bits count the 32-bit words of the header.
_TCP_ACK = 0x10
_TCP_WINDOW = 0xFFFF

_TCP = pack(">IIBBH", _SEQUENCE_NUMBER, _SEQUENCE_NUMBER, _TCP_DATA_OFFSET, _TCP_ACK, _TCP_WINDOW)
"""The TCP header fields that are the same in every dummy packet (RFC 9293 section 3.1).

The fields are the sequence numbers (arbitrary), the header length, the ACK flag and the window size.
"""

_IPV4_ETHERNET_HEADER = bytes(12) + b"\x08\x00"
_IPV6_ETHERNET_HEADER = bytes(12) + b"\x86\xdd"
_HOP_LIMIT = 64
_IPV4_HEADER_BYTES = 20
_IPV4_VERSION_AND_LENGTH = 0x45
_IPV6_FIRST_WORD = 6 << 28  # The version is followed by an empty traffic class and flow label.

# These bytes lie between the ports and the checksum. For UDP, they hold the length.
_FIXED_HEADER_FIELDS = {"tcp": _TCP, "udp": pack(">H", 8), "icmp": b"", "icmpv6": b""}


def _frame(shape: Shape) -> list[Part]:
    """Return the template of the dummy Ethernet frame that is committed to conntrack.

    The IP addresses, ports and checksums are filled in later. Both MAC addresses are zero.
    """
    transport_header = _transport_header(shape)
    address_bytes = 4 if shape.version == 4 else 16
    addresses = [*slot(address_bytes, "first_source"), *slot(address_bytes, "first_destination")]
    if shape.version == 4:
        return [
            _IPV4_ETHERNET_HEADER + _ipv4_header_start(shape),
            *slot(2, "ip_checksum"),
            *addresses,
            *transport_header,
        ]
    head = pack(">IHBB", _IPV6_FIRST_WORD, _transport_header_length(shape), shape.number, _HOP_LIMIT)
    return [_IPV6_ETHERNET_HEADER + head, *addresses, *transport_header]


def _transport_header(shape: Shape) -> list[Part]:
    source_port = slot(2, "first_source_port")
    destination_port = slot(2, "first_destination_port")
    checksum = slot(2, "checksum")
    if shape.protocol in ECHO_REQUEST_TYPES:
        # For ICMP, the columns of the ports hold these fields instead.
        identifier = source_port
        type_and_code = destination_port
        sequence_number = bytes(2)
        return [*type_and_code, *checksum, *identifier, sequence_number]
    urgent_pointer = bytes(2) if shape.protocol == "tcp" else b""
    return [*source_port, *destination_port, _fixed_fields(shape), *checksum, urgent_pointer]


def _fixed_fields(shape: Shape) -> bytes:
    """Return the bytes between the ports and the checksum. Other protocols get zeros to fill 8 bytes."""
    return _FIXED_HEADER_FIELDS.get(shape.protocol, bytes(2))


def _transport_header_length(shape: Shape) -> int:
    return 20 if shape.protocol == "tcp" else 8


def _ipv4_header_start(shape: Shape) -> bytes:
    """Return the part of the IPv4 header that precedes the checksum (RFC 791 section 3.1)."""
    total_length = _IPV4_HEADER_BYTES + _transport_header_length(shape)
    # The type of service, the identification and the fragment offset are zero.
    return pack(">BxH4xBB", _IPV4_VERSION_AND_LENGTH, total_length, _HOP_LIMIT, shape.number)


def _checksums(shape: Shape, columns: Columns) -> Columns:
    """Compute the transport checksum and, for IPv4, the header checksum of each frame (RFC 1071).

    The code treats the data as one large integer and takes it modulo 65535. This shortcut is equivalent to
    the usual ones' complement sum.
    """
    address_sums = [
        sum(pair) for pair in zip(columns["first_source"], columns["first_destination"], strict=True)
    ]
    sums: Columns = {"checksum": _transport_checksums(shape, columns, address_sums)}
    if shape.version == 4:
        head = int.from_bytes(_ipv4_header_start(shape), "big")
        sums["ip_checksum"] = [-(head + addresses) % 0xFFFF for addresses in address_sums]
    return sums


def _transport_checksums(shape: Shape, columns: Columns, address_sums: list[int]) -> list[int]:
    constant_sum = int.from_bytes(_fixed_fields(shape), "big")
    if shape.protocol == "icmp":  # Only ICMP for IPv4 has no pseudo-header with the addresses.
        covered_addresses = [0] * len(address_sums)
    else:
        covered_addresses = address_sums
        constant_sum += _transport_header_length(shape) + shape.number
    rows = zip(
        covered_addresses, columns["first_source_port"], columns["first_destination_port"], strict=True
    )
    # Negation gives the complement. A result of 0 is sent as 0xFFFF, because 0 means "no checksum" in UDP.
    return [
        (-(constant_sum + addresses + source_port + destination_port) % 0xFFFF) or 0xFFFF
        for addresses, source_port, destination_port in rows
    ]
