"""Add up the differences between readings, so that no total falls when a port or a flow is deleted.

    counter of a port, flow or meter --(increase since its last reading)--> the `Total` of each series

A `Source` says to which interface a counter belongs. Its *final count* is the reading that a driver has taken
just before the counter vanished. The package's docstring explains when the counters are read.
"""

import threading
import time
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from operator import attrgetter
from pathlib import Path

from vswitchctl.diagnostics.telemetry import metric_families as families
from vswitchctl.diagnostics.telemetry.counts import Counts, counter_increase, since
from vswitchctl.diagnostics.telemetry.feature_hooks import Increment, MetricsHooks, Row
from vswitchctl.diagnostics.telemetry.metric_families import Family
from vswitchctl.diagnostics.telemetry.rates import CounterService
from vswitchctl.diagnostics.telemetry.sources import Source, find_sources
from vswitchctl.drivers.saved_model import SavedModel
from vswitchctl.errors import RetryableError
from vswitchctl.feature import load_hooks
from vswitchctl.model.state.counters import BridgeCounts, CounterKey, PortCounts
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.state.resources import PortKey
from vswitchctl.model.views.tokens import TenantName
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.passes import Pass, PassChanges, Watcher
from vswitchctl.runtime.differences import only_keys
from vswitchctl.runtime.memo import Latest

RETENTION = 3600.0
"""A series keeps its final value for this many seconds."""

_Labels = tuple[str, ...]


@dataclass(slots=True)
class Total:
    """A time series, whose labels begin with the topology and the tenant."""

    labels: _Labels
    tenant_id: str
    started: str
    value: float = 0.0
    expires: float = 0.0


@dataclass
class Ledger:
    """The totals of each metric, and the last readings, which they include."""

    totals: dict[str, dict[str, Total]] = field(default_factory=dict)
    readings: dict[str, tuple[int, ...]] = field(default_factory=dict)
    bridges: dict[str, BridgeCounts] = field(default_factory=dict)


class Sums(Watcher):
    """The thread-safe totals of interfaces, tenants and features. Nothing is done before the first scrape."""

    def __init__(self, counters: CounterService, loop: LoopHandle, run_dir: Path) -> None:
        self._counters = counters
        self._loop = loop
        self._queues = loop.netlink.final_counts, loop.openflow.final_counts
        self._file = SavedModel(run_dir / "usage.json", Ledger, "earlier traffic is counted again")
        self._ledger = self._file.read() or Ledger()
        self._lock = threading.Lock()
        self._find_sources = Latest(find_sources)
        self._sources: dict[CounterKey, Source] = {}
        self._is_edited = False
        self._taken_at = dict[CounterKey, float]()

    def begins(self) -> None:
        self._loop.openflow.final_counts.is_wanted = bool(self._ledger.totals)

    def before_edit(self) -> None:
        self._is_edited = True
        self._read()

    def _read(self) -> None:
        if self._ledger.totals:
            with suppress(RetryableError):
                self.add(self._counters.counts(time.monotonic()))

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        if not self._ledger.totals:
            for queue in self._queues:
                queue.clear()
        elif any(self._queues):
            with self._lock:
                self._sources |= self._find_sources(before)
                self._take_final_counts()
                self._save()
        if self._is_edited or pass_changes.flows:  # Replaced flows count from zero again.
            self._is_edited = False
            self._read()

    def add(self, counts: Counts) -> None:
        """Add the traffic since the last reading. Raises Unreachable."""
        ofports = self._loop.ofports() if counts else {}
        with self._lock:
            done = self._loop.snapshot().last_pass
            if done.ovs is None:  # Before the first pass, every bridge and rule would seem deleted.
                return
            current = self._find_sources(done)
            self._sources |= current
            self._take_final_counts()
            counts = {name: new for name, new in counts.items() if self._is_latest((name, 0), new.moment)}
            self._take_readings(counts, ofports)
            self._add_features(done, counts)
            self._sources = dict(current)
            self._save()

    def rows(self, family: Family, tenant: TenantName | None = None) -> Iterable[Row]:
        """Return the series of a metric, or only those of a tenant."""
        with self._lock:
            totals = list(self._ledger.totals.get(family.name, {}).values())
        if tenant is not None:
            intent = self._loop.snapshot().last_pass.intent
            own = {intent[name].tenant_ids.get(tenant.name) for name in filter(tenant.within, intent)}
            totals = [total for total in totals if total.tenant_id in own]
        # If a metric lacks the label `tenant_id`, it shows only the newer of two tenants with one name.
        length = len(family.labels)
        return {(*one.labels, one.started, one.tenant_id)[:length]: one.value for one in totals}.items()

    def _take_readings(self, counts: Counts, ofports: Mapping[PortKey, int]) -> None:
        for bridge, reading in counts.items():
            for number, values in reading.rules.items():
                self._take((bridge, number), values, reading.moment)
        for port, number in ofports.items():
            if port.bridge in counts and number in counts[port.bridge].ports:
                reading = counts[port.bridge]
                self._take(port.name, reading.ports[number], reading.moment)

    def _take_final_counts(self) -> None:
        finals = []
        for queue in self._queues:
            while queue:
                finals.append(queue.popleft())
        for key, values, moment, ends in sorted(finals, key=attrgetter("moment")):
            self._take(key, values, moment)
            if ends:
                self._ledger.readings.pop(str(key), None)

    def _is_latest(self, key: CounterKey, moment: float) -> bool:
        """Note a reading, and check that no later one came first. The number 0 stands for a bridge."""
        self._taken_at[key] = max(moment, self._taken_at.get(key, 0))
        return self._taken_at[key] == moment

    def _take(self, key: CounterKey, values: tuple[int, ...], moment: float) -> None:
        """Add the increase of an interface's counter to its totals."""
        if key not in self._sources or not self._is_latest(key, moment):
            return
        source = self._sources[key]
        if source.kind == "port":
            self._add_port(source, PortCounts(*self._advance_port(key, values)))
        elif source.kind == "outside":
            _, octets = self._advance(key, values)
            self._grow(source.tenant_id, families.OUTSIDE_BYTES, (*source.labels, source.direction), octets)
        else:
            self._add_limit(source, *self._advance(key, values))

    def _advance(self, key: CounterKey, values: tuple[int, ...]) -> tuple[int, ...]:
        """Store a counter's reading, and return its increase since the last one."""
        increase = counter_increase(self._ledger.readings.get(str(key)), values)
        self._ledger.readings[str(key)] = values
        return increase

    def _advance_port(self, key: CounterKey, values: tuple[int, ...]) -> tuple[int, ...]:
        """Ignore a reading without any packets or bytes, because the port's device may be gone."""
        return self._advance(key, values) if any(values[:4]) else ()

    def _add_port(self, source: Source, traffic: PortCounts) -> None:
        _, _, labels, tenant_id = source
        # The switch counts the packets that an interface sends as received on its port.
        self._grow(tenant_id, families.INTERFACE_BYTES, (*labels, "out"), traffic.rx_bytes)
        self._grow(tenant_id, families.INTERFACE_BYTES, (*labels, "in"), traffic.tx_bytes)
        for family, value in zip(families.TENANT_TRAFFIC, traffic, strict=False):
            self._grow(tenant_id, family, labels[:2], value)
        self._add_tenant_drops(source, traffic.rx_dropped + traffic.tx_dropped)

    def _add_limit(self, source: Source, dropped_packets: int, dropped_bytes: int) -> None:
        series = *source.labels, source.direction
        self._grow(source.tenant_id, families.LIMIT_PACKETS, series, dropped_packets)
        self._grow(source.tenant_id, families.LIMIT_BYTES, series, dropped_bytes)
        self._add_tenant_drops(source, dropped_packets)

    def _add_tenant_drops(self, source: Source, drops: int) -> None:
        topology, tenant = source.labels[:2]
        if tenant:  # An uplink has no tenant.
            self._grow(source.tenant_id, families.TENANT_DROPS, (topology, tenant, source.kind), drops)

    def _add_features(self, done: Pass, counts: Counts) -> None:
        earlier = self._ledger.bridges
        traffic = since({bridge: earlier.get(bridge, BridgeCounts()) for bridge in counts}, counts)
        earlier |= {bridge: BridgeCounts(rules=reading.rules) for bridge, reading in counts.items()}
        self._ledger.bridges = only_keys(earlier, done.desired.ovs.bridges)
        # A deleted rule keeps no final value, because another one takes its position.
        for family in families.RULES:
            for total in self._ledger.totals.get(family.name, {}).values():
                total.expires = 0
        increments = list(_list_zeros(done.intent))
        for hooks in load_hooks(MetricsHooks).values():
            increments += hooks.count(done.intent, traffic)
        for family, labels, value in increments:
            self._grow(done.intent[labels[0]].tenant_ids.get(labels[1], ""), family, labels, value)

    def _grow(self, tenant_id: str, family: Family, labels: _Labels, value: float) -> None:
        # A rule's position can change, and it loses its tenant while its ACL is unused or shared.
        key = " ".join((labels[0], *labels[2:-1]) if family in families.RULES else (tenant_id, *labels))
        totals = self._ledger.totals.setdefault(family.name, {})
        now = time.time()
        if key not in totals or tenant_id not in ("", totals[key].tenant_id):
            totals[key] = Total(labels, tenant_id, f"{now:.0f}")
        total = totals[key]
        total.labels = labels
        total.tenant_id = tenant_id
        total.value += value
        total.expires = now + RETENTION

    def _save(self) -> None:
        now = time.time()
        for name, totals in self._ledger.totals.items():
            self._ledger.totals[name] = {key: total for key, total in totals.items() if total.expires > now}
        oldest = time.monotonic() - RETENTION
        self._taken_at = {key: moment for key, moment in self._taken_at.items() if moment > oldest}
        self._file.save(self._ledger)


def _list_zeros(intent: Intent) -> Iterator[Increment]:
    """Give each tenant its series on every host, so that they exist before its first traffic."""
    for topology, stored in intent.items():
        for tenant in stored.topology.tenants:
            for family in families.TENANT_TRAFFIC:
                yield family, (topology, tenant), 0
            for reason in ("acl", "limit", "port"):
                yield families.TENANT_DROPS, (topology, tenant, reason), 0
