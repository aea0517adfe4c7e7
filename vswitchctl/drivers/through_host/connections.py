"""List and delete entries of the host's own conntrack zone (linux/netfilter/nfnetlink_conntrack.h)."""

from __future__ import annotations

import socket
from collections.abc import Callable, Iterator
from contextlib import closing
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Final, NamedTuple

from pyroute2.netlink import NETLINK_NETFILTER, NLM_F_DUMP, NLM_F_REQUEST

from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.message import HEADER, NLA_F_NESTED, attribute, request
from vswitchctl.drivers.netlink.parse import attributes

CT_GET = 0x101
CT_DELETE = 0x102
CTA_TUPLE_ORIG = 1
CTA_TUPLE_REPLY = 2
CTA_ZONE = 18
CTA_TUPLE_IP = 1
CTA_TUPLE_PROTO = 2
CTA_PROTO_NUM = 1
CTA_PROTO_DST_PORT = 3
CTA_PROTO_SRC_PORT = 2
CTA_PROTOINFO = 4
CTA_PROTOINFO_TCP = 1
CTA_PROTOINFO_TCP_STATE = 1
TCP_CONNTRACK_ESTABLISHED = 3
NFGENMSG_SIZE: Final = 4


class Direction(NamedTuple):
    source: IPv4Address | IPv6Address
    destination: IPv4Address | IPv6Address
    protocol: int
    port: int
    source_port: int = 0


def delete_datagram_entries(is_outdated: Callable[[Direction, Direction], bool]) -> None:
    """Delete the entries, except those of TCP, whose original and reply directions pass a test.

    Linux translates a connection by the rules at its first packet, and such an entry lasts for as long as the
    sender repeats its packets. Raises ApplyError and OSError.
    """
    deletions = []
    with closing(Channel(0, NETLINK_NETFILTER)) as channel:
        for body, fields in _dump(channel):
            original = _parse(fields[CTA_TUPLE_ORIG])
            if original.protocol == socket.IPPROTO_TCP:
                continue
            if is_outdated(original, _parse(fields[CTA_TUPLE_REPLY])):
                key = attribute(CTA_TUPLE_ORIG | NLA_F_NESTED, fields[CTA_TUPLE_ORIG])
                deletions.append(request(CT_DELETE, 0, body[:1] + bytes(3) + key))
        channel.run(deletions)  # An entry may have expired in the meantime.


def _dump(channel: Channel) -> Iterator[tuple[bytes, dict[int, bytes]]]:
    header = HEADER.pack(HEADER.size + NFGENMSG_SIZE, CT_GET, NLM_F_REQUEST | NLM_F_DUMP, 0, 0)
    for body in channel.stream(header + bytes(NFGENMSG_SIZE), "connections"):
        fields = attributes(body, NFGENMSG_SIZE)
        if CTA_ZONE not in fields:
            yield body, fields


def _parse(data: bytes) -> Direction:
    parts = attributes(data, 0)
    addresses = attributes(parts[CTA_TUPLE_IP], 0)
    # In both IP versions, the source has the lower attribute number.
    source, destination = (ip_address(addresses[number]) for number in sorted(addresses))
    protocol = attributes(parts[CTA_TUPLE_PROTO], 0)
    port = int.from_bytes(protocol.get(CTA_PROTO_DST_PORT, b""))
    source_port = int.from_bytes(protocol.get(CTA_PROTO_SRC_PORT, b""))
    return Direction(source, destination, protocol[CTA_PROTO_NUM][0], port, source_port)
