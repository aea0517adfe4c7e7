"""Decide which faults are consequences of other faults.

Do not use methods or properties of HealthView here. `vswitchctl apply` avoids importing pydantic, so it
passes plain objects that have only the data fields.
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
    """Return only the faults that are root causes, in their original order."""
    roots = root_causes(group_by_cause(faults))
    return [fault for fault in faults if roots[fault.cause] == fault.cause]


def root_causes(faults_by_cause: Mapping[str, Sequence[HealthView]]) -> dict[str, str]:
    """Map the cause ID of each fault to its root cause ID. A root cause maps to itself."""
    explanations = _find_explanations(faults_by_cause)
    roots = {}
    for cause in faults_by_cause:
        root = cause
        while root in explanations:
            root = explanations[root]
        roots[cause] = root
    return roots


def _find_explanations(faults_by_cause: Mapping[str, Sequence[HealthView]]) -> dict[str, str]:
    """Map the ID of each secondary fault to the ID of the fault that caused it, without cycles.

    Several faults can share one ID. If any of them has no known cause, the ID is left out, so that the user
    still sees that fault.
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
    """Check whether any of the health reports has the state 'down'."""
    return any(fault.health == "down" for fault in faults)


def _leads_to(start: str, goal: str, explanations: Mapping[str, str]) -> bool:
    while start != goal and start in explanations:
        start = explanations[start]
    return start == goal
