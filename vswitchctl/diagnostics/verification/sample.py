"""Choose the packets that verify a matrix: all, or where these are too many, a sample of each class. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from vswitchctl.diagnostics.verification.endpoints import PlacedEndpoint
from vswitchctl.diagnostics.verification.expected_matrix import ExpectedMatrix, Verdict, Why

UNTRACED_REASONS = frozenset({Why.ADDRESS, Why.ROUTE, Why.NEXT_HOP})
"""The hosts themselves send no such packet to the other, so there is nothing to trace."""


class SampledPacket(NamedTuple):
    """traffic: its number in the matrix."""

    source: str
    to: str
    traffic: int


@dataclass(frozen=True, slots=True)
class Sample:
    """of: how many there are. words: how they were chosen, '' where all were."""

    questions: tuple[SampledPacket, ...]
    of: int
    words: str = ""


def chosen(implied: ExpectedMatrix, sources: Sequence[str], targets: Sequence[str], limit: int) -> Sample:
    """All questions between these endpoints; beyond `limit` one pair for each two classes and bridges.

    Where even these are too many, every n-th of them. Deterministic.
    """
    every = _count(implied, sources, targets)
    if every <= limit:
        pairs = ((a, b) for a in sources for b in targets)
        return Sample(tuple(_questions(implied, pairs)), every)
    firsts = list(_questions(implied, _representatives(implied, sources, targets)))
    words = (
        "endpoints are grouped by policy and bridge, and one endpoint pair is tested from each group to "
        "each group"
    )
    if len(firsts) > limit:
        step = -(-len(firsts) // limit)
        thinned = (
            f"there are too many packets to test ({len(firsts)} packets), so only 1 of every {step} packets "
            "is tested"
        )
        words = f"{words}; {thinned}"
        firsts = firsts[::step]
    return Sample(tuple(firsts), every, words)


def _asked(verdicts: Sequence[Verdict]) -> list[int]:
    return [number for number, verdict in enumerate(verdicts) if verdict.why not in UNTRACED_REASONS]


def _count(implied: ExpectedMatrix, sources: Sequence[str], targets: Sequence[str]) -> int:
    """Number of questions, by class, without a look at each pair."""
    groups: list[dict[tuple[int, str], int]] = [{}, {}]
    for found, ends in zip(groups, (sources, targets), strict=True):
        for end in ends:
            key = implied.class_of[end], implied.endpoints[end].node
            found[key] = found.get(key, 0) + 1
    by_class: list[dict[int, int]] = [{}, {}]
    for counted, found in zip(by_class, groups, strict=True):
        for (number, _), some in found.items():
            counted[number] = counted.get(number, 0) + some
    own: dict[tuple[int, int], int] = {}
    nodes: dict[str, list[tuple[int, int]]] = {}
    for (number, node), some in groups[1].items():
        nodes.setdefault(node, []).append((number, some))
    for (number, node), some in groups[0].items():
        for other, more in nodes.get(node, ()):
            own[number, other] = own.get((number, other), 0) + some * more
    return sum(
        (some * more - own.get((a, b), 0)) * len(_asked(implied.of_classes(a, b) or ()))
        for a, some in by_class[0].items()
        for b, more in by_class[1].items()
    )


def _questions(implied: ExpectedMatrix, pairs: Iterator[tuple[str, str]]) -> Iterator[SampledPacket]:
    for source, to in pairs:
        if implied.endpoints[source].node != implied.endpoints[to].node:
            for number in _asked(implied.verdicts(source, to)):
                yield SampledPacket(source, to, number)


def by_bridge(implied: ExpectedMatrix, ends: Sequence[str]) -> list[list[PlacedEndpoint]]:
    """The endpoints in classes of (policy, switch)."""
    groups: dict[tuple[int, str], list[PlacedEndpoint]] = {}
    for end in ends:
        endpoint = implied.endpoints[end]
        groups.setdefault((implied.class_of[end], endpoint.switch), []).append(endpoint)
    return list(groups.values())


def _representatives(
    implied: ExpectedMatrix, sources: Sequence[str], targets: Sequence[str]
) -> Iterator[tuple[str, str]]:
    """The first two endpoints of different hosts, for each pair of classes."""
    targets_by_bridge = by_bridge(implied, targets)
    for group in by_bridge(implied, sources):
        for target_bridge in targets_by_bridge:
            pair = next(
                ((a.end, b.end) for a in group[:2] for b in target_bridge[:3] if a.node != b.node), None
            )
            if pair is not None:
                yield pair
