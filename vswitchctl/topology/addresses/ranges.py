"""Represents ranges of IP addresses as integers, and searches large sets of such ranges."""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Sequence
from ipaddress import ip_network
from itertools import accumulate
from typing import NamedTuple

from vswitchctl.model.document.address_ranges import bounds
from vswitchctl.runtime.memo import function_cache


class Span(NamedTuple):
    """A range of IPv4 or IPv6 addresses, with the first and the last address stored as integers."""

    version: int
    first: int
    last: int

    @staticmethod
    def of(text: str) -> Span:
        """Parse an address range, a single address or a subnet into a Span."""
        return _parse_span(text)

    def covers(self, other: Span) -> bool:
        return self.version == other.version and self.first <= other.first and other.last <= self.last


@function_cache(maxsize=4096)
def _parse_span(text: str) -> Span:
    if "/" in text:
        subnet = ip_network(text, strict=False)
        return Span(subnet.version, int(subnet.network_address), int(subnet.broadcast_address))
    first, last = bounds(text)
    return Span(first.version, int(first), int(last))


class SpanSet:
    """A set of IP addresses, stored as sorted ranges that do not overlap."""

    def __init__(self, spans: Iterable[Span]) -> None:
        self.spans: list[Span] = []
        for span in sorted(spans):
            previous = self.spans[-1] if self.spans else None
            if previous is not None and previous.version == span.version and span.first <= previous.last + 1:
                self.spans[-1] = previous._replace(last=max(previous.last, span.last))
            else:
                self.spans.append(span)

    def overlapping(self, span: Span) -> list[Span]:
        """Return the ranges of this set that overlap `span`, in ascending order."""
        start = bisect_left(
            self.spans, (span.version, span.first), key=lambda member: (member.version, member.last)
        )
        stop = bisect_right(
            self.spans, (span.version, span.last), key=lambda member: (member.version, member.first)
        )
        return self.spans[start:stop]


def without(spans: Iterable[Span], holes: Iterable[Span]) -> list[Span]:
    """Subtract the address ranges `holes` from `spans`, and return the remaining ranges in order."""
    remaining = list[Span]()
    all_holes = SpanSet(holes)
    for span in SpanSet(spans).spans:
        first = span.first
        for hole in all_holes.overlapping(span):
            if first < hole.first:
                remaining.append(Span(span.version, first, hole.first - 1))
            first = hole.last + 1
        if first <= span.last:
            remaining.append(Span(span.version, first, span.last))
    return remaining


class AddressSequence:
    """Presents several sorted, non-overlapping IP address ranges as one indexable sequence.

    `skipped` is a sorted list of addresses to exclude. The list can be large, so it is shared between
    networks and is not copied.
    """

    def __init__(self, spans: Sequence[Span], skipped: Sequence[int]) -> None:
        self._spans = spans
        self._skipped = skipped
        sizes = (span.last - span.first + 1 - len(self._skipped_in(span)) for span in spans)
        # The position in the sequence at which each range begins, followed by the total size.
        self._starts = list(accumulate(sizes, initial=0))
        self.size = self._starts[-1]

    def without(self, holes: Iterable[Span]) -> AddressSequence:
        """Return a copy of this address sequence that excludes the given address ranges."""
        return AddressSequence(without(self._spans, holes), self._skipped)

    def _skipped_in(self, span: Span) -> range:
        """Return the list indexes of the excluded addresses (`_skipped`) that fall within `span`."""
        return range(bisect_left(self._skipped, span.first), bisect_right(self._skipped, span.last))

    def __getitem__(self, position: int) -> int:
        span_index = bisect_right(self._starts, position) - 1
        span = self._spans[span_index]
        offset = position - self._starts[span_index]
        indexes = self._skipped_in(span)

        def count_free_below(index: int) -> int:
            return self._skipped[index] - span.first - (index - indexes.start)

        # Each skipped address before the wanted one moves the result up by one.
        skipped_count = bisect_right(indexes, offset, key=count_free_below)
        return span.first + offset + skipped_count
