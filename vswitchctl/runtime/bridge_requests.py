"""Send a request to many bridges at the same time."""

from collections.abc import Callable, Collection
from concurrent.futures import ThreadPoolExecutor
from typing import Final

MAX_THREADS: Final = 64
FEW_BRIDGES: Final = 4
"""For a short request to so few bridges, threads would cost more than they save."""


def ask_bridges[T](ask: Callable[[str], T], bridges: Collection[str], few: int = FEW_BRIDGES) -> dict[str, T]:
    """Return the answer of each bridge, or raise the error of the first one that fails.

    Each turn of the main loop of ovs-vswitchd visits all bridges (`bridge_run` in bridge.c). Requests that
    wait for each other need one turn each, so their cost would grow with the square of the bridges.
    """
    if len(bridges) <= few:
        return {bridge: ask(bridge) for bridge in bridges}
    with ThreadPoolExecutor(MAX_THREADS, "bridges") as threads:
        return dict(zip(bridges, threads.map(ask, bridges), strict=True))
