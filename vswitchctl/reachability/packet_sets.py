"""Subtract and merge sets of packets."""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from vswitchctl.reachability.ranges import NOTHING, Ranges
from vswitchctl.reachability.work import Work


class PacketSet(NamedTuple):
    """All combinations of some sources, targets and services."""

    sources: Ranges
    targets: Ranges
    services: Ranges


def subtract(packet_sets: Iterable[PacketSet], holes: Iterable[PacketSet], work: Work) -> list[PacketSet]:
    remaining = list(packet_sets)
    for hole in holes:
        if not remaining:
            break
        work.spend(len(remaining))
        parts: list[PacketSet] = []
        for packets in remaining:
            parts += _without(packets, hole)
        remaining = parts
    return remaining


def merge(packet_sets: Iterable[PacketSet]) -> list[PacketSet]:
    """Join the packet sets that differ in only one of their three sets."""
    merged = list(packet_sets)
    for field in ("services", "targets", "sources"):
        parts = defaultdict[PacketSet, list[Ranges]](list)
        for packets in merged:
            parts[packets._replace(**{field: NOTHING})].append(getattr(packets, field))
        merged = [rest._replace(**{field: Ranges.union(some)}) for rest, some in parts.items()]
    return merged


def _without(packets: PacketSet, hole: PacketSet) -> Iterator[PacketSet]:
    common = PacketSet(
        packets.sources & hole.sources, packets.targets & hole.targets, packets.services & hole.services
    )
    if not all(common):
        yield packets
        return
    parts = (
        packets._replace(sources=packets.sources - hole.sources),
        packets._replace(sources=common.sources, targets=packets.targets - hole.targets),
        common._replace(services=packets.services - hole.services),
    )
    yield from filter(all, parts)
