"""Report the state of each bond member as a metric."""

from collections.abc import Sequence

from vswitchctl.diagnostics.telemetry import metric_families
from vswitchctl.diagnostics.telemetry.feature_hooks import FeatureGauge, MetricsHooks, Row
from vswitchctl.model.views.health import HealthView
from vswitchctl.reconcile.passes import Pass


def _member_rows(last: Pass, _health: Sequence[HealthView]) -> list[Row]:
    """Return one metric sample for each bond member: 1 if the member works, and 0 otherwise."""
    if last.ovs is None:
        return []
    ports = last.ovs.owned.ports
    rows: list[Row] = []
    for key, bond in sorted(last.ovs.bonds.items()):
        if key not in ports:
            continue
        for member in bond.members:
            # `partner` is None if the bond does not use LACP.
            works = member.up and member.partner is not False
            rows.append(((*ports[key].owner, member.name), float(works)))
    return rows


HOOKS = MetricsHooks(gauges=(FeatureGauge(metric_families.BOND_MEMBER_UP, _member_rows),))
