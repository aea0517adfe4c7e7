"""Maintain monotonic traffic counters for tenants and features.

A plain sum over ports and flows would decrease when a port is deleted, and Prometheus would interpret the
decrease as a counter reset. This module therefore adds up the differences between readings.
"""

from __future__ import annotations

import threading
from collections import defaultdict
from collections.abc import Iterator

from prometheus_client import Metric
from prometheus_client.core import CounterMetricFamily

from vswitchctl.diagnostics.flows.names import HostNames
from vswitchctl.diagnostics.telemetry import metric_families
from vswitchctl.diagnostics.telemetry.counts import Counts, Tenants, by_port, since
from vswitchctl.diagnostics.telemetry.feature_hooks import Increment, MetricsHooks
from vswitchctl.feature import load_hooks
from vswitchctl.model.state.counters import BridgeCounts
from vswitchctl.runtime.differences import only_keys

_Labels = tuple[str, ...]

_Series = tuple[str, _Labels]
"""A time series is identified by the name of its metric and the values of its labels."""

_TENANT_TRAFFIC_FAMILIES = (
    metric_families.TENANT_RX_PACKETS,
    metric_families.TENANT_TX_PACKETS,
    metric_families.TENANT_RX_BYTES,
    metric_families.TENANT_TX_BYTES,
)
_TENANT_FAMILIES = (*_TENANT_TRAFFIC_FAMILIES, metric_families.TENANT_DROPS)


class Sums:
    """Thread-safe running totals of traffic, for example for each tenant or ACL rule.

    A total is deleted when its tenant or rule is deleted from the topology.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._last_readings: Counts = {}
        self._sums: dict[_Series, float] = {}

    def collect(self, names: HostNames | None, tenants: Tenants, counts: Counts) -> Iterator[Metric]:
        """Add the latest traffic to the running totals, and yield the totals as Prometheus metrics.

        If the switches could not be read, `names` is None and the totals stay unchanged.
        """
        with self._lock:
            if names is not None:
                self._add(names, tenants, counts)
            sums = sorted(self._sums.items())
        rows_by_metric: dict[str, list[tuple[_Labels, float]]] = defaultdict(list)
        for (name, labels), value in sums:
            rows_by_metric[name].append((labels, value))
        counters = [family for hooks in load_hooks(MetricsHooks).values() for family in hooks.counters]
        for family in sorted((*_TENANT_FAMILIES, *counters), key=metric_families.FAMILIES.index):
            metric = CounterMetricFamily(family.base, family.help, labels=family.labels)
            for labels, value in rows_by_metric[family.name]:
                metric.add_metric(labels, value)
            yield metric

    def _add(self, names: HostNames, tenants: Tenants, counts: Counts) -> None:
        """Add the traffic since the last reading to the totals."""
        # A bridge that is read for the first time starts from zero.
        baseline = {bridge: BridgeCounts() for bridge in counts}
        baseline.update(
            (bridge, reading) for bridge, reading in self._last_readings.items() if bridge in counts
        )
        new_traffic = since(baseline, counts)
        added: dict[_Series, float] = defaultdict(float)
        for family, labels, value in _list_increments(names, tenants, new_traffic):
            added[family.name, labels] += value
        # Every existing tenant and rule is in `added`, even without traffic. All other totals are deleted.
        self._sums = {series: self._sums.get(series, 0.0) + value for series, value in added.items()}
        self._remember_readings(names, counts)

    def _remember_readings(self, names: HostNames, counts: Counts) -> None:
        """Keep the latest reading of each bridge, even if it is an older one, and forget deleted bridges."""
        latest = {**self._last_readings, **counts}
        self._last_readings = only_keys(latest, names.bridges)


def _list_increments(names: HostNames, tenants: Tenants, counts: Counts) -> Iterator[Increment]:
    """Yield the amount by which each series grows. `counts` holds the traffic since the last reading."""
    # Begin with a zero for each tenant, so that an idle tenant keeps its series.
    for topology, stored in names.intent.items():
        for tenant in stored.topology.tenants:
            for family in _TENANT_TRAFFIC_FAMILIES:
                yield family, (topology, tenant), 0.0
            for reason in ("acl", "port"):
                yield metric_families.TENANT_DROPS, (topology, tenant, reason), 0.0
    for port in by_port(names, tenants, counts):
        if port.tenant and port.summed:
            tenant_labels = (port.owner.topology, port.tenant)
            traffic = port.counts
            yield metric_families.TENANT_RX_PACKETS, tenant_labels, traffic.rx_packets
            yield metric_families.TENANT_TX_PACKETS, tenant_labels, traffic.tx_packets
            yield metric_families.TENANT_RX_BYTES, tenant_labels, traffic.rx_bytes
            yield metric_families.TENANT_TX_BYTES, tenant_labels, traffic.tx_bytes
            yield (
                metric_families.TENANT_DROPS,
                (*tenant_labels, "port"),
                traffic.rx_dropped + traffic.tx_dropped,
            )
    for hooks in load_hooks(MetricsHooks).values():
        yield from hooks.count(names.intent, tenants, counts)
