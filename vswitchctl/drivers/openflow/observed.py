"""Parse flow statistics: the observed flows of a bridge, and flow dumps with counters.

Bytes from a switch are untrusted: every length is checked before it is used.
"""

from __future__ import annotations

import zlib
from array import array
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import lru_cache
from struct import Struct
from threading import Lock
from typing import Any

from vswitchctl.model.flow import CountedFlow, FlowKey, FlowTable
from vswitchctl.pipeline.cookies import LEARNED_RULE, MAGIC, MASK

_STATS_HEAD = 48
"""Bytes of ofp_flow_stats before its match."""


class MalformedReplyError(ValueError):
    """A switch's message is shorter or longer than its length fields say."""


def records(body: bytes, head: Struct, name: str, place: int = 0) -> Iterator[tuple[int, int, Sequence[Any]]]:
    """(offset, end, values of the head) of each record of a multipart body, one behind the other.

    place: that of the length among the values. Raises MalformedReplyError on invalid lengths.
    """
    offset = 0
    while offset < len(body):
        left = len(body) - offset
        if left < head.size:
            raise MalformedReplyError(
                f"the last {left} bytes of the reply are too short for an {name} structure"
            )
        values = head.unpack_from(body, offset)
        if not head.size <= values[place] <= left:
            raise MalformedReplyError(
                f"an {name} structure has the invalid length of {values[place]} bytes ({left} bytes "
                "remain in the reply)"
            )
        yield offset, offset + values[place], values
        offset += values[place]


def record_heads(body: bytes, head: Struct, name: str, place: int = 0) -> Iterator[bytes]:
    """Yield each record without its properties, for a parser of os-ken. The arguments are as for `records`.

    The parsers of os-ken do not check lengths, and spend most of their time on properties that we do not use.
    """
    return (body[offset : offset + head.size] for offset, _, _ in records(body, head, name, place))


@dataclass(frozen=True, slots=True)
class FlowFailure:
    """A flow that the switch refused; the rest of its change was applied."""

    key: FlowKey
    message: str


@dataclass(frozen=True, slots=True)
class ObservedFlows:
    """A bridge's flows. owned: with our cookie magic. foreign: others. learned: number of learned ones."""

    owned: FlowTable = field(default_factory=dict)
    foreign: FlowTable = field(default_factory=dict)
    learned: int = 0


_COUNTS = Struct(">H22xQQQ")
"""ofp_flow_stats again: length, cookie, packets, bytes."""


def add_counts(counts: dict[int, tuple[int, int]], body: bytes) -> None:
    """Add (packets, bytes) of the owned flows in a multipart body to the counters by cookie.

    Raises MalformedReplyError on invalid lengths.
    """
    offset = 0
    while offset < len(body):
        if len(body) - offset < _STATS_HEAD + 8:
            raise MalformedReplyError(
                f"the last {len(body) - offset} bytes of the reply are too short for an ofp_flow_stats "
                "structure"
            )
        length, cookie, packets, octets = _COUNTS.unpack_from(body, offset)
        if not _STATS_HEAD + 8 <= length <= len(body) - offset:
            raise MalformedReplyError(
                f"a flow has the invalid length of {length} bytes ({len(body) - offset} bytes remain in "
                "the reply)"
            )
        if cookie & MASK == MAGIC:
            former = counts.get(cookie, (0, 0))
            counts[cookie] = former[0] + packets, former[1] + octets
        offset += length


def parse_flow_stats(bodies: Iterable[bytes], sent: FlowTable | None = None) -> ObservedFlows:
    """The flows in multipart bodies. Raises MalformedReplyError on invalid lengths.

    sent: flows that are probably there. Those that are have its bytes, of which there is no second copy then.
    """
    missing = dict(sent or {})
    owned: FlowTable = {}
    foreign: FlowTable = {}
    learned = 0
    for body in bodies:
        offset = 0
        while offset < len(body):
            length, match = _lengths(body, offset)
            record, stop = _record(length, match), _run_end(body, offset, length)
            flows: Iterable[tuple[bytes, ...]] = (
                (record.unpack_from(body, offset),)
                if stop == offset + length
                else record.iter_unpack(memoryview(body)[offset:stop])
            )
            for table, priority, rest, cookie, fields, instructions in flows:
                if cookie[0] != _OURS:
                    foreign[table + priority + fields] = cookie + rest + instructions
                elif cookie[6:] == _LEARNED:
                    learned += 1
                else:
                    key, value = table + priority + fields, cookie + rest + instructions
                    if missing.pop(key, None) != value:
                        owned[key] = value
            offset = stop
    if sent:
        absent, missing = list(missing), {}  # an emptied dictionary keeps its memory
        owned = sent | owned
        for key in absent:
            del owned[key]
    return ObservedFlows(owned, foreign, learned)


_OURS, _LEARNED = MAGIC >> 56, LEARNED_RULE.to_bytes(2, "big")
"""How the cookies of owned flows begin, and how those of learned ones end."""


def _lengths(body: bytes, offset: int) -> tuple[int, int]:
    """The lengths of a flow and of its match. Raises MalformedReplyError where they are invalid."""
    left = len(body) - offset
    if left < _STATS_HEAD + 8:
        raise MalformedReplyError(
            f"the last {left} bytes of the reply are too short for an ofp_flow_stats structure"
        )
    length, match = _LENGTHS.unpack_from(body, offset)
    if match < 4 or _STATS_HEAD + (match + 7 & ~7) > length or length > left:
        raise MalformedReplyError(
            f"a flow in the reply has invalid lengths: {length} bytes for the flow and {match} bytes "
            f"for its match ({left} bytes remain)"
        )
    return length, match


def _run_end(body: bytes, offset: int, length: int) -> int:
    """Where the flows end that have the lengths of the one at the offset, and follow it without a gap.

    The switch lists a table by masks, so most flows are like their neighbours, and are unpacked at once.
    """
    following = offset + length
    if body[following : following + 2] != body[offset : offset + 2]:
        return following
    last = len(body) - _STATS_HEAD - 8 + 1
    columns = (body[offset + at : last + at : length] for at in _LENGTH_BYTES)
    count = min(len(column) - len(column.lstrip(column[:1])) for column in columns)
    return offset + min(count, (len(body) - offset) // length) * length


_LENGTH_BYTES = (0, 1, 50, 51)
"""Where the length of a flow is in ofp_flow_stats, and that of its match."""


@lru_cache(maxsize=4096)
def _record(length: int, match: int) -> Struct:
    """ofp_flow_stats of these lengths, section 7.3.5.2.

    Table, priority, timeouts and flags, cookie, match fields, instructions. The skipped parts are durations,
    importance, counters, and the match type.
    """
    padded = match + 7 & ~7
    head = "2xs9x2s6s4x8s16x4x"
    return Struct(f">{head}{match - 4}s{padded - match}x{length - _STATS_HEAD - padded}s")


_COUNTED = Struct(">HBxII2s6s4x8sQQ2xH")
"""ofp_flow_stats whole: length, table, seconds, nanoseconds, priority, timeouts and flags, cookie, packets,
bytes, match length. The skipped parts are importance and the match type."""


class FlowDump:
    """Every flow of a bridge with its counters, foreign and learned ones included.

    Holds the switch's bytes, deflated to about a tenth, and parses flows lazily, on each iteration.
    Immutable, so it may be shared.
    """

    def __init__(self, bodies: Iterable[bytes]) -> None:
        """Takes each as it comes, while the switch lists more. Raises MalformedReplyError."""
        self._deflated: list[bytes] = []
        self._turn = Lock()
        self._by_owner: dict[bytes, array[int]] = defaultdict(lambda: array("I"))
        for number, body in enumerate(bodies):
            for owner in {body[offset + 24 : offset + 30] for offset in _places(body)}:
                self._by_owner[owner].append(number)
            self._deflated.append(zlib.compress(body, 1))

    def __iter__(self) -> Iterator[CountedFlow]:
        bodies = map(zlib.decompress, self._deflated)
        return (_counted(body, offset) for body in bodies for offset in _places(body))

    def of(self, owners: Collection[bytes]) -> Iterator[CountedFlow]:
        """Flows with cookies that begin with one of these 6 bytes: an index has the bodies that hold any."""
        numbers = sorted({number for owner in owners for number in self._by_owner.get(owner, ())})
        return (flow for number in numbers for flow in self._of(number, owners))

    def _of(self, number: int, owners: Collection[bytes]) -> list[CountedFlow]:
        with self._turn:  # else each of a hundred queries that share it would hold a body
            body = zlib.decompress(self._deflated[number])
            return [_counted(body, at) for at in _places(body) if body[at + 24 : at + 30] in owners]


def _counted(body: bytes, offset: int) -> CountedFlow:
    length, table, seconds, nanoseconds, priority, rest, cookie, packets, octets, match = (
        _COUNTED.unpack_from(body, offset)
    )
    key = b"%c%b%b" % (table, priority, body[offset + 52 : offset + _STATS_HEAD + match])
    value = cookie + rest + body[offset + _STATS_HEAD + (match + 7 & ~7) : offset + length]
    return CountedFlow(key, value, packets, octets, seconds + nanoseconds / 1e9)


def _places(body: bytes) -> Iterator[int]:
    """The offset of each flow. Raises MalformedReplyError."""
    offset = 0
    while offset < len(body):
        length, _ = _lengths(body, offset)
        end = _run_end(body, offset, length)
        yield from range(offset, end, length)
        offset = end


_LENGTHS = Struct(">H48xH")
"""ofp_flow_stats again: length, match length."""
