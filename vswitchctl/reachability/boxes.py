"""Calculate with sets of packets, each of which is a union of boxes."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from vswitchctl.reachability.ranges import NOTHING, Ranges
from vswitchctl.reachability.work import Work


class Box(NamedTuple):
    """All combinations of some sources, targets and services."""

    sources: Ranges
    targets: Ranges
    services: Ranges


def subtract(boxes: Iterable[Box], holes: Iterable[Box], work: Work) -> list[Box]:
    remaining = list(boxes)
    for hole in holes:
        if not remaining:
            break
        work.spend(len(remaining))
        parts: list[Box] = []
        for box in remaining:
            parts += _without(box, hole)
        remaining = parts
    return remaining


def merge(boxes: Iterable[Box]) -> list[Box]:
    """Join the boxes that differ in only one of their three sets."""
    merged = list(boxes)
    for field in ("services", "targets", "sources"):
        parts = defaultdict[Box, list[Ranges]](list)
        for box in merged:
            parts[box._replace(**{field: NOTHING})].append(getattr(box, field))
        merged = [rest._replace(**{field: Ranges.union(some)}) for rest, some in parts.items()]
    return merged


def _without(box: Box, hole: Box) -> Iterator[Box]:
    common = Box(box.sources & hole.sources, box.targets & hole.targets, box.services & hole.services)
    if not all(common):
        yield box
        return
    parts = (
        box._replace(sources=box.sources - hole.sources),
        box._replace(sources=common.sources, targets=box.targets - hole.targets),
        common._replace(services=box.services - hole.services),
    )
    yield from filter(all, parts)
