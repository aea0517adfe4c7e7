"""Report the state of each DHCP and DNS service as a metric."""

from collections.abc import Iterable

from vswitchctl.diagnostics.telemetry import metric_families
from vswitchctl.diagnostics.telemetry.feature_hooks import FeatureGauge, MetricsHooks, Row
from vswitchctl.model.views.health import Health, HealthView
from vswitchctl.reconcile.passes import Pass


def _service_rows(_last: Pass, views: Iterable[HealthView]) -> list[Row]:
    """Return one metric sample for each network's local DHCP service: 1 if it replies, otherwise 0."""
    return [
        ((view.topology, view.name), float(view.health is Health.OK))
        for view in views
        if view.kind == "dhcp" and view.name
    ]


HOOKS = MetricsHooks(gauges=(FeatureGauge(metric_families.DHCP_UP, _service_rows),))
