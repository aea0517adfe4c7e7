"""The hooks with which a feature's `metrics.py` supplies the values of its metrics.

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
"""The label values and the value of one time series."""
Increment = tuple[Family, tuple[str, ...], float]
"""A counter, its label values, and the amount to add to the counter."""


class FeatureGauge(NamedTuple):
    """A gauge. `read` derives the rows from the last reconcile pass and the health of the host."""

    family: Family
    read: Callable[[Pass, Sequence[HealthView]], Iterable[Row]]


@dataclass(frozen=True)
class MetricsHooks(Hooks):
    """The gauges and counters of a feature."""

    module: ClassVar[str] = "metrics"

    gauges: tuple[FeatureGauge, ...] = ()
    counters: tuple[Family, ...] = ()
    counted_tables: frozenset[int] = frozenset()
    """The IDs of the OpenFlow tables whose flow counters `count` needs."""
    count: Callable[[Intent, Tenants, Counts], Iterable[Increment]] = lambda *_: ()
    """Convert the growth of the switches' counters since the last scrape into increments.

    Return an increment of zero for an idle time series. A time series without an increment is deleted.
    """
