"""Cache per-topology data for health checks, and check whether a topology has been applied."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Generic, TypeVar

from vswitchctl.diagnostics.health.observer import HealthSnapshot
from vswitchctl.memo import Latest
from vswitchctl.model.state.intent import Intent, Stored
from vswitchctl.reconcile.passes import Pass

T = TypeVar("T")


class TopologyCache(Generic[T]):
    """Caches the result of a function for each topology, until that topology changes."""

    def __init__(self, derive: Callable[[Stored, str], list[T]]) -> None:
        self._derive = derive
        self._results: dict[str, Latest[list[T]]] = {}

    def items(self, snapshot: HealthSnapshot) -> Iterator[T]:
        """Yield the cached items of all topologies. Recompute the items of any changed topology."""
        self._results = {name: self._results.get(name) or Latest(self._derive) for name in snapshot.intent}
        for name, stored in sorted(snapshot.intent.items()):
            yield from self._results[name](stored, snapshot.host)


def is_applied(topology: str, intent: Intent, last_pass: Pass) -> bool:
    """Check whether the last reconcile pass processed the current version of the topology."""
    stored, outcome = intent.get(topology), last_pass.outcomes.get(topology)
    return stored is not None and outcome is not None and outcome.generation == stored.generation
