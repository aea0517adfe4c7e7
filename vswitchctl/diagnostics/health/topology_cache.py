"""Cache what an observer derives from each topology, and tell which topologies are being applied."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Generic, TypeVar

from vswitchctl.diagnostics.health.observer import HealthSnapshot
from vswitchctl.memo import Latest
from vswitchctl.model.state.intent import Intent, Stored
from vswitchctl.reconcile.passes import Pass

T = TypeVar("T")


class TopologyCache(Generic[T]):
    """Calls `derive(stored, host)` only for the topologies that have changed since the last call."""

    def __init__(self, derive: Callable[[Stored, str], list[T]]) -> None:
        self._derive = derive
        self._results: dict[str, Latest[list[T]]] = {}

    def items(self, snapshot: HealthSnapshot) -> Iterator[T]:
        """Yield the derived items of all topologies."""
        self._results = {name: self._results.get(name) or Latest(self._derive) for name in snapshot.intent}
        for name, stored in sorted(snapshot.intent.items()):
            yield from self._results[name](stored, snapshot.host)


def is_applied(topology: str, intent: Intent, last_pass: Pass) -> bool:
    """Check that a reconcile pass has worked on the topology's current generation."""
    stored, outcome = intent.get(topology), last_pass.outcomes.get(topology)
    return stored is not None and outcome is not None and outcome.generation == stored.generation
