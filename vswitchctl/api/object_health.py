"""Collect the reports of all hosts, and judge the health of each object that the caller may see."""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from functools import partial

from vswitchctl import __version__
from vswitchctl.api.dependencies import PREFIX
from vswitchctl.api.fan_out import Peers
from vswitchctl.api.host import Host
from vswitchctl.api.status import health_of_others
from vswitchctl.api.tenant_scope import TenantScope
from vswitchctl.api.tenant_views import HIDDEN_FAULT
from vswitchctl.diagnostics.health.objects import TRANSPORT_KINDS, judge_objects, stops_host
from vswitchctl.diagnostics.health.other_hosts import missing_host
from vswitchctl.diagnostics.health.problems import group_faults
from vswitchctl.diagnostics.health.root_causes import group_by_cause, root_causes
from vswitchctl.diagnostics.tracing.site_faults import HEALTH_TIMEOUT
from vswitchctl.errors import Unreachable
from vswitchctl.hosts.maintenance.absence import excuse_absences
from vswitchctl.model.state.hosts import PeerRequest
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.views.health import Health, HealthView, worst_health
from vswitchctl.model.views.object_health import ObjectHealth, SiteHealth
from vswitchctl.model.views.status import StatusView
from vswitchctl.runtime.grouping import without_duplicates


def read_site_health(
    host: Host, peers: Peers, tenant: TenantScope | None, kinds: Sequence[str], *, only_faults: bool
) -> SiteHealth:
    """Return the health of the objects. `kinds` limits the checks that the hosts run."""
    intent: Intent = {}
    other_hosts = set[str]()
    older_hosts = set[str]()
    missing_hosts = set[str]()
    with suppress(Unreachable):  # The status reports an unreachable database.
        registered = peers.registered()
        other_hosts = registered.keys() - {host.name}
        older_hosts = {name for name in other_hosts if registered[name].version != __version__}
        intent = host.store.read()
        missing_hosts = {name for stored in intent.values() for name in stored.hosts} - other_hosts
    query = (*(("kind", kind) for kind in kinds), *([("faults", "true")] if only_faults else []))
    request = partial(PeerRequest, f"{PREFIX}/health", seconds=HEALTH_TIMEOUT)
    replies = {
        **peers.ask_all(request((*query, ("recent", "true"))), other_hosts - older_hosts),
        **peers.ask_all(request(query), older_hosts),  # They refuse a parameter that they do not know.
    }
    reports = [
        *host.health.views(kinds, only_faults=only_faults, recent=True),
        *health_of_others(replies),
        *map(missing_host, sorted(missing_hosts - {host.name})),
    ]
    reports = _excuse_absent_hosts(reports, host.maintenance.hosts(), intent)
    if tenant is not None:
        return _judge_for_tenant(reports, intent, host.name, tenant)
    objects = judge_objects(reports, intent, host.name)
    return SiteHealth(objects=objects, reports=tuple(reports), problems=tuple(group_faults(reports)))


def _excuse_absent_hosts(
    reports: list[HealthView], maintenance: Iterable[str], intent: Intent
) -> list[HealthView]:
    """Make a host inactive if `status` excuses its absence, and drop the faults that follow from that."""
    problems = tuple(group_faults(reports))
    remaining = excuse_absences(
        StatusView(healthy=False, problems=problems), set(maintenance), intent
    ).problems
    excused = {problem.cause for problem in problems} - {problem.cause for problem in remaining}
    roots = root_causes(group_by_cause(report for report in reports if report.is_fault))
    kept = []
    for report in reports:
        if report.cause in excused:
            reason = f"host {report.host} is off for maintenance"
            kept.append(report.model_copy(update={"health": Health.INACTIVE, "reason": reason, "remedy": ""}))
        elif not report.is_fault or roots[report.cause] not in excused:
            kept.append(report)
    return kept


def _judge_for_tenant(
    reports: Sequence[HealthView], intent: Intent, local_host: str, tenant: TenantScope
) -> SiteHealth:
    """Judge by the tenant's own reports and by the shared faults, of which it learns only the severity."""
    shared = [report for report in reports if _is_shared(report)]
    own = tenant.views(report for report in reports if not _is_shared(report))
    entities = tenant.list_entities()
    objects = [
        found
        for found in judge_objects([*own, *shared], intent, local_host)
        if (found.topology, found.entity) in entities
    ]
    # All shared faults appear as one report, so that the reply does not reveal their number.
    hidden = len(own)
    cited = [shared[n - hidden] for found in objects for n in (*found.reports, *found.risks) if n >= hidden]
    worst = worst_health(cited)
    if worst is not None:
        text = HIDDEN_FAULT.model_dump(include={"reason", "remedy"})
        own += (HealthView(kind="host", name="", health=worst.health, cause="shared", **text),)
    limited = tuple(_with_one_shared_report(found, hidden) for found in objects)
    return SiteHealth(objects=limited, reports=own, problems=tuple(group_faults(own)))


def _is_shared(report: HealthView) -> bool:
    return stops_host(report) or (report.is_fault and report.kind in TRANSPORT_KINDS)


def _with_one_shared_report(found: ObjectHealth, hidden: int) -> ObjectHealth:
    reports = without_duplicates(min(number, hidden) for number in found.reports)
    risks = without_duplicates(min(number, hidden) for number in found.risks)
    return found.model_copy(update={"reports": reports, "risks": risks})
