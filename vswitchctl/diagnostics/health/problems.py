"""Group the faults of all hosts by root cause, so that each root cause is reported once."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import cast

from vswitchctl.diagnostics.health.root_causes import group_by_cause, root_causes
from vswitchctl.model.views.health import HealthView, worst_health
from vswitchctl.model.views.status import ProblemView, Severity


def group_faults(views: Iterable[HealthView]) -> list[ProblemView]:
    """Group the faults by root cause, and return one problem report for each group."""
    faults_by_cause = group_by_cause(view for view in views if view.is_fault)
    own_faults: dict[str, list[HealthView]] = defaultdict(list)
    consequences: dict[str, list[HealthView]] = defaultdict(list)
    for cause, root in root_causes(faults_by_cause).items():
        faults = faults_by_cause[cause]
        if root == cause:
            own_faults[root] += faults
        else:
            consequences[root] += faults
    return [_build_problem(cause, faults, consequences[cause]) for cause, faults in own_faults.items()]


def _blames_peer(fault: HealthView) -> bool:
    return any(blockage.peer for blockage in fault.blocks)


def _build_problem(
    cause: str, faults: Sequence[HealthView], consequences: Sequence[HealthView]
) -> ProblemView:
    # A host that only misses a peer names its own port, so prefer the report of the peer itself.
    worst = worst_health(sorted(faults, key=_blames_peer)) or faults[0]
    # Several hosts may report the same faulty component. Keep only the first reason for each component.
    reasons: dict[tuple[str, ...], str] = {}
    for fault in (worst, *faults, *consequences):
        reasons.setdefault((fault.cause, fault.topology, fault.entity, fault.name), fault.reason)
    other_reasons = dict.fromkeys(reason for reason in reasons.values() if reason != worst.reason)
    return ProblemView(
        cause=cause,
        kind=worst.kind,
        severity=cast(Severity, worst.health.value),
        reason=worst.reason,
        remedy=worst.remedy,
        hosts=tuple(sorted({fault.host for fault in faults})),
        topology=worst.topology,
        entity=worst.entity,
        source=worst.source,
        consequences=tuple(other_reasons),
        explains=tuple(group_by_cause(consequences)),
        conditions=(worst.condition, worst.name, *worst.ports, *worst.networks),
    )


def is_lost_host(problem: ProblemView) -> bool:
    return (problem.kind, problem.severity) == ("host", "down")
