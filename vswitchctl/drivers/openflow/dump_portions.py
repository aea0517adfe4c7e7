"""Split a large flow dump into small requests (portions), so that the switch keeps forwarding.

On the userspace datapath, one thread of ovs-vswitchd both serves OpenFlow requests and reads packets from
kernel devices. That thread forwards nothing while it lists 100,000 flows. The daemon therefore requests one
table at a time, and splits a large table further with a cookie mask. Together, the requests match every
possible cookie, so the dump includes the flows of other programs.
"""

import time
from collections import deque
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from itertools import chain
from struct import iter_unpack
from typing import NamedTuple

from os_ken.ofproto import ofproto_v1_4 as ofp

from vswitchctl.drivers.openflow.channel import Channel
from vswitchctl.drivers.openflow.observed import MalformedReplyError
from vswitchctl.drivers.openflow.program import error_text
from vswitchctl.drivers.openflow.wire import HEADER, WHOLE_COOKIE, MessageType, flow_request, table_request
from vswitchctl.errors import ApplyError
from vswitchctl.pipeline.cookies import RULE_BITS

ALL_TABLES = 0xFF
"""In an OpenFlow request, this table number means all tables (OpenFlow 1.4.1 section 7.3.4.1)."""

MAX_PORTION_FLOWS = 6000
"""Each request of a large flow dump should return at most this many flows.

ovs-vswitchd needs about 13 ms for a request of this size. Smaller requests would slow the dump down, because
each request scans the whole table.

The dump is split by cookie, so unevenly distributed cookies can make a request larger.
"""

MAX_SPLIT_BITS = 8
"""A flow table is read in at most 2 ** MAX_SPLIT_BITS requests.

The number is limited because ovs-vswitchd scans the whole table for each request.
"""

_OBJECT_HASH_BITS = [1 << position for position in range(RULE_BITS, 64)]
_RULE_NUMBER_BITS = [1 << position for position in range(RULE_BITS)]

_SPLIT_BITS = tuple(chain.from_iterable(zip(_OBJECT_HASH_BITS, _RULE_NUMBER_BITS, strict=False)))
"""The bits of the flow cookie that are used to split a large flow dump into smaller requests.

A cookie has two fields that vary: the hash of an object's name, and a rule number. This tuple alternates
between the bits of these two fields: hash bit 0, rule bit 0, hash bit 1, rule bit 1, and so on.
"""

PAUSE_FRACTION = 0.5
"""The pause between two requests of a flow dump, as a fraction of the last request's duration.

ovs-vswitchd forwards waiting packets during the pause. A port buffers only a few hundred packets, which take
less than 1 ms to forward, so the pause can be short.
"""

MAX_PAUSE = 0.01
"""The daemon pauses for at most this many seconds between two requests of a flow dump.

That is enough time for ovs-vswitchd to run its forwarding loop a few hundred times.
"""

_MULTIPART_BODY_OFFSET = HEADER.size + 8


class Portion(NamedTuple):
    """The filter for one request of a flow dump: a table number, a cookie and a cookie mask."""

    table: int = ALL_TABLES
    cookie: int = 0
    mask: int = 0


def portions(counts: Mapping[int, int]) -> list[Portion]:
    """Plan a series of small requests that together read all flows of a bridge.

    `counts` holds the number of flows in each table.
    """
    if sum(counts.values()) <= MAX_PORTION_FLOWS:
        return [Portion()]
    return split_tables(counts, tables=counts.keys())


def split_tables(counts: Mapping[int, int], tables: Collection[int]) -> list[Portion]:
    """Plan a series of small requests that together read all flows in the given tables.

    `counts` holds the number of flows in each table.
    """
    planned: list[Portion] = []
    for table, flows in sorted(counts.items()):
        if table in tables:
            planned += _split_table(table, flows)
    return planned


def _split_table(table: int, flows: int) -> Iterator[Portion]:
    # Each cookie bit doubles the number of portions.
    needed_bits = (flows // MAX_PORTION_FLOWS).bit_length()
    bits = _SPLIT_BITS[: min(MAX_SPLIT_BITS, needed_bits)]
    for number in range(1 << len(bits)):
        # Spread the bits of `number` over the chosen bits of the cookie.
        cookie = sum(bit for bit_index, bit in enumerate(bits) if (number >> bit_index) & 1)
        yield Portion(table, cookie, mask=sum(bits))


def add_table_counts(counts: dict[int, int], body: bytes) -> None:
    """Parse a table statistics reply, and store each table's number of flows in `counts`.

    Empty tables are skipped. Raises MalformedReplyError.
    """
    if len(body) % ofp.OFP_TABLE_STATS_SIZE:
        raise MalformedReplyError(
            f"a reply of {len(body)} bytes is not a valid list of ofp_table_stats structures"
        )
    for table, flows, _lookups, _matches in iter_unpack(ofp.OFP_TABLE_STATS_PACK_STR, body):
        if flows:
            counts[table] = flows


def bodies(channel: Channel, last: int, timeout: float, what: str = "flows") -> Iterator[bytes]:
    """Yield the bodies of multipart replies, up to the final reply with the transaction ID `last`.

    Raises Unreachable if the switch does not reply, ApplyError if the switch refuses the request, and
    MalformedReplyError if a reply is invalid.
    """
    for reply in channel.replies(last, timeout):
        if reply.kind == MessageType.ERROR:
            raise ApplyError(
                f"bridge '{channel.bridge}' refused the request to list its {what}: {error_text(reply.data)}"
            )
        if reply.kind != MessageType.MULTIPART_REPLY or len(reply.data) < _MULTIPART_BODY_OFFSET:
            raise MalformedReplyError(
                f"the switch replied to a request for {what} with the unexpected message type {reply.kind}"
            )
        yield reply.data[_MULTIPART_BODY_OFFSET:]


def request_portions(
    channel: Channel,
    wanted: Sequence[Portion],
    timeout: float,
    request: Callable[[int, int, int, int], bytes] = flow_request,
) -> Iterator[bytes]:
    """Send the requests of a flow dump one at a time, and yield the bodies of the replies.

    A pause after each reply lets the switch forward packets. Without pauses, the dump would starve
    forwarding: ovs-vswitchd handles up to 50 requests in a row (ofproto/connmgr.c), but only 32 packets per
    port (NETDEV_MAX_BURST).

    To save time, the caller parses replies during the pauses.
    """
    pause_end = 0.0
    pending_bodies = deque[bytes]()
    for xid, portion in zip(channel.reserve(len(wanted)), wanted, strict=True):
        while pending_bodies and time.monotonic() < pause_end:
            yield pending_bodies.popleft()
        channel.rest(pause_end - time.monotonic())
        sent_at = time.monotonic()
        channel.send([request(xid, *portion)])
        yield from pending_bodies  # The caller parses the rest while the switch works on this request.
        pending_bodies = deque(bodies(channel, xid, timeout))
        replied_at = time.monotonic()
        pause_end = replied_at + min((replied_at - sent_at) * PAUSE_FRACTION, MAX_PAUSE)
    yield from pending_bodies


def request_together(channel: Channel, wanted: Sequence[Portion], timeout: float) -> Iterator[bytes]:
    """Send all requests at once, so that they share a turn of the switch's main loop. Return the bodies."""
    if not wanted:
        return iter(())
    xids = channel.reserve(len(wanted))
    channel.send([b"".join(flow_request(xid, *portion) for xid, portion in zip(xids, wanted, strict=True))])
    return bodies(channel, xids[-1], timeout)


def request_tables(
    channel: Channel, counts: Mapping[int, int], tables: Collection[int], timeout: float
) -> Iterator[bytes]:
    """Request the flows of some tables, with pauses only if they are many. `counts` has the tables' sizes."""
    is_small = sum(counts.get(table, 0) for table in tables) <= MAX_PORTION_FLOWS
    request = request_together if is_small else request_portions
    return request(channel, split_tables(counts, tables), timeout)


def count_flows(channel: Channel, timeout: float) -> dict[int, int]:
    """Return the number of flows in each table that has some."""
    xid = channel.reserve(1).start
    channel.send([table_request(xid)])
    counts: dict[int, int] = {}
    for body in bodies(channel, xid, timeout):
        add_table_counts(counts, body)
    return counts


def dump_all_flows(
    channel: Channel, timeout: float, tables: Collection[int] | None = None
) -> Iterator[bytes]:
    """Dump flows in a series of small requests, and yield the bodies of the replies.

    If `tables` is None, all tables are dumped.
    """
    counts = count_flows(channel, timeout)
    if tables is None:
        yield from request_portions(channel, portions(counts), timeout)
    else:
        yield from request_tables(channel, counts, tables, timeout)


def flows_of(channel: Channel, cookies: Collection[int], timeout: float) -> Iterator[bytes]:
    """Request the flows that have the given cookies, and return the bodies of the replies."""
    wanted = [Portion(ALL_TABLES, cookie, WHOLE_COOKIE) for cookie in sorted(cookies)]
    return request_together(channel, wanted, timeout)
