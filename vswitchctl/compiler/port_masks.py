"""Convert the port ranges of ACL rules to the value and mask pairs that OpenFlow can match."""

from __future__ import annotations

from collections.abc import Iterable, Iterator


def port_masks(ports: Iterable[int | str]) -> Iterator[tuple[int, int]]:
    """Yield (value, mask) pairs that match exactly the given layer 4 ports and port ranges.

    One range needs at most 30 pairs.
    """
    spans = sorted(tuple(int(bound) for bound in str(port).split("-")) for port in ports)
    merged: list[list[int]] = []
    for span in spans:
        first = span[0]
        last = span[-1]
        if merged and first <= merged[-1][1]:
            merged[-1][1] = max(last, merged[-1][1])
        else:
            merged.append([first, last])
    for first, last in merged:
        start = first
        while start <= last:
            size = min(start & -start or 1 << 16, 1 << (last - start + 1).bit_length() - 1)
            yield start, 0x10000 - size
            start += size
