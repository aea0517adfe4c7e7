"""Define the hooks that a feature implements in its `metrics.py` to export Prometheus metrics.

`metric_families.py` declares the names and the help texts of all metrics.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import ClassVar, NamedTuple

from vswitchctl.diagnostics.telemetry.counts import Counts, Tenants
from vswitchctl.diagnostics.telemetry.metric_families import Family
from vswitchctl.feature import Hooks
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.views.health import HealthView
from vswitchctl.reconcile.passes import Pass

Row = tuple[Sequence[str], float]
"""A `Row` holds the label values and the current value of one Prometheus time series."""
Increment = tuple[Family, tuple[str, ...], float]
"""An `Increment` holds a counter, its label values, and the amount to add to the counter."""


class FeatureGauge(NamedTuple):
    """A Prometheus gauge that a feature, such as DHCP, exports.

    `read` is the function that computes the gauge's current values.
    """

    family: Family
    read: Callable[[Pass, Sequence[HealthView]], Iterable[Row]]


@dataclass(frozen=True)
class MetricsHooks(Hooks):
    """The Prometheus gauges and counters that a feature, such as NAT, exports."""

    module: ClassVar[str] = "metrics"

    gauges: tuple[FeatureGauge, ...] = ()
    counters: tuple[Family, ...] = ()
    counted_tables: frozenset[int] = frozenset()
    """The OpenFlow tables whose flow counters are read to compute the metrics."""
    count: Callable[[Intent, Tenants, Counts], Iterable[Increment]] = lambda *_: ()
    """Return how much each Prometheus counter has increased since the last scrape.

    The result must include unchanged counters with a value of zero. The caller deletes any counter that is
    missing from the result.
    """
