"""List the hosts that report the failure of tunnels between other hosts."""

from collections.abc import Iterable, Iterator
from itertools import groupby

from vswitchctl.model.concerns import concerning
from vswitchctl.model.faults import Fault
from vswitchctl.model.state.hosts import TunnelReport
from vswitchctl.model.views.health import Health


def foreign_report_faults(reports: Iterable[TunnelReport]) -> Iterator[Fault]:
    """Yield one warning for each host and topology. `reports` must be sorted."""
    for (host, topology), own_reports in groupby(reports, lambda report: (report.host, report.topology)):
        first, *others = own_reports
        yield Fault(
            area="database",
            check="reports",
            severity=Health.DEGRADED,
            topology=topology,
            reason=(
                f"host {host} reports that the tunnel between {first.a} and {first.b} has failed, but "
                "manages neither bridge, so all hosts ignore the report"
                + (f" and {len(others)} more of its kind" if others else "")
            ),
            remedy=(
                f"if a bridge has moved away from {host}, start the daemon there. Otherwise, the host's "
                f"certificate may be stolen, so revoke it: vswitchctl cluster remove {host}"
            ),
            concern=concerning("tunnels", host, first.a, first.b, extent=len(others)),
        )
