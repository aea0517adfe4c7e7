"""List and delete entries of the host's own conntrack zone (linux/netfilter/nfnetlink_conntrack.h)."""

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
CTA_STATUS = 3
CTA_ZONE = 18
CTA_STATUS_MASK = 26
IPS_DST_NAT = 1 << 5
CTA_TUPLE_IP = 1
CTA_TUPLE_PROTO = 2
CTA_PROTO_NUM = 1
CTA_PROTO_DST_PORT = 3
CTA_PROTO_SRC_PORT = 2
CTA_PROTOINFO = 4
CTA_PROTOINFO_TCP = 1
CTA_PROTOINFO_TCP_STATE = 1
TCP_CONNTRACK_ESTABLISHED = 3
TCP_CONNTRACK_TIME_WAIT = 7
TCP_CONNTRACK_CLOSE = 8
NFGENMSG_SIZE: Final = 4


class Direction(NamedTuple):
    source: IPv4Address | IPv6Address
    destination: IPv4Address | IPv6Address
    protocol: int
    port: int
    source_port: int = 0


def delete_entries(is_outdated: Callable[[Direction, Direction], bool]) -> None:
    """Delete the entries whose original and reply directions pass a test.

    Linux translates a connection by the rules at its first packet, and such an entry lasts for as long as the
    sender repeats its packets. Raises ApplyError and OSError.
    """
    deletions = []
    with closing(Channel(0, NETLINK_NETFILTER)) as channel:
        for body, fields in _dump(channel):
            original = _parse(fields[CTA_TUPLE_ORIG])
            if is_outdated(original, _parse(fields[CTA_TUPLE_REPLY])):
                key = attribute(CTA_TUPLE_ORIG | NLA_F_NESTED, fields[CTA_TUPLE_ORIG])
                deletions.append(request(CT_DELETE, 0, body[:1] + bytes(3) + key))
        channel.run(deletions)  # An entry may have expired in the meantime.


def list_dnat_replies() -> Iterator[Direction]:
    """Yield the reply direction of each open IPv4 connection whose destination the host has translated.

    Raises ApplyError and OSError.
    """
    status = IPS_DST_NAT.to_bytes(4)
    # Linux filters by the status since 5.15 (ctnetlink_filter_match in nf_conntrack_netlink.c).
    selector = bytes([socket.AF_INET, 0, 0, 0])
    selector += attribute(CTA_STATUS, status) + attribute(CTA_STATUS_MASK, status)
    with closing(Channel(0, NETLINK_NETFILTER)) as channel:
        for _, fields in _dump(channel, selector):
            if int.from_bytes(fields[CTA_STATUS]) & IPS_DST_NAT and not _has_closed(fields):
                yield _parse(fields[CTA_TUPLE_REPLY])


def _has_closed(fields: dict[int, bytes]) -> bool:
    info = attributes(fields.get(CTA_PROTOINFO, b""), 0)
    tcp = attributes(info.get(CTA_PROTOINFO_TCP, b""), 0)
    state = int.from_bytes(tcp.get(CTA_PROTOINFO_TCP_STATE, b""))
    return state in (TCP_CONNTRACK_TIME_WAIT, TCP_CONNTRACK_CLOSE)


def _dump(
    channel: Channel, selector: bytes = bytes(NFGENMSG_SIZE)
) -> Iterator[tuple[bytes, dict[int, bytes]]]:
    header = HEADER.pack(HEADER.size + len(selector), CT_GET, NLM_F_REQUEST | NLM_F_DUMP, 0, 0)
    for body in channel.stream(header + selector, "connections"):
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
