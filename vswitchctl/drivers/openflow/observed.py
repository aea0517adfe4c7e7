"""Parse OpenFlow flow statistics into the flows of a bridge, with or without counters.

Data from a switch is untrusted, so the parsers check every length before they use it.
"""

import zlib
from array import array
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from struct import Struct
from threading import Lock
from typing import Any

from vswitchctl.model.flow import CountedFlow, FlowKey, FlowTable
from vswitchctl.pipeline.cookies import LEARNED_RULE, MAGIC, MASK
from vswitchctl.runtime.memo import function_cache

_STATS_HEAD = 48
"""The number of bytes that precede the match in an ofp_flow_stats structure."""


_MIN_FLOW_BYTES = _STATS_HEAD + 8
"""The size of an ofp_flow_stats structure with an empty match and no instructions."""

_OWNER_START = 24
_OWNER_END = 30
"""The first six bytes of the cookie, which identify the flow's owner, lie between these offsets."""

# The first cookie byte of vswitchctl's flows, and the last two cookie bytes of flows created by `learn`.
_OWN_FIRST_COOKIE_BYTE = MAGIC >> 56
_LEARNED_COOKIE_SUFFIX = LEARNED_RULE.to_bytes(2, "big")

_LENGTHS = Struct(">H48xH")
"""The `struct` format for two fields of ofp_flow_stats: the total length and the match length."""

_LENGTH_BYTES = (0, 1, 50, 51)
"""In ofp_flow_stats, bytes 0 and 1 hold the record length, and bytes 50 and 51 the match length."""


class MalformedReplyError(ValueError):
    """A switch's message is shorter or longer than its length fields say."""


def records(
    body: bytes, head: Struct, name: str, length_index: int = 0
) -> Iterator[tuple[int, int, Sequence[Any]]]:
    """Yield (start offset, end offset, header fields) for each record in an OpenFlow reply.

    `length_index` is the index of the length field in the header. Raises MalformedReplyError if a length is
    invalid.
    """
    offset = 0
    while offset < len(body):
        remaining = len(body) - offset
        if remaining < head.size:
            raise MalformedReplyError(
                f"the last {remaining} bytes of the reply are too short for an {name} structure"
            )
        values = head.unpack_from(body, offset)
        if not head.size <= values[length_index] <= remaining:
            raise MalformedReplyError(
                f"an {name} structure has the invalid length of {values[length_index]} bytes "
                f"({remaining} bytes remain in the reply)"
            )
        yield offset, offset + values[length_index], values
        offset += values[length_index]


def record_heads(body: bytes, head: Struct, name: str, length_index: int = 0) -> Iterator[bytes]:
    """Yield the fixed-size header of each record in an OpenFlow multipart reply.

    The rest of each record is skipped for speed. Unlike os-ken, this function validates the record lengths.
    """
    return (body[offset : offset + head.size] for offset, _, _ in records(body, head, name, length_index))


@dataclass(frozen=True, slots=True)
class FlowFailure:
    """A flow that the switch refused. The other flows of the same update were applied."""

    key: FlowKey
    message: str


@dataclass(frozen=True, slots=True)
class ObservedFlows:
    """The flows that exist in a bridge.

    - `owned` holds the flows that vswitchctl installed, which it recognizes by their cookies.
    - `foreign` holds the flows that other programs installed.
    - `learned` is the number of flows that the switch added with learn actions.
    """

    owned: FlowTable = field(default_factory=dict)
    foreign: FlowTable = field(default_factory=dict)
    learned: int = 0


_COUNTS = Struct(">H22xQQQ")
"""This format extracts the length, cookie, packet count and byte count from ofp_flow_stats."""


def add_counts(counts: dict[int, tuple[int, int]], body: bytes) -> None:
    """Add the packet and byte counts of vswitchctl's flows in a multipart reply to `counts`.

    `counts` is keyed by cookie. Raises MalformedReplyError if a length is invalid.
    """
    offset = 0
    while offset < len(body):
        if len(body) - offset < _MIN_FLOW_BYTES:
            raise MalformedReplyError(
                f"the last {len(body) - offset} bytes of the reply are too short for an ofp_flow_stats "
                "structure"
            )
        length, cookie, packets, byte_count = _COUNTS.unpack_from(body, offset)
        if not _MIN_FLOW_BYTES <= length <= len(body) - offset:
            raise MalformedReplyError(
                f"a flow has the invalid length of {length} bytes ({len(body) - offset} bytes remain in "
                "the reply)"
            )
        if (cookie & MASK) == MAGIC:
            earlier_packets, earlier_bytes = counts.get(cookie, (0, 0))
            counts[cookie] = earlier_packets + packets, earlier_bytes + byte_count
        offset += length


def parse_flow_stats(bodies: Iterable[bytes], sent: FlowTable | None = None) -> ObservedFlows:
    """Parse the replies to an OpenFlow flow dump. Raises MalformedReplyError if a length is invalid.

    To save memory, pass the flows that were just installed as `sent`. The result then shares those objects.
    """
    unseen = dict(sent or {})  # Each flow of the dump is removed from it, so only the absent ones remain.
    owned: FlowTable = {}
    foreign: FlowTable = {}
    learned = 0
    for run in _unpack_runs(bodies):
        for table, priority, timeouts_and_flags, cookie, match_fields, instructions in run:
            if cookie[0] != _OWN_FIRST_COOKIE_BYTE:
                foreign[table + priority + match_fields] = cookie + timeouts_and_flags + instructions
            elif cookie[6:] == _LEARNED_COOKIE_SUFFIX:
                learned += 1
            else:
                key = table + priority + match_fields
                value = cookie + timeouts_and_flags + instructions
                # A flow that equals the sent one is taken from `sent` below.
                if unseen.pop(key, None) != value:
                    owned[key] = value
    if sent:
        absent_keys = list(unseen)
        unseen = {}  # Free this dict before `sent` is copied. Removing its items has freed no memory.
        owned = sent | owned  # So far, `owned` has only the flows that differ from `sent`.
        for key in absent_keys:
            del owned[key]
    return ObservedFlows(owned, foreign, learned)


def _unpack_runs(bodies: Iterable[bytes]) -> Iterator[Iterable[tuple[bytes, ...]]]:
    """Yield the unpacked records of each run, which is a series of flow records with the same layout."""
    for body in bodies:
        offset = 0
        while offset < len(body):
            length, match_length = _read_lengths(body, offset)
            record = _record_format(length, match_length)
            run_end = _run_end(body, offset, length)
            if run_end == offset + length:  # The run has only one record.
                yield (record.unpack_from(body, offset),)
            else:
                yield record.iter_unpack(memoryview(body)[offset:run_end])
            offset = run_end


def _read_lengths(body: bytes, offset: int) -> tuple[int, int]:
    """Return the length of a flow record and the length of its match.

    Raises MalformedReplyError if either length is invalid.
    """
    remaining = len(body) - offset
    if remaining < _MIN_FLOW_BYTES:
        raise MalformedReplyError(
            f"the last {remaining} bytes of the reply are too short for an ofp_flow_stats structure"
        )
    length, match_length = _LENGTHS.unpack_from(body, offset)
    # The match has a header of 4 bytes, and is padded to a multiple of 8 bytes.
    padded_match_length = (match_length + 7) & ~7
    if match_length < 4 or _STATS_HEAD + padded_match_length > length or length > remaining:
        raise MalformedReplyError(
            f"a flow in the reply has invalid lengths: {length} bytes for the flow and {match_length} bytes "
            f"for its match ({remaining} bytes remain)"
        )
    return length, match_length


def _run_end(body: bytes, offset: int, length: int) -> int:
    """Skip over consecutive flow records with the same layout, and return the offset after them.

    Records have the same layout if their total lengths and match lengths are equal. The caller unpacks them
    in one call. This pays off because the switch lists similar flows together.
    """
    following = offset + length
    if body[following : following + 2] != body[offset : offset + 2]:  # The next record has another length.
        return following
    end_of_starts = len(body) - _MIN_FLOW_BYTES + 1  # No record can start at or after this offset.
    count = (len(body) - offset) // length
    # Treat the rest of the body as a table with rows of `length` bytes. The run ends at the first row that
    # differs from the top row in a column that holds a length.
    for position in _LENGTH_BYTES:
        column = body[offset + position : end_of_starts + position : length]
        top_byte = column[:1]
        equal_rows = len(column) - len(column.lstrip(top_byte))
        count = min(count, equal_rows)
    return offset + count * length


@function_cache(maxsize=4096)
def _record_format(length: int, match_length: int) -> Struct:
    """Return the `struct` format for an ofp_flow_stats record (OpenFlow 1.4.1 section 7.3.5.2).

    `length` and `match_length` are the sizes of the record and of its match, in bytes. The format skips the
    counters.
    """
    padded = (match_length + 7) & ~7
    head = (
        "2x"  # Skip the length.
        "s9x"  # Read the table, and skip the padding and the duration.
        "2s"  # Read the priority.
        "6s4x"  # Read the timeouts and the flags, and skip the importance and the padding.
        "8s16x"  # Read the cookie, and skip the counters.
        "4x"  # Skip the header of the match.
    )
    match_fields = f"{match_length - 4}s{padded - match_length}x"
    instructions = f"{length - _STATS_HEAD - padded}s"
    return Struct(f">{head}{match_fields}{instructions}")


_COUNTED = Struct(">HBxII2s6s4x8sQQ2xH")
"""The `struct` format of the ofp_flow_stats header, including the packet and byte counters.

The format skips the field `importance` and the match type.
"""


class FlowDump:
    """A snapshot of all flows on a bridge, with their counters.

    The snapshot is immutable, so threads can share it. It is stored compressed, which saves about 90% of the
    memory, and is parsed on every read.
    """

    def __init__(self, bodies: Iterable[bytes]) -> None:
        """Store the replies of a flow dump compressed, and index them by cookie prefix.

        Raises MalformedReplyError.
        """
        self._deflated: list[bytes] = []
        self._decompress_lock = Lock()
        # For each cookie prefix, this has the indexes in `_deflated` of the replies that have such a flow.
        self._by_owner: dict[bytes, array[int]] = defaultdict(lambda: array("I"))
        for number, body in enumerate(bodies):
            owners = {body[offset + _OWNER_START : offset + _OWNER_END] for offset in _flow_offsets(body)}
            for owner in owners:
                self._by_owner[owner].append(number)
            self._deflated.append(zlib.compress(body, 1))

    def __iter__(self) -> Iterator[CountedFlow]:
        bodies = map(zlib.decompress, self._deflated)
        return (_parse_counted_flow(body, offset) for body in bodies for offset in _flow_offsets(body))

    def of(self, owners: Collection[bytes]) -> Iterator[CountedFlow]:
        """Yield the flows whose cookies begin with one of the given 6-byte prefixes.

        A prefix identifies one object in a topology, such as a router.
        """
        numbers = sorted({number for owner in owners for number in self._by_owner.get(owner, ())})
        return (flow for number in numbers for flow in self._select_flows(number, owners))

    def _select_flows(self, number: int, owners: Collection[bytes]) -> list[CountedFlow]:
        # To limit memory use, only one thread at a time may decompress and search a reply.
        with self._decompress_lock:
            body = zlib.decompress(self._deflated[number])
            return [
                _parse_counted_flow(body, offset)
                for offset in _flow_offsets(body)
                if body[offset + _OWNER_START : offset + _OWNER_END] in owners
            ]


def _parse_counted_flow(body: bytes, offset: int) -> CountedFlow:
    (
        length,
        table,
        seconds,
        nanoseconds,
        priority,
        timeouts_and_flags,
        cookie,
        packets,
        byte_count,
        match_length,
    ) = _COUNTED.unpack_from(body, offset)
    match_start = offset + _STATS_HEAD
    instructions_start = match_start + ((match_length + 7) & ~7)  # The match is padded to 8 bytes.
    match_fields = body[match_start + 4 : match_start + match_length]  # Skip the match's 4-byte header.
    key = b"%c%b%b" % (table, priority, match_fields)  # This joins the parts, with the table as one byte.
    value = cookie + timeouts_and_flags + body[instructions_start : offset + length]
    return CountedFlow(key, value, packets, byte_count, seconds + nanoseconds / 1e9)


def _flow_offsets(body: bytes) -> Iterator[int]:
    """Yield the offset of each flow record in a multipart reply. Raises MalformedReplyError."""
    offset = 0
    while offset < len(body):
        length, _ = _read_lengths(body, offset)
        end = _run_end(body, offset, length)
        yield from range(offset, end, length)
        offset = end
