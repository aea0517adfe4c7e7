"""Name the hosts that are off for maintenance, and recognize the faults that their absence explains."""

from collections.abc import Collection, Iterable
lazy from json import dumps

from vswitchctl.cli.common.output import note_line, print_lines
from vswitchctl.diagnostics.health.root_causes import group_by_cause, root_causes
lazy from vswitchctl.cluster.daemons.planned_absence import PlannedAbsence
lazy from vswitchctl.cluster.daemons.silent_host import silent_host
lazy from vswitchctl.model.views.health import HealthView


def describe_absence(hosts: Collection[str]) -> str:
    """Return a clause such as 'host hv2 is off for maintenance'."""
    names = ", ".join(sorted(hosts))
    subject = f"host {names} is" if len(hosts) == 1 else f"hosts {names} are"
    return f"{subject} off for maintenance"


def report_absence(hosts: Collection[str], *, json: bool) -> None:
    """Name the hosts that a result omits on standard error, because a JSON array has no room for them."""
    if json:
        print_lines([dumps({"absent_hosts": sorted(hosts)})], err=True)
    else:
        note_line(f"{describe_absence(hosts)}, so the result covers only the other hosts")


def find_expected_causes(faults: Iterable[HealthView], absent_hosts: Collection[str]) -> set[str]:
    """Return the causes of the faults that follow from a planned absence, such as a dead tunnel."""
    if not absent_hosts:
        return set()
    absences = [silent_host(host, PlannedAbsence.of(host)) for host in absent_hosts]
    absence_causes = {absence.cause for absence in absences}
    roots = root_causes(group_by_cause([*faults, *absences]))
    return {cause for cause, root in roots.items() if root in absence_causes}
