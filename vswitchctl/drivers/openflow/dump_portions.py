"""Divide a flow dump into portions, so that the switch keeps forwarding meanwhile.

On the userspace datapath one thread of ovs-vswitchd answers requests and fetches packets from kernel devices:
while it lists 100,000 flows, nothing is forwarded. So a large bridge is dumped table by table, and a large
table by some bits of the cookie. The portions cover all values of these bits, and so foreign flows, too.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import NamedTuple

from os_ken.ofproto import ofproto_v1_4 as ofp
from os_ken.ofproto import ofproto_v1_4_parser as parser

from vswitchctl.drivers.openflow.channel import Channel
from vswitchctl.drivers.openflow.observed import MalformedReplyError
from vswitchctl.drivers.openflow.program import error_text
from vswitchctl.drivers.openflow.wire import HEADER, WHOLE_COOKIE, MessageType, flow_request, table_request
from vswitchctl.errors import ApplyError
from vswitchctl.pipeline.cookies import RULE_BITS

ALL_TABLES = 0xFF
"""OFPTT_ALL, OpenFlow 1.4.1 section 7.3.4.1."""

PORTION = 6000
"""Maximum number of flows in a portion where cookies divide evenly; ovs-vswitchd lists them in about 13 ms.
Smaller portions cost it more in all, as it walks the whole table for each."""

MOST_BITS = 8
"""Maximum number of cookie bits that divide a table: ovs-vswitchd walks all of it for each portion."""

_BITS = tuple(1 << bit for pair in zip(range(RULE_BITS, 64), range(RULE_BITS), strict=False) for bit in pair)
"""Bits of a cookie in the order in which they divide: of the owner's hash and the rule's number in turn."""

REST = 0.5
"""Pause between two portions of a dump, as a part of the time that the reply took. ovs-vswitchd then forwards
what came meanwhile. A socket buffer holds some hundred packets of a port, which take it less than 1 ms."""

LONGEST_REST = 0.01
"""Maximum pause in seconds: some hundred turns of ovs-vswitchd's main loop."""

_MULTIPART_BODY = HEADER.size + 8


class Portion(NamedTuple):
    """The flows of a table with these bits in the cookie where the mask has ones."""

    table: int = ALL_TABLES
    cookie: int = 0
    mask: int = 0


def portions(counts: Mapping[int, int]) -> list[Portion]:
    """The portions of all flows. counts: table -> number of flows, of every table that has any."""
    if sum(counts.values()) <= PORTION:
        return [Portion()]
    return portions_of(counts, counts)


def portions_of(counts: Mapping[int, int], tables: Collection[int]) -> list[Portion]:
    """The portions of these tables."""
    selected = {table: flows for table, flows in counts.items() if table in tables}
    return [portion for table, flows in sorted(selected.items()) for portion in _of_table(table, flows)]


def _of_table(table: int, flows: int) -> Iterator[Portion]:
    bits = _BITS[: min(MOST_BITS, (flows // PORTION).bit_length())]
    for number in range(1 << len(bits)):
        yield Portion(
            table, sum(bit for bit_index, bit in enumerate(bits) if number >> bit_index & 1), sum(bits)
        )


def add_table_counts(counts: dict[int, int], body: bytes) -> None:
    """Add the flow count of each non-empty table in a multipart body. Raises MalformedReplyError."""
    if len(body) % ofp.OFP_TABLE_STATS_SIZE:
        raise MalformedReplyError(
            f"a reply of {len(body)} bytes is not a valid list of ofp_table_stats structures"
        )
    for offset in range(0, len(body), ofp.OFP_TABLE_STATS_SIZE):
        stats = parser.OFPTableStats.parser(body, offset)
        if stats.active_count:
            counts[stats.table_id] = stats.active_count


def bodies(channel: Channel, last: int, timeout: float, what: str = "flows") -> Iterator[bytes]:
    """The body of each multipart reply, up to the last part of that to `last`.

    Raises Unreachable, ApplyError where the switch refuses, MalformedReplyError.
    """
    for reply in channel.replies(last, timeout):
        if reply.kind == MessageType.ERROR:
            raise ApplyError(
                f"bridge '{channel.bridge}' refused the request to list its {what}: {error_text(reply.data)}"
            )
        if reply.kind != MessageType.MULTIPART_REPLY or len(reply.data) < _MULTIPART_BODY:
            raise MalformedReplyError(
                f"the switch replied to a request for {what} with the unexpected message type {reply.kind}"
            )
        yield reply.data[_MULTIPART_BODY:]


def in_turn(channel: Channel, wanted: Sequence[Portion], timeout: float) -> Iterator[bytes]:
    """The bodies of the replies for all portions, requested one by one, with pauses for forwarding.

    ovs-vswitchd handles up to 50 requests before it polls its ports again (ofproto/connmgr.c), and then
    takes 32 packets of each port (NETDEV_MAX_BURST). So only one request is in flight, and after its
    reply follows a pause, see REST. The caller gets the bodies during the pause, and what is left of them
    while the switch lists the next portion.
    """
    rested, found = 0.0, deque[bytes]()
    for xid, portion in zip(channel.reserve(len(wanted)), wanted, strict=True):
        while found and time.monotonic() < rested:
            yield found.popleft()
        channel.rest(rested - time.monotonic())
        sent = time.monotonic()
        channel.send([flow_request(xid, *portion)])
        yield from found
        found = deque(bodies(channel, xid, timeout))
        answered = time.monotonic()
        rested = answered + min((answered - sent) * REST, LONGEST_REST)
    yield from found


def everything(channel: Channel, timeout: float, tables: Collection[int] | None = None) -> Iterator[bytes]:
    """All flows, or those of these tables, in portions."""
    xid = channel.reserve(1).start
    channel.send([table_request(xid)])
    counts: dict[int, int] = {}
    for body in bodies(channel, xid, timeout):
        add_table_counts(counts, body)
    dump_portions = portions(counts) if tables is None else portions_of(counts, tables)
    yield from in_turn(channel, dump_portions, timeout)


def flows_of(channel: Channel, cookies: Collection[int], timeout: float) -> Iterator[bytes]:
    """The flows with these cookies."""
    xids = channel.reserve(len(cookies))
    wanted = zip(xids, sorted(cookies), strict=True)
    channel.send([b"".join(flow_request(x, ALL_TABLES, c, WHOLE_COOKIE) for x, c in wanted)])
    return bodies(channel, xids[-1], timeout)
