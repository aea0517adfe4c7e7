"""Merge the parallel links between two bridges into one edge, so that the paths are computed without them."""

from collections import defaultdict
from collections.abc import Collection, Mapping
from typing import NamedTuple

from vswitchctl.model.identifiers import split_link_number
from vswitchctl.topology.graph.failed_tunnels import Trunk


class ParallelLink(NamedTuple):
    """One of the links between two bridges. Its cost includes the penalty for a failure."""

    cost: int
    number: int


ParallelLinks = Mapping[tuple[str, str], tuple[ParallelLink, ...]]
"""The links of each sorted pair of bridges that has a number above 1, beginning with the cheapest."""


def find_parallel_links(trunks: Collection[Trunk]) -> ParallelLinks:
    """Group the trunks that are parallel. Each trunk must begin with its `link_key`."""
    by_pair = defaultdict[tuple[str, str], list[ParallelLink]](list)
    for a, end, cost in trunks:
        b, number = split_link_number(end)
        if number > 1:
            by_pair[a, b].append(ParallelLink(cost, number))
    for a, b, cost in trunks:
        if (a, b) in by_pair:
            by_pair[a, b].append(ParallelLink(cost, 1))
    return {pair: tuple(sorted(links)) for pair, links in by_pair.items()}


def merge_parallel_links(trunks: Collection[Trunk], parallel: ParallelLinks) -> tuple[Trunk, ...]:
    """Return sorted trunks in which the cheapest of several parallel links stands for all of them."""
    merged = [(a, b, links[0].cost) for (a, b), links in parallel.items()]
    for a, end, cost in trunks:
        if (a, split_link_number(end).name) not in parallel:
            merged.append((a, end, cost))
    return tuple(sorted(merged))


def spare_place(neighbour: str, number: int) -> str:
    """Name the port of a parallel link that does not carry the spanning tree, as in 'br-b spare 2'.

    The port that does is known by the plain name of the neighbour, as if its link were the only one.
    """
    return f"{neighbour} spare {number}"


def equal_spares(parallel: ParallelLinks) -> tuple[tuple[str, str, int], ...]:
    """Return the links that share the load with the first of their pair, as (bridge, bridge, number)."""
    spares = []
    for (a, b), (first, *others) in sorted(parallel.items()):
        spares += [(a, b, link.number) for link in others if link.cost == first.cost]
    return tuple(spares)
