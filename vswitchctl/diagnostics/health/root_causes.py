"""Decide which faults are consequences of other faults."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from vswitchctl.runtime.grouping import group_by
lazy from vswitchctl.model.views.health import HealthView

NAMED_DIRECTLY: Final = {
    "next-hop": ("host", "switch", "uplink", "bond"),
    "forward-target": ("host", "switch"),
}
"""For two kinds of parts, the kinds of causes that their `explained_by` lists completely.

A VLAN also fails towards a dead host, but that does not explain a silent router or a VM on another host.
"""

FLAPS: Final = " flaps"
"""The end of the cause ID of a whole link that flaps. No name can contain the space."""


def group_by_cause(faults: Iterable[HealthView]) -> dict[str, list[HealthView]]:
    """Group faults by their cause."""
    return group_by(faults, lambda fault: fault.cause)


def without_consequences(faults: Sequence[HealthView]) -> list[HealthView]:
    """Return only the faults that are root causes, in their original order."""
    roots = root_causes(group_by_cause(faults))
    return [fault for fault in faults if roots[fault.cause] == fault.cause]


def root_causes(faults_by_cause: Mapping[str, Sequence[HealthView]]) -> dict[str, str]:
    """Follow each fault's chain of causes, and return {cause ID: root cause ID}."""
    explanations = _find_explanations(faults_by_cause)
    roots = {}
    for cause in faults_by_cause:
        root = cause
        while root in explanations:
            root = explanations[root]
        roots[cause] = root
    return roots


def _find_explanations(faults_by_cause: Mapping[str, Sequence[HealthView]]) -> dict[str, str]:
    """Return {fault ID: ID of the fault that caused it}. The mapping has no cycles.

    If several faults share an ID, the ID is included only if all of them have a known cause. This keeps
    unexplained faults visible.
    """
    explanations: dict[str, str] = {}
    for cause, faults in sorted(faults_by_cause.items()):
        candidates = [_possible_causes(fault, cause, faults_by_cause, explanations) for fault in faults]
        if all(candidates):
            causes_of_first_fault = candidates[0]
            explanations[cause] = causes_of_first_fault[0]
    return explanations


def _possible_causes(
    fault: HealthView,
    own_cause: str,
    faults_by_cause: Mapping[str, Sequence[HealthView]],
    explanations: Mapping[str, str],
) -> list[str]:
    """Return the IDs of the faults that can explain `fault` without closing a cycle."""
    causes = []
    for cause in fault.explained_by:
        underlying = faults_by_cause.get(cause, ())
        # A flapping link is only degraded, but carries nothing while it waits.
        is_out_of_use = _is_down(underlying) or (bool(underlying) and cause.endswith(FLAPS))
        if not is_out_of_use or _is_unrelated_vlan(fault, underlying, faults_by_cause):
            continue
        if not _leads_to(cause, own_cause, explanations):
            causes.append(cause)
    return causes


def _is_unrelated_vlan(
    fault: HealthView, underlying: Iterable[HealthView], faults_by_cause: Mapping[str, Sequence[HealthView]]
) -> bool:
    """Check whether a VLAN fails only for reasons that `fault` would list itself if they concerned it."""
    kinds = NAMED_DIRECTLY.get(fault.kind, ())
    for view in underlying:
        if view.kind != "vlan":
            return False
        roots: list[HealthView] = []
        for cause in view.explained_by:
            roots += faults_by_cause.get(cause, ())
        if not _is_down(root for root in roots if root.kind in kinds):
            return False
    return True


def _is_down(faults: Iterable[HealthView]) -> bool:
    """Check whether any of the health reports has the state 'down'."""
    return any(fault.health == "down" for fault in faults)


def _leads_to(start: str, goal: str, explanations: Mapping[str, str]) -> bool:
    while start != goal and start in explanations:
        start = explanations[start]
    return start == goal
