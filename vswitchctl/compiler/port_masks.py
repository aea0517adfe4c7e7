"""Convert the port ranges of ACL rules to the value and mask pairs that OpenFlow can match."""

from collections.abc import Iterable, Iterator

PORT_COUNT = 0x10000


def port_masks(ports: Iterable[int | str]) -> Iterator[tuple[int, int]]:
    """Yield (value, mask) pairs that match exactly the given layer 4 ports and port ranges.

    One range needs at most 30 pairs.
    """
    for first, last in _merge_ranges(ports):
        start = first
        while start <= last:
            # A mask matches a block of ports whose size is a power of two that divides the first port.
            lowest_set_bit = start & -start
            largest_aligned = lowest_set_bit or PORT_COUNT  # Every size divides port 0.
            remaining = last - start + 1
            largest_fitting = 1 << (remaining.bit_length() - 1)
            size = min(largest_aligned, largest_fitting)
            mask = PORT_COUNT - size  # For example, a block of 16 ports has the mask 0xfff0.
            yield start, mask
            start += size


def _merge_ranges(ports: Iterable[int | str]) -> list[tuple[int, int]]:
    """Return the first and the last port of each range in order, and join the ranges that overlap."""
    merged: list[tuple[int, int]] = []
    for first, last in sorted(map(_parse_range, ports)):
        if merged:
            previous_first, previous_last = merged[-1]
            if first <= previous_last:
                merged[-1] = (previous_first, max(last, previous_last))
                continue
        merged.append((first, last))
    return merged


def _parse_range(port: int | str) -> tuple[int, int]:
    bounds = [int(bound) for bound in str(port).split("-")]
    return bounds[0], bounds[-1]
