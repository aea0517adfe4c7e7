"""Decide which faults are consequences of other faults.

The `apply` command uses this module without loading pydantic, so the functions read only the JSON fields of a
HealthView.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from vswitchctl.model.views.health import HealthView


def group_by_cause(faults: Iterable[HealthView]) -> dict[str, list[HealthView]]:
    """Group faults by their cause."""
    faults_by_cause: dict[str, list[HealthView]] = {}
    for fault in faults:
        faults_by_cause.setdefault(fault.cause, []).append(fault)
    return faults_by_cause


def without_consequences(faults: Sequence[HealthView]) -> list[HealthView]:
    """Return the faults in their original order, but omit those that are consequences of another cause."""
    roots = root_causes(group_by_cause(faults))
    return [fault for fault in faults if roots[fault.cause] == fault.cause]


def root_causes(faults_by_cause: Mapping[str, Sequence[HealthView]]) -> dict[str, str]:
    """Map each cause to its root cause. A cause that no other cause explains is its own root cause."""
    explanations = _find_explanations(faults_by_cause)
    roots = {}
    for cause in faults_by_cause:
        root = cause
        while root in explanations:
            root = explanations[root]
        roots[cause] = root
    return roots


def _find_explanations(faults_by_cause: Mapping[str, Sequence[HealthView]]) -> dict[str, str]:
    """Map each fault cause to the underlying cause that explains it. The result has no cycles.

    A cause counts as explained only if all of its faults are explained. Otherwise, an unrelated fault could
    hide a real problem.
    """
    explanations: dict[str, str] = {}
    for cause, faults in sorted(faults_by_cause.items()):
        candidates = [
            [
                underlying_cause
                for underlying_cause in fault.explained_by
                if underlying_cause in faults_by_cause
                and _is_down(faults_by_cause[underlying_cause])
                and not _leads_to(underlying_cause, cause, explanations)
            ]
            for fault in faults
        ]
        if all(candidates):
            explanations[cause] = candidates[0][0]
    return explanations


def _is_down(faults: Iterable[HealthView]) -> bool:
    """Check whether a component is down. A degraded component never explains another fault."""
    return any(fault.health == "down" for fault in faults)


def _leads_to(start: str, goal: str, explanations: Mapping[str, str]) -> bool:
    while start != goal and start in explanations:
        start = explanations[start]
    return start == goal
