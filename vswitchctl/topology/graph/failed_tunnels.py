"""Adjust the graph of switches so that traffic avoids failed links.

All hosts must agree on which links have failed, or broadcasts could loop. The hosts therefore use only the
failures that are recorded in their shared database.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator
from typing import Final

Trunk = tuple[str, str, int]
"""A link between two switches, as (switch, switch, cost). The two names are sorted."""

FailedLinks = frozenset[tuple[str, str]]
"""A set of failed links, each stored as a sorted pair of names.

The pair is the `link_key` of a link between two bridges, or names an uplink and its bridge. A link that is
held down for a rehearsal counts as failed, and the set also contains its pair in reverse order. An uplink
that has failed in only some of its networks has a pair for each, which `failed_in_network` builds.
"""

NONE_FAILED: Final[FailedLinks] = frozenset()
"""An empty set of failed links.

Use this constant instead of a new `frozenset()`. Some caches compare their arguments with `is`, so a new
object would cause a cache miss.
"""

SILENTLY: Final = " silently"
"""The hold of a link that fails silently has this behind its first name, so that no path avoids the link."""

FAILED_LINK_PENALTY = 1 << 24
"""The extra path cost of a failed link. Working links cost at most 65535.

A failed link stays in the graph as a last resort, because it may still be starting up.
"""

MAX_RELAYS = 2
"""The maximum number of bridges that relay traffic for a bridge with failed tunnels."""


def failed_in_network(uplink: str, network: str) -> tuple[str, str]:
    """Return the pair that says that an uplink has failed in one network. It is sorted, and names no link."""
    return uplink, f"{uplink} lacks {network}"


def held_links(failed: FailedLinks) -> set[tuple[str, str]]:
    """Return the sorted pairs of the links that are held down."""
    return {(b, a) for a, b in failed if a > b and not b.endswith(SILENTLY)}


def silenced_links(failed: FailedLinks) -> set[tuple[str, str]]:
    """Return the sorted pairs of the links that lose all frames for a rehearsal, whether detected or not."""
    return {(b.removesuffix(SILENTLY), a) for a, b in failed if b.endswith(SILENTLY)}


def with_hold(failed: FailedLinks, link: tuple[str, str]) -> FailedLinks:
    a, b = link
    return failed | {(a, b), (b, a)}


def without_holds(failed: FailedLinks) -> set[tuple[str, str]]:
    """Return the failed links that are not held down."""
    return {(a, b) for a, b in failed if (b, a) not in failed}


def around(trunks: Iterable[Trunk], overlays: Collection[str], failed: FailedLinks) -> tuple[Trunk, ...]:
    """Return the links between switches, adjusted so that shortest paths avoid the failed links.

    An overlay is normally a full mesh of tunnels. If a tunnel fails, one of its two bridges leaves the mesh,
    and other bridges relay its traffic.
    """
    members: dict[str, dict[str, int]] = defaultdict(dict)
    links = list[Trunk]()
    for a, b, cost in trunks:
        if a in overlays or b in overlays:
            overlay, member = (a, b) if a in overlays else (b, a)
            members[overlay][member] = cost
        else:
            penalty = FAILED_LINK_PENALTY if (a, b) in failed else 0
            links.append((a, b, cost + penalty))
    for overlay, costs in members.items():
        links.extend(_build_overlay_links(overlay, costs, failed))
    return tuple(sorted(links))


def _build_overlay_links(overlay: str, costs: dict[str, int], failed: FailedLinks) -> Iterator[Trunk]:
    failed_in_overlay = [(a, b) for a, b in failed if a < b and a in costs and b in costs]
    removed = _choose_members_to_remove(failed_in_overlay)
    for member, cost in costs.items():
        relays = []
        penalty = 0
        if member in removed:
            remaining = sorted(costs.keys() - removed)
            relays = [relay for relay in remaining if (min(member, relay), max(member, relay)) not in failed]
            penalty = FAILED_LINK_PENALTY
        if not relays:
            yield min(overlay, member), max(overlay, member), cost + penalty
        for relay in relays[:MAX_RELAYS]:
            yield min(member, relay), max(member, relay), cost + costs[relay]


def _choose_members_to_remove(pairs: Collection[tuple[str, str]]) -> set[str]:
    """Choose a small set of bridges that includes at least one end of every failed tunnel.

    The bridges with the most failed tunnels are chosen first.
    """
    remaining = set(pairs)
    chosen = set[str]()
    while remaining:
        counts = Counter(member for pair in remaining for member in pair)
        # Choose the bridge with the highest count. The first name wins a tie, so all hosts agree.
        worst = min(counts, key=lambda member: (-counts[member], member))
        chosen.add(worst)
        remaining = {pair for pair in remaining if worst not in pair}
    return chosen
