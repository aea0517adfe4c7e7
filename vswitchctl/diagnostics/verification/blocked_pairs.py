"""Record which pairs of endpoints are cut off by each fault, such as a failed link."""

from collections.abc import Sequence

from vswitchctl.diagnostics.health.root_causes import root_causes, without_consequences
from vswitchctl.diagnostics.tracing.losses import fault_view
from vswitchctl.model.views.health import HealthView
from vswitchctl.model.views.trace import FaultView
from vswitchctl.model.views.verify import BlockedView


class BlockedPairs:
    """The endpoint pairs that should be able to communicate but cannot, grouped by the fault's cause."""

    def __init__(self) -> None:
        self._faults: dict[str, HealthView] = {}
        self._pairs: dict[str, set[tuple[str, str]]] = {}

    def add(self, fault: HealthView, source: str, destination: str) -> None:
        cause = fault.cause or fault.reason
        self._faults.setdefault(cause, fault)
        self._pairs.setdefault(cause, set()).add((source, destination))

    def views(self) -> tuple[BlockedView, ...]:
        """Return the blocked endpoint pairs for the API, grouped by root cause.

        If fault A causes fault B, the pairs that B blocks are listed under A.
        """
        groups: dict[str, set[tuple[str, str]]] = {}
        for cause, root in root_causes({cause: [fault] for cause, fault in self._faults.items()}).items():
            groups.setdefault(root, set()).update(self._pairs[cause])
        return tuple(
            BlockedView(fault=fault_view(self._faults[cause]), pairs=tuple(sorted(pairs)))
            for cause, pairs in sorted(groups.items())
        )

    def other_faults(self, faults: Sequence[HealthView]) -> tuple[FaultView, ...]:
        """Return the faults that can drop packets but did not affect any test.

        Faults with the same cause are reported once.
        """
        fault_by_cause: dict[str, HealthView] = {}
        for fault in without_consequences(faults):
            if fault.blocks and fault.cause not in self._faults:
                fault_by_cause.setdefault(fault.cause, fault)
        return tuple(map(fault_view, fault_by_cause.values()))
