"""Summarise the faults and configuration errors of all hosts in one status report.

The word "part" has two meanings here:

- A `PartView`, as in the arguments named `parts`, is the share of one topology that one host applies.
- `StatusView.parts` and `count_parts` count the components, such as uplinks, that health checks observe.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence, Set
from typing import Final, NamedTuple

from vswitchctl.diagnostics.health.affected_endpoints import Endpoints
from vswitchctl.diagnostics.health.part_counts import count_hidden_parts, count_parts
from vswitchctl.diagnostics.health.problems import group_faults, is_lost_host
from vswitchctl.diagnostics.health.status_subject import Subject
from vswitchctl.model.entity_id import Section
from vswitchctl.model.identifiers import split_link_number
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.views.common import Status
from vswitchctl.model.views.doctor import FindingView
from vswitchctl.model.views.health import LINK, Health, HealthView
from vswitchctl.model.views.inventory import PartView
from vswitchctl.model.views.status import ProblemView, Severity, StatusView

SEVERITIES: Final = ("down", "degraded", "unknown")


class _HostEntity(NamedTuple):
    """An object of a topology on one host."""

    host: str
    topology: str
    entity: str


class _SyncFailure(NamedTuple):
    """The reason why hosts are not in sync. An empty `topology` stands for all their topologies."""

    topology: str
    status: Status
    reason: str


def site_status(
    health: Sequence[HealthView],
    topologies: Iterable[str],
    parts: Sequence[PartView],
    findings: Sequence[FindingView],
    silent_topologies: Set[str] = frozenset(),
) -> StatusView:
    """Return the combined status of all hosts, to which `weigh_status` adds the totals of the parts.

    - Each entry of `parts` says whether one host has applied one topology.
    - `silent_topologies` names the topologies that use an unreachable host.
    """
    faults = [view for view in health if view.is_fault]
    stopped_switches = {fault.host for fault in faults if fault.is_about_open_vswitch}
    # That a link is held down or loses its packets does not say why the host cannot configure it.
    explaining = [fault for fault in faults if not fault.cause.startswith(LINK)]
    faulty_entities = {_HostEntity(fault.host, fault.topology, fault.entity) for fault in explaining}
    faulty_entities |= _links_of_faulty_vms(parts, faults)
    changed_by_hand = set[_HostEntity]()
    for part in parts:
        changed_by_hand |= {_HostEntity(part.host, part.topology, one.entity) for one in part.manual_changes}
    faulty_entities |= changed_by_hand
    # A finding with a cause describes a faulty part, which is among the faults already.
    distinct_findings = [
        finding
        for finding in findings
        if not finding.cause and (finding.host, finding.topology, finding.entity) not in changed_by_hand
    ]
    parts_with_switch = [part for part in parts if part.host not in stopped_switches]
    problems = [
        *group_faults(faults),
        *_manual_problems(parts),
        *_sync_problems(parts_with_switch, faulty_entities),
        *_doctor_problems(distinct_findings),
    ]
    names = set(topologies)
    not_in_sync = {part.topology for part in parts if part.status is not Status.IN_SYNC} | silent_topologies
    return StatusView(
        healthy=not problems,
        problems=tuple(sorted(problems, key=lambda problem: SEVERITIES.index(problem.severity))),
        topologies=len(names),
        topologies_in_sync=len(names - not_in_sync),
    )


def weigh_status(
    status: StatusView,
    health: Sequence[HealthView],
    intent: Intent,
    endpoints: Endpoints,
    subject: Subject | None = None,
) -> StatusView:
    """Put the problems that affect the most endpoints first, and add the totals of the health checks.

    If `subject` is given, keep only the problems and the checks that concern it.
    """
    affected_endpoints = endpoints.of_problems(status.problems, health)
    problems = []
    for problem, affected in zip(status.problems, affected_endpoints, strict=True):
        if subject is None or subject.is_concerned(problem.hosts, problem.topology, problem.entity, affected):
            problems.append(problem.model_copy(update={"endpoints": len(affected)}))
    if subject is None:
        shown_health = health
        # Declared components can lack a report because of a fault, as those of a dead host do.
        unreported = count_hidden_parts(health, intent)
    else:
        shown_health = [
            view
            for view in health
            if subject.is_concerned((view.host,), view.topology, view.entity, endpoints.of_part(view))
        ]
        unreported = Counter()
    update = {
        "healthy": not problems,
        # The sort is stable, so problems with equal numbers stay in the order of their severity.
        "problems": tuple(sorted(problems, key=_weigh, reverse=True)),
        "parts": tuple(count_parts(shown_health, unreported)),
        "unchecked": tuple(view for view in shown_health if view.health is Health.UNCHECKED),
        "subjects": () if subject is None else subject.names,
    }
    return status.model_copy(update=update)


def _weigh(problem: ProblemView) -> tuple[bool, int]:
    """A dead host comes first, because its endpoints are certainly lost, and others may only be at risk."""
    return is_lost_host(problem), problem.endpoints


def mark_outdated_parts(parts: Sequence[PartView], generations: Mapping[str, int]) -> list[PartView]:
    """Change the status of a host from 'in-sync' to 'applying' if it has applied only an old generation.

    `generations` comes from this host's database, which can itself be behind the other hosts.
    """
    newest = dict(generations)
    for part in parts:
        newest[part.topology] = max(newest.get(part.topology, 0), part.generation)

    def marked(part: PartView) -> PartView:
        if part.status is not Status.IN_SYNC or part.generation == newest[part.topology]:
            return part
        reason = f"the host has applied generation {part.generation}, but not {newest[part.topology]}"
        return part.model_copy(update={"status": Status.APPLYING, "reason": reason})

    return [marked(part) for part in parts]


def _links_of_faulty_vms(parts: Iterable[PartView], faults: Iterable[HealthView]) -> set[_HostEntity]:
    """Return the out-of-sync links of all faulty VM interfaces."""
    faulty_ends = {
        _HostEntity(fault.host, fault.topology, fault.name)
        for fault in faults
        if fault.kind == "vm-interface"
    }
    if not faulty_ends:
        return set()
    links = set()
    for part in parts:
        for item in part.entities:
            if not Section.LINKS.has(item.entity):
                continue
            link = split_link_number(Section.LINKS.name_of(item.entity))
            link_ends = link.name.split("--")  # A link is named 'END--END'.
            if any(_HostEntity(part.host, part.topology, end) in faulty_ends for end in link_ends):
                links.add(_HostEntity(part.host, part.topology, item.entity))
    return links


def _manual_problems(parts: Iterable[PartView]) -> Iterator[ProblemView]:
    for part in parts:
        for change in part.manual_changes:
            yield ProblemView(
                cause=f"manual:{part.topology}/{change.entity}",
                kind="sync",
                severity="degraded",
                reason=f"a manual change differs from the file: {change.reason}",
                remedy="To undo all manual changes, apply the file again",
                hosts=(part.host,),
                topology=part.topology,
                entity=change.entity,
                source=change.source,
            )


def _sync_problems(parts: Iterable[PartView], faulty_entities: Set[_HostEntity]) -> Iterator[ProblemView]:
    """Report the topologies that a host could not apply.

    Omit problems that a health check has already reported.
    """
    parts_by_failure: dict[_SyncFailure, list[PartView]] = defaultdict(list)
    for part in parts:
        is_well = part.status is Status.IN_SYNC or part.is_awaited
        if not is_well and not _is_explained(part, faulty_entities):
            # If a host's status is out of date, report one problem for all its topologies.
            topology = "" if part.status is Status.STALE else part.topology
            parts_by_failure[_SyncFailure(topology, part.status, part.reason)].append(part)
    for failure, similar_parts in parts_by_failure.items():
        hosts = tuple(sorted({part.host for part in similar_parts}))
        yield _sync_problem(failure.topology, failure.status, failure.reason, hosts)


def _is_explained(part: PartView, faulty_entities: Set[_HostEntity]) -> bool:
    """Check whether a health check has reported every object that gives a part its status."""
    unfinished = {
        _HostEntity(part.host, part.topology, item.entity)
        for item in part.entities
        if item.status is part.status
    }
    return bool(unfinished) and unfinished.issubset(faulty_entities)


def _sync_problem(topology: str, status: Status, reason: str, hosts: tuple[str, ...]) -> ProblemView:
    """Describe hosts that are not in sync. An empty `topology` stands for all their topologies."""
    severity: Severity
    if topology:
        subject = f"topology {topology}"
        severity = "down" if status is Status.FAILED else "degraded"
        remedy = f"Show the affected objects: vswitchctl show topology {topology}"
    else:
        subject = "the configuration"
        severity = "unknown"
        remedy = f"Show the details: vswitchctl doctor --host {hosts[0]}"
    return ProblemView(
        cause=f"sync:{topology}:{hosts[0]}",
        kind="sync",
        severity=severity,
        reason=f"{subject} is not in sync ({status})" + (f": {reason}" if reason else ""),
        remedy=remedy,
        hosts=hosts,
        topology=topology,
    )


def _doctor_problems(findings: Iterable[FindingView]) -> Iterator[ProblemView]:
    """Yield the errors that only `vswitchctl doctor` detects, such as an expired certificate."""
    errors_by_text: dict[tuple[str, str], list[FindingView]] = defaultdict(list)
    for finding in findings:
        if finding.level == "error":
            errors_by_text[finding.check, finding.found].append(finding)
    for (check, text), errors in errors_by_text.items():
        first = errors[0]
        yield ProblemView(
            cause=f"doctor:{check}:{first.host}:{first.topology}/{first.entity}",
            kind="doctor",
            severity="down",
            reason=f"{check}: {text}",
            remedy=first.remedy,
            hosts=tuple(sorted({error.host for error in errors if error.host})),
            topology=first.topology,
            entity=first.entity,
            source=first.source,
        )
