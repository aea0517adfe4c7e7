"""Represent sets of names as the bits of integers, so that thousands of failures can be evaluated quickly."""

from collections.abc import Iterable
from functools import reduce
from itertools import compress
from operator import or_
from typing import Final

Mask = int

EVERYTHING: Final[Mask] = -1


def union(masks: Iterable[Mask]) -> Mask:
    return reduce(or_, masks, 0)


class Names:
    """Gives each name a bit. Two topologies can be compared if they share one instance."""

    def __init__(self) -> None:
        self._bits: dict[str, Mask] = {}

    def bit(self, name: str) -> Mask:
        return self._bits.setdefault(name, 1 << len(self._bits))

    def mask(self, names: Iterable[str]) -> Mask:
        return union(map(self.bit, names))

    def of(self, mask: Mask) -> tuple[str, ...]:
        """Return the names in a mask, in the order in which they got their bits."""
        selectors = f"{mask:b}".encode().replace(b"0", b"\0")
        return tuple(compress(self._bits, reversed(selectors)))
