"""Let the sides of a comparison take turns, such as two products or two releases.

A machine's speed can halve within a minute, so figures are comparable only if their rounds are interleaved.
"""

import time
from collections.abc import Callable, Mapping


def take_turns[Side, Result](
    sides: Mapping[Side, Callable[[], Result]], rounds: int, *, warm_up: int = 1
) -> dict[Side, list[Result]]:
    """Call each side once in each round, and return its results from after the `warm_up` rounds.

    The order is reversed after each round, so that a steady change of speed favours no side.
    """
    results: dict[Side, list[Result]] = {side: [] for side in sides}
    order = list(sides)
    for _ in range(warm_up + rounds):
        for side in order:
            results[side].append(sides[side]())
        order.reverse()
    return {side: found[warm_up:] for side, found in results.items()}


def elapsed_ms(work: Callable[[], object]) -> float:
    began = time.perf_counter()
    work()
    return 1000 * (time.perf_counter() - began)
