"""Update Prometheus metrics whenever a reconcile pass, transaction or migration finishes.

The updates are cheap and thread-safe.
"""

from collections.abc import Iterable

from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram, Metric, disable_created_metrics

from vswitchctl.diagnostics.telemetry import metric_families as families
from vswitchctl.diagnostics.telemetry.metric_families import Family
from vswitchctl.model.views.migrations import MigrationView, Outcome, Phase
from vswitchctl.reconcile.passes import Pass, PassChanges, Watcher

PASS_BUCKETS = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0)
"""These histogram buckets are in seconds.

A reconcile pass without changes takes about a millisecond. An initial pass with 100,000 flows takes about ten
seconds.
"""

# Disable the unused `_created` time series that prometheus_client adds to every counter and histogram.
disable_created_metrics()  # type: ignore[no-untyped-call]


class Instruments(Watcher):
    """Records metrics about reconcile passes, database transactions, migrations and faults."""

    def __init__(self) -> None:
        self._registry = CollectorRegistry()
        self._seconds = self._add_histogram(families.PASS_SECONDS)
        self._passes = self._add_counter(families.PASSES)
        self._flow_mods = self._add_counter(families.FLOW_MODS)
        self._fault_gauges = {
            gauge.name: Gauge(gauge.name, gauge.help, gauge.labels, registry=self._registry)
            for gauge in families.FAULT_GAUGES
        }
        self._transactions = self._add_counter(families.TRANSACTIONS)
        self._transaction_seconds = self._add_histogram(families.TRANSACTION_SECONDS)
        self._migrations = self._add_counter(families.MIGRATIONS)
        self._migrated = self._add_counter(families.MIGRATED_CONNECTIONS)
        self._phases = self._add_histogram(families.MIGRATION_SECONDS)
        for phase in (Phase.PREPARE, Phase.SWITCH, Phase.ACTIVATE):
            self._phases.labels(phase)
        for outcome in Outcome:
            if outcome is not Outcome.UNDER_WAY:
                self._migrations.labels(outcome)
        for result in ("carried", "left"):
            self._migrated.labels(result)
        for result in ("unchanged", "changed", "failed", "stale"):
            self._passes.labels(result)
        for database in ("intent", "open_vswitch"):
            self._transaction_seconds.labels(database)
            for result in ("done", "failed"):
                self._transactions.labels(database, result)

    def _add_counter(self, family: Family) -> Counter:
        return Counter(family.name, family.help, family.labels, registry=self._registry)

    def _add_histogram(self, family: Family) -> Histogram:
        return Histogram(
            family.name, family.help, family.labels, buckets=PASS_BUCKETS, registry=self._registry
        )

    def collect(self) -> Iterable[Metric]:
        return self._registry.collect()

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        self._seconds.observe(after.seconds)
        self._passes.labels(_classify_pass(after)).inc()
        if pass_changes.flow_mods:
            self._flow_mods.inc(sum(pass_changes.flow_mods.values()))

    def set_fault_gauge(self, name: str, labels: Iterable[str], *, is_present: bool) -> None:
        """Set the gauge of a fault to 1 if the fault is present, and to 0 otherwise."""
        self._fault_gauges[name].labels(*labels).set(is_present)

    def intent_transaction(self, seconds: float, done: bool) -> None:
        self._record_transaction("intent", seconds, done)

    def switch_transaction(self, seconds: float, done: bool) -> None:
        self._record_transaction("open_vswitch", seconds, done)

    def migration(self, ended: MigrationView) -> None:
        """Update the metrics after a migration to this host has succeeded or failed."""
        self._migrations.labels(ended.outcome).inc()
        if ended.outcome is Outcome.FINISHED:
            self._migrated.labels("carried").inc(ended.connections)
            self._migrated.labels("left").inc(sum(ended.left.values()))
            for phase, ms in ended.phases().items():
                self._phases.labels(phase).observe(ms / 1000)

    def _record_transaction(self, database: str, seconds: float, done: bool) -> None:
        self._transactions.labels(database, "done" if done else "failed").inc()
        self._transaction_seconds.labels(database).observe(seconds)


def _classify_pass(finished: Pass) -> str:
    if finished.stale:
        return "stale"
    if any(outcome.failures for outcome in finished.outcomes.values()):
        return "failed"
    return "changed" if finished.changes else "unchanged"
