"""Collect the switch counters and the daemon's state for each Prometheus scrape."""

import platform
from collections.abc import Callable, Iterable, Iterator

from prometheus_client import Metric
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily

from vswitchctl import __version__
from vswitchctl.diagnostics.health.problem_monitor import ProblemMonitor
from vswitchctl.diagnostics.telemetry import metric_families as families
from vswitchctl.diagnostics.telemetry.counts import Counts, by_port
from vswitchctl.diagnostics.telemetry.feature_hooks import MetricsHooks, Row
from vswitchctl.diagnostics.telemetry.instruments import Instruments
from vswitchctl.diagnostics.telemetry.journal import Journal
from vswitchctl.diagnostics.telemetry.metric_families import Family
from vswitchctl.diagnostics.telemetry.rates import CounterService
from vswitchctl.diagnostics.telemetry.sums import Sums
from vswitchctl.feature import load_hooks
from vswitchctl.intent.full_replica import Database
from vswitchctl.model.views.events import EventKind
from vswitchctl.model.views.health import Health, HealthView, ReadHealth, is_switch_stopped
from vswitchctl.model.views.tokens import TenantName
from vswitchctl.pipeline.flow_descriptions import table_word
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.passes import Pass

_HEALTH_VALUES = {Health.OK: 1.0, Health.DEGRADED: 0.5, Health.UNKNOWN: 0.5, Health.DOWN: 0.0}


class Collector:
    """The Prometheus collector of the daemon.

    A scrape reads each bridge at most once, and reuses counters that are less than a second old.
    """

    def __init__(
        self,
        counters: CounterService,
        loop: LoopHandle,
        store: Database,
        operations: Callable[[], int],
        journal: Journal,
        instruments: Instruments,
        health: ReadHealth,
        problems: ProblemMonitor,
        sums: Sums,
    ) -> None:
        """Create the collector. `operations` returns the number of operations that are in progress."""
        self._counters = counters
        self._loop = loop
        self._store = store
        self._operations = operations
        self._journal = journal
        self._instruments = instruments
        self._health = health
        self._problems = problems
        self._sums = sums
        loop.watch(sums)

    def collect(self) -> Iterator[Metric]:
        """Yield all metrics for one Prometheus scrape.

        If a switch or database is unreachable, its metrics are omitted and its `_up` gauge is 0.
        """
        last_pass = self._loop.snapshot().last_pass
        health = self._health(())
        counts = {} if is_switch_stopped(health) else self._counters.counts()
        yield _build_metric(families.BUILD_INFO, [((__version__, platform.python_version()), 1.0)])
        yield _build_metric(families.HOST_INFO, [((self._loop.host,), 1.0)])
        maintenance = sorted(self._store.maintenance())
        yield _build_metric(families.MAINTENANCE, [((name,), 1.0) for name in maintenance])
        yield from self._topologies(last_pass)
        yield _build_metric(families.HEALTH, _health_rows(health))
        yield from self._problem_metrics(health)
        yield from self._bridges(last_pass, counts)
        for hooks in load_hooks(MetricsHooks).values():
            yield from (_build_metric(gauge.family, gauge.read(last_pass, health)) for gauge in hooks.gauges)
        yield from self._ports(counts)
        yield from self._totals(counts)
        yield from self._daemon()
        yield from self._instruments.collect()

    def _problem_metrics(self, health: Iterable[HealthView]) -> Iterator[Metric]:
        self._problems.notice(health)
        rows = [
            ((problem.kind, problem.severity, problem.topology, problem.entity, problem.cause), 1.0)
            for problem in self._problems.problems
        ]
        yield _build_metric(families.PROBLEM, rows)

    def _topologies(self, last: Pass) -> Iterator[Metric]:
        rows = [
            ((name,), float(outcome.verified and not last.stale))
            for name, outcome in sorted(last.outcomes.items())
            if not outcome.gone
        ]
        yield _build_metric(families.TOPOLOGY_IN_SYNC, rows)

    def _bridges(self, last: Pass, counts: Counts) -> Iterator[Metric]:
        owners = {name: spec.owner.topology for name, spec in sorted(last.desired.ovs.bridges.items())}
        flows: list[Row] = []
        for name, bridge_counts in sorted(counts.items()):
            if name in owners:
                for table, count in sorted(bridge_counts.flows.items()):
                    flows.append(((owners[name], name, table_word(table)), float(count)))
        yield _build_metric(families.BRIDGE_FLOWS, flows)
        up = [((topology, name), float(name in counts)) for name, topology in owners.items()]
        yield _build_metric(families.BRIDGE_UP, up)
        sessions = [
            ((topology, name), float(self._loop.at(name).openflow.connected(name)))
            for name, topology in owners.items()
        ]
        yield _build_metric(families.SESSION_UP, sessions)

    def _ports(self, counts: Counts) -> Iterator[Metric]:
        ports = list(by_port(self._counters.names(), counts)) if counts else []
        labels = [
            (port.owner.topology, port.tenant, port.owner.entity, port.bridge, port.port) for port in ports
        ]
        for index, family in enumerate(families.PORTS):
            yield _build_metric(family, zip(labels, [port.counts[index] for port in ports], strict=True))

    def collect_for(self, tenant: TenantName) -> Iterator[Metric]:
        return self._totals(self._counters.counts(), tenant)

    def _totals(self, counts: Counts, tenant: TenantName | None = None) -> Iterator[Metric]:
        self._sums.add(counts)
        for family in families.SUMS:
            yield _build_metric(family, self._sums.rows(family, tenant))

    def _daemon(self) -> Iterator[Metric]:
        queue_length, dropped = self._loop.openflow.waiting_packets()
        counts = self._journal.counts()
        values = {
            families.STATUS_CHECKS: self._problems.checks,
            families.HANGING: bool(self._loop.hangs()),
            families.SWITCH_READS: self._counters.cache.reads,
            families.DIRTY_BRIDGES: self._loop.snapshot().dirty_bridges,
            families.OPERATIONS: self._operations(),
            families.PACKET_QUEUE: queue_length,
            families.PACKETS_PUSHED_OUT: dropped,
            families.DRIFT_FOUND: counts.get(EventKind.DRIFT_FOUND, 0),
            families.DRIFT_HEALED: counts.get(EventKind.DRIFT_HEALED, 0),
            families.EVENTS_LOST: self._journal.lost,
            families.FOLLOWERS: self._journal.followers,
        }
        for family, value in values.items():
            yield _build_metric(family, [((), value)])
        kinds = [kind for kind in EventKind if kind is not EventKind.EVENTS_LOST]
        yield _build_metric(families.EVENTS, [((kind.value,), counts.get(kind, 0)) for kind in kinds])
        up = [
            (("intent",), float(self._store.connected)),
            (("open_vswitch",), float(self._loop.ovs.connected)),
        ]
        yield _build_metric(families.DATABASE_UP, up)


def _health_rows(views: Iterable[HealthView]) -> list[Row]:
    """Return a health metric sample for each component, except inactive and unchecked components."""
    values = {
        (view.kind, view.topology, view.entity, view.name): _HEALTH_VALUES[view.health]
        for view in views
        if view.health in _HEALTH_VALUES and (view.name or view.kind != "switch")
    }
    return sorted(values.items())


def _build_metric(family: Family, rows: Iterable[Row]) -> Metric:
    kind = CounterMetricFamily if family.kind == "counter" else GaugeMetricFamily
    metric = kind(family.name, family.help, labels=family.labels)
    for labels, value in rows:
        metric.add_metric(labels, value)
    return metric
