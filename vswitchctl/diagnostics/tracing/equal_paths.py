"""Trace a packet over each of the equal paths among which the bridges choose by a hash.

`ofproto/trace` cannot compute the datapath's hash, but accepts one. A packet is therefore traced again with
other hashes, until it has passed every bucket of every group on its way.
"""

from collections import defaultdict, deque
from collections.abc import Callable, Generator, Hashable, Mapping, Sequence
from itertools import pairwise

from vswitchctl.diagnostics.tracing.path import Walker
from vswitchctl.diagnostics.tracing.walk import Command, Walk
from vswitchctl.pipeline.registers import OUT_PORT

Hashes = Mapping[str, int]
"""The hash of a packet on each bridge that it enters from a device. The default is 0."""

Lookup = tuple[str, str]
END: Lookup = ("", "")
"""This follows the last choice of a path."""


def trace_equal_paths(
    create_walker: Callable[[Hashes], Walker], bridge: str, port: int
) -> Generator[Command, str, list[Walk]]:
    """Return the different paths of a packet that enters through a port, the first path first.

    Together they cover every link of the equal paths, though not every combination of these links.
    """
    walks: dict[Hashable, Walk] = {}
    pending: deque[Hashes] = deque([{}])
    tried: list[Hashes] = [{}]
    explored = set[Lookup]()
    while pending:
        hashes = pending.popleft()
        walk = yield from create_walker(hashes).asking(bridge, port)
        walks.setdefault(tuple(_outcome(walk, number) for number in walk.choices), walk)
        for number, choice in walk.choices.items():
            if lookup_of(walk, number) in explored:
                continue
            explored.add(lookup_of(walk, number))
            for value in range(choice.buckets):
                other = _with_hash(hashes, choice.entry_bridge, value)
                if other not in tried:
                    tried.append(other)
                    pending.append(other)
    _note_equal_ports(list(walks.values()))
    return list(walks.values())


def count_equal_paths(walks: Sequence[Walk]) -> int:
    """Count the paths that the choices of the traced ones can be combined to."""
    onward = defaultdict[Lookup, set[tuple[Hashable, Lookup]]](set)
    first = END
    for walk in walks:
        lookups = [*(lookup_of(walk, number) for number in walk.choices), END]
        first = lookups[0]
        for number, (lookup, following) in zip(walk.choices, pairwise(lookups), strict=True):
            onward[lookup].add((_outcome(walk, number), following))
    counts = {END: 1}

    def count_from(lookup: Lookup) -> int:
        if lookup not in counts:
            counts[lookup] = 1  # This ends the count if a packet passes a flow twice.
            counts[lookup] = sum(count_from(following) for _, following in onward[lookup])
        return counts[lookup]

    return max(count_from(first), len(walks))


def _with_hash(hashes: Hashes, bridge: str, value: int) -> Hashes:
    """Return a copy with another hash for one bridge. It has no defaults, so it can be compared."""
    changed = {**hashes, bridge: value}
    return {name: its_hash for name, its_hash in changed.items() if its_hash}


def lookup_of(walk: Walk, number: int) -> Lookup:
    """Identify the flow of a step by its bridge and its match."""
    step = walk.steps[number]
    return step.bridge, step.match


def chosen_port(walk: Walk, number: int) -> tuple[str, int]:
    return walk.steps[number].bridge, walk.register(OUT_PORT, number)


def _outcome(walk: Walk, number: int) -> Hashable:
    return walk.choices[number].lookups or chosen_port(walk, number)


def _note_equal_ports(walks: Sequence[Walk]) -> None:
    """Tell each walk which ports the same flows have chosen in all of the walks."""
    ports = defaultdict[Lookup, set[tuple[str, int]]](set)
    for walk in walks:
        for number in walk.choices:
            ports[lookup_of(walk, number)].add(chosen_port(walk, number))
            walk.equal_ports[number] = ports[lookup_of(walk, number)]
