"""Calculate with large sets of integers, such as all addresses that a VM could get."""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator
from typing import Final

_BEYOND: Final = 1 << 130


class Ranges:
    """An immutable set of integers. `edges` has the start and the exclusive end of each range, in order."""

    __slots__ = ("_hash", "edges")

    def __init__(self, edges: tuple[int, ...] = ()) -> None:
        self.edges = edges
        self._hash = 0

    @classmethod
    def of(cls, pairs: Iterable[tuple[int, int]]) -> Ranges:
        """Return the union of ranges, each of which is given by its start and its exclusive end."""
        edges: list[int] = []
        for start, stop in sorted(pairs):
            if edges and start <= edges[-1]:
                edges[-1] = max(edges[-1], stop)
            else:
                edges += start, stop
        return cls(tuple(edges))

    @classmethod
    def one(cls, number: int) -> Ranges:
        return cls((number, number + 1))

    @classmethod
    def union(cls, sets: Iterable[Ranges]) -> Ranges:
        filled = [some for some in sets if some.edges]
        if len(filled) == 1:
            return filled[0]
        return cls.of(*some.pairs() for some in filled)

    def pairs(self) -> Iterator[tuple[int, int]]:
        return zip(self.edges[::2], self.edges[1::2], strict=True)

    def numbers(self) -> Iterator[int]:
        """Yield each member. This suits only small sets."""
        return (*range(start, stop) for start, stop in self.pairs())

    @property
    def size(self) -> int:
        return sum(self.edges[1::2]) - sum(self.edges[::2])

    def choose(self, *preferred: Ranges) -> int:
        """Return the lowest member that is in the earliest possible of the preferred sets."""
        for some in preferred:
            common = self & some
            if common:
                return common.edges[0]
        return self.edges[0]

    def __and__(self, other: Ranges) -> Ranges:
        few = self.edges
        many = other.edges
        if len(few) > len(many):
            few, many = many, few
        if not few or few[-1] <= many[0] or many[-1] <= few[0]:
            return NOTHING
        if few == many:
            return self
        # A set often lies within one range of the other, as a VM's address does within a route.
        for inner, outer in ((self, other.edges), (other, self.edges)):
            position = bisect_right(outer, inner.edges[0])
            if position & 1 and inner.edges[-1] <= outer[position]:
                return inner
        edges: list[int] = []
        # An even index is the start of a range, and an odd position lies inside a range.
        for index in range(bisect_right(few, many[0]) & ~1, bisect_left(few, many[-1]), 2):
            start = few[index]
            stop = few[index + 1]
            first = bisect_right(many, start)
            last = bisect_left(many, stop)
            if first & 1:
                edges.append(start)
            edges += many[first:last]
            if last & 1:
                edges.append(stop)
        return Ranges(tuple(edges))

    def __or__(self, other: Ranges) -> Ranges:
        if self.edges and other.edges:
            return Ranges.union((self, other))
        return self or other

    def __sub__(self, other: Ranges) -> Ranges:
        if not self.edges or not other.edges:
            return self
        if self.edges == other.edges:
            return NOTHING
        complement = Ranges((-1, *other.edges, _BEYOND))
        return self & complement

    def __contains__(self, number: int) -> bool:
        return bool(bisect_right(self.edges, number) & 1)

    def __bool__(self) -> bool:
        return bool(self.edges)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Ranges) and self.edges == other.edges

    def __hash__(self) -> int:
        self._hash = self._hash or hash(self.edges)
        return self._hash

    def __repr__(self) -> str:
        return f"Ranges({self.edges})"


NOTHING: Final = Ranges()
