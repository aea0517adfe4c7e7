"""Create conntrack entries in the kernel by ctnetlink: linux/netfilter/nfnetlink_conntrack.h.

Numbers come from pyroute2, packing is done here: pyroute2 takes 300 us for one connection, and ten thousand
may be transferred with a port. Requests are pipelined: all are sent before the first answer is read.
"""

from __future__ import annotations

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

from vswitchctl.drivers.conntrack.packed import ANSWER, ECHO, Columns, Shape, by_shape, ends, slot
from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.message import ATTRIBUTE, HEADER, NLA_F_NESTED, numbers
from vswitchctl.model.state.conntrack import NUMBERS, UDP_TIMEOUT, Connection
from vswitchctl.pipeline.actions import size
from vswitchctl.pipeline.layout import Layout, Part

CTA, TUPLE, IP, PROTO, INFO, TCP, NAT, PORTS = (
    numbers(kind)
    for kind in (
        ct.nfct_msg,
        ct.nfct_msg.cta_tuple,
        ct.nfct_msg.cta_tuple.cta_ip,
        ct.nfct_msg.cta_tuple.cta_proto,
        ct.nfct_msg.cta_protoinfo,
        ct.nfct_msg.cta_protoinfo.cta_protoinfo_tcp,
        ct.nfct_msg.cta_nat,
        ct.nfct_msg.cta_nat.cta_protonat,
    )
)

SECONDS = {"tcp": 432000, "udp": UDP_TIMEOUT, "icmp": 30, "icmpv6": 30}
"""The timeouts of idle entries. Except for UDP, they are the kernel's defaults (nf_conntrack-sysctl)."""

WINDOW_UNKNOWN = ct.IP_CT_TCP_FLAG_BE_LIBERAL | ct.IP_CT_TCP_FLAG_SACK_PERM
"""Flags of both sides of a TCP connection without an observed handshake: sequence numbers are not checked
against windows of unknown scale. The kernel does the same where it picks up a connection (tcp_new in
net/netfilter/nf_conntrack_proto_tcp.c); else packets beyond an unscaled window are invalid."""


def put(connections: Iterable[Connection], zone: int) -> Counter[str]:
    """Create entries in the calling thread's network namespace; reason -> number of those that failed.

    An existing entry gets the mark, the labels and a new timeout. Raises ApplyError where the kernel does not
    answer, OSError where it has no conntrack.
    """
    shapes, untransferable = by_shape(connections)
    with closing(Channel(0, NETLINK_NETFILTER)) as channel:
        errors = _send(channel, shapes, zone, create=True)
        # The kernel refuses NAT attributes for an entry that exists, even if they are unchanged
        # (ctnetlink_change_conntrack in net/netfilter/nf_conntrack_netlink.c).
        existing = {
            connection for connection, code in errors if code == errno.EOPNOTSUPP and connection.translated
        }
        errors = [(connection, code) for connection, code in errors if connection not in existing]
        errors += _send(channel, by_shape(existing)[0], zone, create=False)
    return untransferable + Counter(f"refused by the kernel: {os.strerror(code)}" for _, code in errors)


def _send(
    channel: Channel, shapes: Mapping[Shape, Sequence[Connection]], zone: int, *, create: bool
) -> list[tuple[Connection, int]]:
    """Send a request for each connection, and return the refused connections with their error numbers."""
    requests = [
        request for shape, members in shapes.items() for request in _requests(shape, members, zone, create)
    ]
    results = zip(chain.from_iterable(shapes.values()), channel.run(requests), strict=True)
    return [(connection, error.errno or 0) for connection, error in results if error is not None]


def _requests(shape: Shape, members: Sequence[Connection], zone: int, create: bool) -> list[bytes]:
    """Return the requests. Without `create`, they only update entries, and keep their translation."""
    translated_ends = shape.nat if create else ()
    columns: Columns = {
        "mark": [connection.mark for connection in members],
        "labels": [int.from_bytes(connection.labels.to_bytes(16, "little"), "big") for connection in members],
        **ends("there", [connection.original for connection in members]),
        **(ends("back", [connection.reply for connection in members]) if translated_ends else {}),
    }
    status = ct.IPS_SEEN_REPLY | ct.IPS_ASSURED | ct.IPS_CONFIRMED
    body = [
        *_nested(CTA["CTA_TUPLE_ORIG"], *_tuple(shape, reply=False)),
        *_nested(CTA["CTA_TUPLE_REPLY"], *_tuple(shape, reply=True)),
        *_attribute(CTA["CTA_STATUS"], pack(">I", status)),
        *_attribute(CTA["CTA_TIMEOUT"], pack(">I", SECONDS[shape.protocol])),
        *_attribute(CTA["CTA_MARK"], *slot(4, "mark")),
        *_attribute(CTA["CTA_ZONE"], pack(">H", zone)),
    ]
    for rewritten in translated_ends:
        body += _nested(CTA[f"CTA_NAT_{rewritten.upper()}"], *_translation(shape, rewritten))
    if shape.labelled:
        body += _attribute(CTA["CTA_LABELS"], *slot(16, "labels"))
    if shape.protocol == "tcp":
        flags = bytes([WINDOW_UNKNOWN, WINDOW_UNKNOWN])  # struct nf_ct_tcp_flags: values and mask
        tcp = [
            *_attribute(TCP["CTA_PROTOINFO_TCP_STATE"], bytes([ct.TCP_CONNTRACK_ESTABLISHED])),
            *_attribute(TCP["CTA_PROTOINFO_TCP_FLAGS_ORIGINAL"], flags),
            *_attribute(TCP["CTA_PROTOINFO_TCP_FLAGS_REPLY"], flags),
        ]
        body += _nested(CTA["CTA_PROTOINFO"], *_nested(INFO["CTA_PROTOINFO_TCP"], *tcp))
    kind = NFNL_SUBSYS_CTNETLINK << 8 | ct.IPCTNL_MSG_CT_NEW
    head = HEADER.pack(
        20 + size(body), kind, NLM_F_REQUEST | NLM_F_ACK | (NLM_F_CREATE if create else 0), 0, 0
    )
    family = bytes([socket.AF_INET if shape.version == 4 else socket.AF_INET6, 0, 0, 0])
    layout = Layout([head + family, *body], list(columns))
    return list(layout.many(list(columns.values()), len(members)))


def _translation(shape: Shape, rewritten: str) -> list[Part]:
    """One address and port, which the reply direction has: the kernel rewrites that of the entry by it.

    Its lowest and highest value are the same (nf_nat_setup_info in net/netfilter/nf_nat_core.c).
    """
    end, port = ("destination", "high") if rewritten == "src" else ("source", "low")
    port = "low" if shape.protocol in ECHO else port
    octets, version = (4, "V4") if shape.version == 4 else (16, "V6")
    address, number = slot(octets, f"back_{end}"), slot(2, f"back_{port}")
    return [
        *_attribute(NAT[f"CTA_NAT_{version}_MINIP"], *address),
        *_attribute(NAT[f"CTA_NAT_{version}_MAXIP"], *address),
        *_nested(
            NAT["CTA_NAT_PROTO"],
            *_attribute(PORTS["CTA_PROTONAT_PORT_MIN"], *number),
            *_attribute(PORTS["CTA_PROTONAT_PORT_MAX"], *number),
        ),
    ]


def _tuple(shape: Shape, *, reply: bool) -> list[Part]:
    """One direction of the entry, before NAT: a reply has the same ends, turned around."""
    octets, family = (4, "CTA_IP_V4") if shape.version == 4 else (16, "CTA_IP_V6")
    source, destination = slot(octets, "there_source"), slot(octets, "there_destination")
    low, high = slot(2, "there_low"), slot(2, "there_high")
    if reply:
        source, destination = destination, source
    addresses = [
        *_attribute(IP[f"{family}_SRC"], *source),
        *_attribute(IP[f"{family}_DST"], *destination),
    ]
    protocol = _attribute(PROTO["CTA_PROTO_NUM"], bytes([NUMBERS[shape.protocol]]))
    if shape.protocol in ECHO:
        kind = "CTA_PROTO_ICMP" if shape.version == 4 else "CTA_PROTO_ICMPV6"
        protocol += [
            *_attribute(PROTO[f"{kind}_ID"], *low),
            *_attribute(PROTO[f"{kind}_TYPE"], bytes([(ANSWER if reply else ECHO)[shape.protocol]])),
            *_attribute(PROTO[f"{kind}_CODE"], bytes(1)),
        ]
    else:
        if reply:
            low, high = high, low
        protocol += [
            *_attribute(PROTO["CTA_PROTO_SRC_PORT"], *low),
            *_attribute(PROTO["CTA_PROTO_DST_PORT"], *high),
        ]
    return [*_nested(TUPLE["CTA_TUPLE_IP"], *addresses), *_nested(TUPLE["CTA_TUPLE_PROTO"], *protocol)]


def _attribute(kind: int, *payload: Part) -> list[Part]:
    """One attribute, padded to four bytes. Its header is in host byte order, numbers are in network order."""
    length = size(payload)
    return [ATTRIBUTE.pack(4 + length, kind), *payload, bytes(-length % 4)]


def _nested(kind: int, *attributes: Part) -> list[Part]:
    return _attribute(kind | NLA_F_NESTED, *attributes)
