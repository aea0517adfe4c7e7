"""Define the hooks that a feature implements in its `metrics.py` to export Prometheus metrics.

`metric_families.py` declares the names and the help texts of all metrics.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import ClassVar, NamedTuple

from vswitchctl.diagnostics.telemetry.counts import Counts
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
    counted_tables: frozenset[int] = frozenset()
    """The OpenFlow tables whose flow counters are read to compute the metrics."""
    count: Callable[[Intent, Counts], Iterable[Increment]] = lambda *_: ()
    """Return how much each of the feature's counters in `SUMS` has increased since the last scrape.

    The result must include unchanged counters with a value of zero. A counter that is missing from
    the result expires.
    """
