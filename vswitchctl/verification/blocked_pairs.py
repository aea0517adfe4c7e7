"""Collect the pairs of endpoints that faults block, grouped by fault. Pure."""

from __future__ import annotations

from vswitchctl.model.health import HealthView
from vswitchctl.model.verify import BlockedView
from vswitchctl.tracing.losses import fault_view


class BlockedPairs:
    """The pairs that should be able to communicate but cannot. Faults with one cause form one group."""

    def __init__(self) -> None:
        self._faults: dict[str, HealthView] = {}
        self._pairs: dict[str, set[tuple[str, str]]] = {}

    def add(self, fault: HealthView, source: str, destination: str) -> None:
        cause = fault.cause or fault.reason
        self._faults.setdefault(cause, fault)
        self._pairs.setdefault(cause, set()).add((source, destination))

    def views(self) -> tuple[BlockedView, ...]:
        """Return one view for each cause. A fault that another one explains is counted with that fault."""
        groups: dict[str, set[tuple[str, str]]] = {}
        for cause, fault in self._faults.items():
            root = next((other for other in fault.explained_by if other in self._faults), cause)
            groups.setdefault(root, set()).update(self._pairs[cause])
        return tuple(
            BlockedView(fault=fault_view(self._faults[cause]), pairs=tuple(sorted(pairs)))
            for cause, pairs in sorted(groups.items())
        )
