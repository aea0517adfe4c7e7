"""Group the faults of a site by their cause, so that one cause is one problem."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import get_args

from vswitchctl.model.health import Health, HealthView, PartKind, worst_health
from vswitchctl.model.status import PartCount, ProblemView

_FaultsByCause = Mapping[str, Sequence[HealthView]]


def group_faults(views: Iterable[HealthView]) -> list[ProblemView]:
    """Return one problem for each cause that no other cause explains."""
    faults_by_cause: dict[str, list[HealthView]] = defaultdict(list)
    for view in views:
        if view.is_fault:
            faults_by_cause[view.cause].append(view)
    own_faults: dict[str, list[HealthView]] = defaultdict(list)
    consequences: dict[str, list[HealthView]] = defaultdict(list)
    for cause, root in root_causes(faults_by_cause).items():
        faults = faults_by_cause[cause]
        (own_faults if root == cause else consequences)[root] += faults
    return [_problem(cause, faults, consequences[cause]) for cause, faults in own_faults.items()]


def root_causes(faults_by_cause: _FaultsByCause) -> dict[str, str]:
    """Map each cause to the cause at the end of its chain of explanations, which may be the cause itself."""
    explanations = _explanations(faults_by_cause)
    roots = {}
    for cause in faults_by_cause:
        root = cause
        while root in explanations:
            root = explanations[root]
        roots[cause] = root
    return roots


def _explanations(faults_by_cause: _FaultsByCause) -> dict[str, str]:
    """Map each cause to the cause that explains it. The result has no cycles.

    A cause is explained only if each of its faults is explained. Otherwise an unrelated fault could hide it.
    """
    explanations: dict[str, str] = {}
    for cause, faults in sorted(faults_by_cause.items()):
        candidates = [
            [
                other
                for other in fault.explained_by
                if other in faults_by_cause
                and _is_down(faults_by_cause[other])
                and not _leads_to(other, cause, explanations)
            ]
            for fault in faults
        ]
        if all(candidates):
            explanations[cause] = candidates[0][0]
    return explanations


def _is_down(faults: Iterable[HealthView]) -> bool:
    """Check that a part has stopped working. A part that is merely degraded explains no other fault."""
    return any(fault.health is Health.DOWN for fault in faults)


def _leads_to(start: str, goal: str, explanations: Mapping[str, str]) -> bool:
    while start != goal and start in explanations:
        start = explanations[start]
    return start == goal


def _problem(cause: str, faults: Sequence[HealthView], consequences: Sequence[HealthView]) -> ProblemView:
    worst = worst_health(faults) or faults[0]
    # Several hosts may report the same part. One of their reasons is enough.
    reasons: dict[tuple[str, ...], str] = {}
    for fault in (worst, *faults, *consequences):
        reasons.setdefault((fault.cause, fault.topology, fault.entity, fault.name), fault.reason)
    other_reasons = dict.fromkeys(reason for reason in reasons.values() if reason != worst.reason)
    return ProblemView(
        cause=cause,
        kind=worst.kind,
        severity=worst.health.value,
        reason=worst.reason,
        remedy=worst.remedy,
        hosts=tuple(sorted({fault.host for fault in faults})),
        topology=worst.topology,
        entity=worst.entity,
        source=worst.source,
        consequences=tuple(other_reasons),
    )


def count_parts(views: Sequence[HealthView]) -> Iterator[PartCount]:
    """Count the parts of each kind that the site has."""
    for kind in get_args(PartKind):
        parts = [view for view in views if view.kind == kind and view.name]
        if parts:
            yield PartCount(
                kind=kind,
                total=len(parts),
                working=sum(part.health is Health.OK for part in parts),
                faulty=sum(part.is_fault for part in parts),
                inactive=sum(part.health is Health.INACTIVE for part in parts),
                unchecked=sum(part.health is Health.UNCHECKED for part in parts),
            )
