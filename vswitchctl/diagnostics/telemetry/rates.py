"""Read the traffic counters of the switches, cache them for a second, and compute rates."""

import threading
import time
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import replace

from vswitchctl.diagnostics.flows.service import FlowService
from vswitchctl.diagnostics.telemetry.counts import Counts, since, top
from vswitchctl.diagnostics.telemetry.feature_hooks import MetricsHooks
from vswitchctl.drivers.openflow.counters import usage_counts
from vswitchctl.errors import RetryableError, Unreachable
from vswitchctl.feature import load_hooks
from vswitchctl.model.state.counters import BridgeCounts
from vswitchctl.model.views.top import TopBy, TopView
from vswitchctl.pipeline.tables import OUTSIDE_TABLES
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.runtime.bridge_requests import ask_bridges
from vswitchctl.runtime.differences import only_keys

CACHE_INTERVAL = 1.0
"""The counters of a bridge are cached for this many seconds."""


class CounterCache:
    """A thread-safe cache of each bridge's most recent counters, or of its failure to reply."""

    def __init__(
        self, read: Callable[[str], BridgeCounts], clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._read = read
        self._clock = clock
        self._lock = threading.RLock()
        self._last: dict[str, tuple[float, BridgeCounts | None]] = {}
        self.reads = 0

    def __call__(self, bridges: Collection[str], not_before: float = 0.0) -> dict[str, BridgeCounts]:
        """Return the counters of the given bridges, omitting the bridges that do not reply.

        Counters that were cached before the monotonic time `not_before` are read again.
        """
        with self._lock:  # Concurrent callers share the result of one read.
            oldest = max(not_before, self._clock() - CACHE_INTERVAL)
            recent = {bridge for bridge, (read_at, _) in self._last.items() if read_at >= oldest}
            due = [bridge for bridge in bridges if bridge not in recent]
            self.reads += len(due)
            self._last = only_keys(self._last, bridges) | ask_bridges(self._ask, due)
            return {bridge: reply for bridge, (_, reply) in self._last.items() if reply is not None}

    def _ask(self, bridge: str) -> tuple[float, BridgeCounts | None]:
        reply = None
        with suppress(RetryableError):
            reply = self._read(bridge)
        return self._clock(), reply


class CounterService:
    """Provides the traffic counters and rates of this host's bridges. The class is thread-safe."""

    def __init__(self, flows: FlowService, loop: LoopHandle) -> None:
        self.names = flows.names
        self._loop = loop
        self._tables = OUTSIDE_TABLES.union(
            table for hooks in load_hooks(MetricsHooks).values() for table in hooks.counted_tables
        )
        self.cache = CounterCache(self._read)

    def counts(self, not_before: float = 0.0) -> Counts:
        """Return the counters of every bridge that replies.

        The result is empty if the Open vSwitch database is disconnected.
        """
        if not self._loop.ovs.connected:
            return {}
        return self.cache(self._loop.snapshot().last_pass.desired.ovs.bridges, not_before)

    def _read(self, bridge: str) -> BridgeCounts:
        openflow = self._loop.at(bridge).openflow
        # If the OpenFlow session is down, fail immediately instead of waiting for the counters.
        if not openflow.connected(bridge):
            raise Unreachable(f"there is no OpenFlow session with bridge '{bridge}'")
        counts = openflow.counters(bridge, self._tables)
        if not self._loop.snapshot().last_pass.desired.meters.get(bridge):
            return counts
        return replace(counts, rules={**counts.rules, **usage_counts(openflow.meter_counts(bridge))})

    def top(self, by: TopBy, window: float) -> tuple[TopView, ...]:
        """Measure traffic rates for `window` seconds, and return the busiest entries first.

        Raise Unreachable if the names of the ports and rules cannot be read.
        """
        earlier = self.counts()
        end = max((bridge_counts.moment for bridge_counts in earlier.values()), default=0.0) + window
        # The switch does not report counter changes, so wait and read the counters again.
        threading.Event().wait(max(0.0, end - time.monotonic()))
        after = self.counts(end)
        return top(
            by, self.names(), self._loop.snapshot().last_pass.desired.meter_owners, since(earlier, after)
        )
