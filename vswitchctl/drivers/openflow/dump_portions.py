"""Divide a flow dump into portions, so that the switch keeps forwarding packets during the dump.

On the userspace datapath, the same thread of ovs-vswitchd serves OpenFlow requests and reads packets from
kernel devices. That thread forwards nothing while it lists 100,000 flows. A large bridge is therefore dumped
table by table, and a large table is divided by some bits of the cookie. The portions cover all values of
these bits, so the dump also includes the flows of other programs.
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
"""The table number that selects all tables (OFPTT_ALL, OpenFlow 1.4.1 section 7.3.4.1)."""

MAX_PORTION_FLOWS = 6000
"""The maximum number of flows in one portion of a dump, if the cookies are evenly distributed.

ovs-vswitchd lists this many flows in about 13 ms. Smaller portions would increase the total time, because
ovs-vswitchd scans the whole table for each portion.
"""

MAX_SPLIT_BITS = 8
"""The maximum number of cookie bits that are used to divide a table into portions.

The number is limited because ovs-vswitchd scans the whole table for each portion.
"""

_SPLIT_BITS = tuple(
    1 << bit for pair in zip(range(RULE_BITS, 64), range(RULE_BITS), strict=False) for bit in pair
)
"""The cookie bits that divide a table into portions, in the order of their use.

The bits come alternately from two cookie fields, the owner hash and the rule number.
"""

PAUSE_FRACTION = 0.5
"""The pause between two portions of a dump, as a fraction of the time that the last reply took.

During the pause, ovs-vswitchd forwards the packets that have queued up. A port's socket buffer holds a few
hundred packets, which ovs-vswitchd forwards in less than 1 ms.
"""

MAX_PAUSE = 0.01
"""The maximum pause between two portions of a dump, in seconds.

ovs-vswitchd runs its main loop a few hundred times in this period.
"""

_MULTIPART_BODY = HEADER.size + 8


class Portion(NamedTuple):
    """A part of a flow dump, which has the flows in `table` whose cookies match `cookie` under `mask`."""

    table: int = ALL_TABLES
    cookie: int = 0
    mask: int = 0


def portions(counts: Mapping[int, int]) -> list[Portion]:
    """Divide a dump of all flows into portions. `counts` has the number of flows in each non-empty table."""
    if sum(counts.values()) <= MAX_PORTION_FLOWS:
        return [Portion()]
    return split_tables(counts, counts)


def split_tables(counts: Mapping[int, int], tables: Collection[int]) -> list[Portion]:
    """Divide a dump of the given tables into portions. `counts` has the number of flows in each table."""
    selected = {table: flows for table, flows in counts.items() if table in tables}
    return [portion for table, flows in sorted(selected.items()) for portion in _split_table(table, flows)]


def _split_table(table: int, flows: int) -> Iterator[Portion]:
    bits = _SPLIT_BITS[: min(MAX_SPLIT_BITS, (flows // MAX_PORTION_FLOWS).bit_length())]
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
    """Yield the body of each multipart reply until the request with the xid `last` is complete.

    Raises Unreachable if the switch does not reply, ApplyError if the switch refuses the request, and
    MalformedReplyError if a reply is invalid.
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


def request_portions(channel: Channel, wanted: Sequence[Portion], timeout: float) -> Iterator[bytes]:
    """Request the portions of a flow dump one at a time, and yield the bodies of the replies.

    ovs-vswitchd handles up to 50 requests before it polls its ports again (ofproto/connmgr.c), and then reads
    32 packets from each port (NETDEV_MAX_BURST). To keep packets flowing, only one request is pending at a
    time, and a pause follows each reply. The caller processes the bodies during the pause and while the
    switch lists the next portion.
    """
    pause_end, pending_bodies = 0.0, deque[bytes]()
    for xid, portion in zip(channel.reserve(len(wanted)), wanted, strict=True):
        while pending_bodies and time.monotonic() < pause_end:
            yield pending_bodies.popleft()
        channel.rest(pause_end - time.monotonic())
        sent_at = time.monotonic()
        channel.send([flow_request(xid, *portion)])
        yield from pending_bodies
        pending_bodies = deque(bodies(channel, xid, timeout))
        replied_at = time.monotonic()
        pause_end = replied_at + min((replied_at - sent_at) * PAUSE_FRACTION, MAX_PAUSE)
    yield from pending_bodies


def dump_all_flows(
    channel: Channel, timeout: float, tables: Collection[int] | None = None
) -> Iterator[bytes]:
    """Dump the flows of `tables`, or of all tables, in portions, and yield the bodies of the replies."""
    xid = channel.reserve(1).start
    channel.send([table_request(xid)])
    counts: dict[int, int] = {}
    for body in bodies(channel, xid, timeout):
        add_table_counts(counts, body)
    dump_portions = portions(counts) if tables is None else split_tables(counts, tables)
    yield from request_portions(channel, dump_portions, timeout)


def flows_of(channel: Channel, cookies: Collection[int], timeout: float) -> Iterator[bytes]:
    """Request the flows that have the given cookies, and return the bodies of the replies."""
    xids = channel.reserve(len(cookies))
    requests = zip(xids, sorted(cookies), strict=True)
    channel.send([b"".join(flow_request(xid, ALL_TABLES, cookie, WHOLE_COOKIE) for xid, cookie in requests)])
    return bodies(channel, xids[-1], timeout)
