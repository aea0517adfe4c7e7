"""Create conntrack entries in the kernel with ctnetlink (linux/netfilter/nfnetlink_conntrack.h).

This module encodes the messages itself for speed. pyroute2 takes 300 microseconds per connection, and a
migrating VM may have 10,000 connections. Connections of one `Shape` have messages of the same layout, so they
share a template. Each `slot` in it is filled from the column of that name, which has a value per connection.
"""

import errno
import os
import socket
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from contextlib import closing
from itertools import chain
from struct import pack

from pyroute2.netlink import NETLINK_NETFILTER, NLM_F_ACK, NLM_F_CREATE, NLM_F_REQUEST
from pyroute2.netlink.nfnetlink import NFNL_SUBSYS_CTNETLINK
from pyroute2.netlink.nfnetlink import nfctsocket as ct

from vswitchctl.drivers.conntrack.bulk_packing import (
    ECHO_REPLY_TYPES,
    ECHO_REQUEST_TYPES,
    Columns,
    Shape,
    group_by_shape,
    slot,
    tuple_columns,
)
from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.message import ATTRIBUTE, HEADER, NLA_F_NESTED, attribute_numbers
from vswitchctl.model.state.conntrack import UDP_TIMEOUT, Connection
from vswitchctl.pipeline.actions import size
from vswitchctl.pipeline.layout import Layout, Part

CTA = attribute_numbers(ct.nfct_msg)
TUPLE = attribute_numbers(ct.nfct_msg.cta_tuple)
IP = attribute_numbers(ct.nfct_msg.cta_tuple.cta_ip)
PROTO = attribute_numbers(ct.nfct_msg.cta_tuple.cta_proto)
INFO = attribute_numbers(ct.nfct_msg.cta_protoinfo)
TCP = attribute_numbers(ct.nfct_msg.cta_protoinfo.cta_protoinfo_tcp)
NAT = attribute_numbers(ct.nfct_msg.cta_nat)
PORTS = attribute_numbers(ct.nfct_msg.cta_nat.cta_protonat)

IDLE_TIMEOUTS = {"tcp": 432000, "udp": UDP_TIMEOUT, "icmp": 30, "icmpv6": 30}
"""The idle timeout of a conntrack entry in seconds, for each protocol.

Except for UDP, the values are the kernel's defaults (nf_conntrack-sysctl).
"""

GENERIC_TIMEOUT = 600
"""The kernel's default timeout for all other protocols (nf_conntrack_generic_timeout)."""

LIBERAL_TCP_FLAGS = ct.IP_CT_TCP_FLAG_BE_LIBERAL | ct.IP_CT_TCP_FLAG_SACK_PERM
"""These flags turn off conntrack's TCP window checks for a connection copied from another host.

The checks would reject valid packets, because this host never saw the window scale in the handshake. Linux
sets the same flags when it misses a handshake (tcp_new in net/netfilter/nf_conntrack_proto_tcp.c).
"""


def put(connections: Iterable[Connection], zone: int) -> Counter[str]:
    """Create or update conntrack entries in the calling thread's network namespace.

    Return {error message: number of failed entries}. Raises ApplyError if the kernel does not reply, and
    OSError if the kernel has no conntrack.
    """
    shapes, untransferable = group_by_shape(connections)
    with closing(Channel(groups=0, protocol=NETLINK_NETFILTER)) as channel:
        errors = _send_requests(channel, shapes, zone, create=True)
        # If a conntrack entry already exists, retry the request without its NAT attributes.
        # Linux cannot change an entry's NAT, and replies with EOPNOTSUPP (ctnetlink_change_conntrack in
        # nf_conntrack_netlink.c).
        existing = {
            connection for connection, code in errors if code == errno.EOPNOTSUPP and connection.translated
        }
        errors = [(connection, code) for connection, code in errors if connection not in existing]
        existing_shapes, _ = group_by_shape(existing)
        errors += _send_requests(channel, existing_shapes, zone, create=False)
    return untransferable + Counter(f"refused by the kernel: {os.strerror(code)}" for _, code in errors)


def _send_requests(
    channel: Channel, shapes: Mapping[Shape, Sequence[Connection]], zone: int, *, create: bool
) -> list[tuple[Connection, int]]:
    """Send a request for each connection, and return the refused connections with their error numbers."""
    requests = []
    for shape, members in shapes.items():
        requests += _encode_requests(shape, members, zone, create)
    results = zip(chain.from_iterable(shapes.values()), channel.run(requests), strict=True)
    return [(connection, error.errno or 0) for connection, error in results if error is not None]


def _encode_requests(shape: Shape, members: Sequence[Connection], zone: int, create: bool) -> list[bytes]:
    """Encode one ctnetlink request for each connection in `members`.

    If `create` is false, the requests only update existing entries and leave their NAT settings unchanged.
    """
    translated_ends = shape.nat if create else ()
    columns: Columns = {
        "mark": [connection.mark for connection in members],
        # The kernel expects the labels in little-endian order, whereas a slot is big-endian.
        "labels": [int.from_bytes(connection.labels.to_bytes(16, "little"), "big") for connection in members],
        **tuple_columns("original", [connection.original for connection in members]),
    }
    if translated_ends:
        columns |= tuple_columns("reply", [connection.reply for connection in members])
    body = _encode_attributes(shape, zone, translated_ends)
    layout = Layout([_encode_headers(shape, size(body), create=create), *body], list(columns))
    return list(layout.many(list(columns.values()), len(members)))


def _encode_headers(shape: Shape, body_size: int, *, create: bool) -> bytes:
    """Encode the structures nlmsghdr and nfgenmsg. The channel fills in the sequence number."""
    kind = (NFNL_SUBSYS_CTNETLINK << 8) | ct.IPCTNL_MSG_CT_NEW
    flags = NLM_F_REQUEST | NLM_F_ACK | (NLM_F_CREATE if create else 0)
    family = socket.AF_INET if shape.version == 4 else socket.AF_INET6
    nfgenmsg = bytes([family, 0, 0, 0])  # The version and the resource ID are zero.
    return HEADER.pack(HEADER.size + len(nfgenmsg) + body_size, kind, flags, 0, 0) + nfgenmsg


def _encode_attributes(shape: Shape, zone: int, translated_ends: Iterable[str]) -> list[Part]:
    """Encode an established connection. `translated_ends` has 'src' and 'dst' for the NAT to set up."""
    status = ct.IPS_SEEN_REPLY | ct.IPS_ASSURED | ct.IPS_CONFIRMED
    body = [
        *_nested(CTA["CTA_TUPLE_ORIG"], *_encode_tuple(shape, reply=False)),
        *_nested(CTA["CTA_TUPLE_REPLY"], *_encode_tuple(shape, reply=True)),
        *_attribute(CTA["CTA_STATUS"], pack(">I", status)),
        *_attribute(CTA["CTA_TIMEOUT"], pack(">I", IDLE_TIMEOUTS.get(shape.protocol, GENERIC_TIMEOUT))),
        *_attribute(CTA["CTA_MARK"], *slot(4, "mark")),
        *_attribute(CTA["CTA_ZONE"], pack(">H", zone)),
    ]
    for rewritten in translated_ends:
        body += _nested(CTA[f"CTA_NAT_{rewritten.upper()}"], *_encode_nat(shape, rewritten))
    if shape.labelled:
        body += _attribute(CTA["CTA_LABELS"], *slot(16, "labels"))
    if shape.protocol == "tcp":
        # The two bytes are the value and the mask of struct nf_ct_tcp_flags.
        flags = bytes([LIBERAL_TCP_FLAGS, LIBERAL_TCP_FLAGS])
        tcp = [
            *_attribute(TCP["CTA_PROTOINFO_TCP_STATE"], bytes([ct.TCP_CONNTRACK_ESTABLISHED])),
            *_attribute(TCP["CTA_PROTOINFO_TCP_FLAGS_ORIGINAL"], flags),
            *_attribute(TCP["CTA_PROTOINFO_TCP_FLAGS_REPLY"], flags),
        ]
        body += _nested(CTA["CTA_PROTOINFO"], *_nested(INFO["CTA_PROTOINFO_TCP"], *tcp))
    return body


def _encode_nat(shape: Shape, rewritten: str) -> list[Part]:
    """Encode the translated address and port of a NAT connection as netlink attributes.

    The kernel expects ranges, so each value is sent as both the minimum and the maximum (nf_nat_setup_info in
    net/netfilter/nf_nat_core.c).
    """
    # A reply goes to the translated source, and comes from the translated destination.
    reply_end = "destination" if rewritten == "src" else "source"
    # For ICMP, NAT rewrites the identifier, which is stored in the column of the source ports.
    port_end = "source" if shape.protocol in ECHO_REQUEST_TYPES else reply_end
    address_bytes, version = (4, "V4") if shape.version == 4 else (16, "V6")
    address = slot(address_bytes, f"reply_{reply_end}")
    port = slot(2, f"reply_{port_end}_port")
    return [
        *_attribute(NAT[f"CTA_NAT_{version}_MINIP"], *address),
        *_attribute(NAT[f"CTA_NAT_{version}_MAXIP"], *address),
        *_nested(
            NAT["CTA_NAT_PROTO"],
            *_attribute(PORTS["CTA_PROTONAT_PORT_MIN"], *port),
            *_attribute(PORTS["CTA_PROTONAT_PORT_MAX"], *port),
        ),
    ]


def _encode_tuple(shape: Shape, *, reply: bool) -> list[Part]:
    """Encode the addresses and ports of one direction of a conntrack entry, ignoring NAT.

    For the reply direction, source and destination are swapped.
    """
    address_bytes, family = (4, "CTA_IP_V4") if shape.version == 4 else (16, "CTA_IP_V6")
    source = slot(address_bytes, "original_source")
    destination = slot(address_bytes, "original_destination")
    source_port = slot(2, "original_source_port")
    destination_port = slot(2, "original_destination_port")
    if reply:
        source, destination = destination, source
    addresses = [
        *_attribute(IP[f"{family}_SRC"], *source),
        *_attribute(IP[f"{family}_DST"], *destination),
    ]
    protocol = _attribute(PROTO["CTA_PROTO_NUM"], bytes([shape.number]))
    if shape.protocol in ECHO_REQUEST_TYPES:
        kind = "CTA_PROTO_ICMP" if shape.version == 4 else "CTA_PROTO_ICMPV6"
        echo_types = ECHO_REPLY_TYPES if reply else ECHO_REQUEST_TYPES
        protocol += [
            *_attribute(PROTO[f"{kind}_ID"], *source_port),  # This column holds the identifier for ICMP.
            *_attribute(PROTO[f"{kind}_TYPE"], bytes([echo_types[shape.protocol]])),
            *_attribute(PROTO[f"{kind}_CODE"], bytes(1)),
        ]
    else:
        if reply:
            source_port, destination_port = destination_port, source_port
        protocol += [
            *_attribute(PROTO["CTA_PROTO_SRC_PORT"], *source_port),
            *_attribute(PROTO["CTA_PROTO_DST_PORT"], *destination_port),
        ]
    return [*_nested(TUPLE["CTA_TUPLE_IP"], *addresses), *_nested(TUPLE["CTA_TUPLE_PROTO"], *protocol)]


def _attribute(kind: int, *payload: Part) -> list[Part]:
    """Encode a netlink attribute, padded to a multiple of four bytes.

    The header is in host byte order, whereas numbers in the payload are in network byte order.
    """
    length = size(payload)
    padding = bytes(-length % 4)
    return [ATTRIBUTE.pack(ATTRIBUTE.size + length, kind), *payload, padding]


def _nested(kind: int, *attributes: Part) -> list[Part]:
    return _attribute(kind | NLA_F_NESTED, *attributes)
