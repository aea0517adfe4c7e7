"""Failover around tunnels that fail: re-routes the graph, by the reports of all hosts. Pure.

Hosts that disagree on the links could forward a broadcast in a loop. So a host uses its own observations only
once they are in the intent database, where all see them.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator
from typing import Final

Trunk = tuple[str, str, int]
"""A link between switches: (switch, switch, cost), the switches in order."""

Failed = frozenset[tuple[str, str]]
"""Pairs, in order: two bridges with a tunnel that carries nothing, or a bridge and an uplink that is down."""

NONE_FAILED: Final[Failed] = frozenset()
"""For results that are kept by identity: CPython makes each `frozenset()` another object."""

LAST_RESORT = 1 << 24
"""Added to the cost of a failed link: above any path with costs of at most 65535 each. The link stays in the
graph, for without a backup path it may be one that is only being set up."""

WAYS_AROUND = 2
"""Links that a member gets in place of an overlay in which it does not reach all others."""


def around(trunks: Iterable[Trunk], overlays: Collection[str], failed: Failed) -> tuple[Trunk, ...]:
    """The links between switches, with failed ones avoided.

    An overlay stands for links between all of its members. A partly connected member is taken out of it, and
    linked to some members that it reaches: these relay for it.
    """
    members: dict[str, dict[str, int]] = defaultdict(dict)
    found = list[Trunk]()
    for a, b, cost in trunks:
        if a in overlays or b in overlays:
            overlay, member = (a, b) if a in overlays else (b, a)
            members[overlay][member] = cost
        else:
            found.append((a, b, cost + LAST_RESORT * ((a, b) in failed)))
    for overlay, costs in members.items():
        found.extend(_mesh(overlay, costs, failed))
    return tuple(sorted(found))


def _mesh(overlay: str, costs: dict[str, int], failed: Failed) -> Iterator[Trunk]:
    leaving = _cover([pair for pair in failed if costs.keys() >= set(pair)])
    for member, cost in costs.items():
        reached = [
            other
            for other in sorted(costs.keys() - leaving)
            if member in leaving and (min(member, other), max(member, other)) not in failed
        ]
        if not reached:
            yield *sorted((overlay, member)), cost + LAST_RESORT * (member in leaving)  # type: ignore[misc]
        for other in reached[:WAYS_AROUND]:
            yield min(member, other), max(member, other), cost + costs[other]


def _cover(pairs: Collection[tuple[str, str]]) -> set[str]:
    """Members to take out so that no failed pair is left, those with the most failures first."""
    left, chosen = set(pairs), set[str]()
    while left:
        counts = Counter(member for pair in left for member in pair)
        worst = min(counts, key=lambda member: (-counts[member], member))
        chosen.add(worst)
        left = {pair for pair in left if worst not in pair}
    return chosen
