"""Find all paths of the lowest cost to a switch, so that connections can share them.

Every next hop is nearer to the destination, so no frame can loop, whichever hop each bridge chooses.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from math import lcm
from typing import NamedTuple

from vswitchctl.topology.graph.physical_lans import is_lan

MAX_SHARES = 64
"""The traffic to a destination is divided into at most this many shares, and so over at most as many hops.

The datapath caches a flow for each share.
"""


class Routes(NamedTuple):
    """The shortest paths to one destination.

    - `nearer` maps each switch to its neighbours on these paths.
    - `distance` maps each switch to the cost of its paths.
    """

    destination: str
    nearer: Mapping[str, Sequence[str]]
    distance: Mapping[str, int]


def switches_on_paths(routes: Routes, sources: Iterable[str]) -> set[str]:
    """Return the switches that a frame from any of the sources may pass, except for the destination."""
    found = set[str]()
    pending = [name for name in sources if name in routes.nearer]
    while pending:
        switch = pending.pop()
        if switch not in found:
            found.add(switch)
            pending += routes.nearer[switch]
    return found - {routes.destination}


def share_traffic(
    routes: Routes,
    switches: Collection[str],
    overlays: Collection[str],
    spares: Mapping[tuple[str, str], Sequence[str]],
) -> dict[str, tuple[str, ...]]:
    """Map each switch to the next hops of equally large shares of its traffic, first path first.

    `spares` names the further parallel links from a switch to a neighbour. Each counts as a hop of its own.
    """
    shares: dict[str, tuple[str, ...]] = {}
    # The number of hash values after which the choices of a switch and of all later ones repeat.
    periods: dict[str, int] = {}
    for switch in sorted(switches, key=routes.distance.__getitem__):
        if switch in overlays or is_lan(switch):
            continue
        bridges = _next_bridges(routes, switch, overlays)
        later_period = lcm(*(periods.get(bridge, 1) for bridge in bridges))
        hops = list(bridges)
        for bridge in bridges:
            hops += spares.get((switch, bridge), ())
        del hops[MAX_SHARES:]
        if len(hops) == 1:
            shares[switch] = (hops[0],)
            periods[switch] = later_period
        else:
            shares[switch] = _interleave(hops, later_period)
            periods[switch] = len(shares[switch])
    return shares


def _next_bridges(routes: Routes, switch: str, overlays: Collection[str]) -> list[str]:
    """Return the neighbours that are nearer to the destination, with an overlay replaced by its bridges."""
    hops = list[str]()
    for hop in sorted(routes.nearer[switch]):
        hops += sorted(routes.nearer[hop]) if hop in overlays else [hop]
    return list(dict.fromkeys(hops))[:MAX_SHARES]


def _interleave(hops: Sequence[str], later_period: int) -> tuple[str, ...]:
    """Order the shares so that each hop is combined with each choice of the later bridges.

    A packet keeps its hash across patch ports, and each bridge takes it modulo the number of its shares. If
    two bridges in a row had two shares each, they would always choose alike and use only half of the paths.
    """
    count = len(hops) * later_period
    if count > MAX_SHARES:
        return tuple(hops)
    shares = []
    for number in range(count):
        turn, later_choice = divmod(number, later_period)
        shares.append(hops[(turn + later_choice) % len(hops)])
    return tuple(shares)
