"""Collect the pairs of endpoints that faults block, grouped by fault. Pure."""

from __future__ import annotations

from collections.abc import Sequence

from vswitchctl.diagnostics.health.root_causes import root_causes, without_consequences
from vswitchctl.diagnostics.tracing.losses import fault_view
from vswitchctl.model.views.health import HealthView
from vswitchctl.model.views.trace import FaultView
from vswitchctl.model.views.verify import BlockedView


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
        """Return one view for each cause.

        If another fault explains a fault, the blocked pairs are listed under the explaining fault.
        """
        groups: dict[str, set[tuple[str, str]]] = {}
        for cause, root in root_causes({cause: [fault] for cause, fault in self._faults.items()}).items():
            groups.setdefault(root, set()).update(self._pairs[cause])
        return tuple(
            BlockedView(fault=fault_view(self._faults[cause]), pairs=tuple(sorted(pairs)))
            for cause, pairs in sorted(groups.items())
        )

    def other_faults(self, faults: Sequence[HealthView]) -> tuple[FaultView, ...]:
        """Return the faults that lose packets but block none of the pairs, one for each cause."""
        others: dict[str, HealthView] = {}
        for fault in without_consequences(faults):
            if fault.blocks and fault.cause not in self._faults:
                others.setdefault(fault.cause, fault)
        return tuple(map(fault_view, others.values()))
