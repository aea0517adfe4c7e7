"""Read the traffic counters of the switches, cache them for a second, and compute rates."""

from __future__ import annotations

import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterable
from dataclasses import replace

from vswitchctl.diagnostics.flows.service import FlowService
from vswitchctl.diagnostics.telemetry.counts import Counts, since, top
from vswitchctl.diagnostics.telemetry.feature_hooks import MetricsHooks
from vswitchctl.errors import RetryableError, Unreachable
from vswitchctl.feature import load_hooks
from vswitchctl.model.state.counters import BridgeCounts
from vswitchctl.model.views.top import TopBy, TopView
from vswitchctl.pipeline.tables import OUTSIDE_TABLES
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.runtime.bridge_requests import ask_bridges

CACHE_INTERVAL = 1.0
"""The counters of a bridge are cached for this many seconds."""


class CounterCache:
    """A thread-safe cache of each bridge's most recent counters or read error."""

    def __init__(
        self, read: Callable[[str], BridgeCounts], clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._read = read
        self._clock = clock
        self._lock = threading.Lock()
        self._bridge_locks: dict[str, threading.Lock] = defaultdict(threading.Lock)
        self._last: dict[str, tuple[float, BridgeCounts | RetryableError]] = {}
        self.reads = 0

    def __call__(self, bridges: Iterable[str], not_before: float = 0.0) -> dict[str, BridgeCounts]:
        """Return the counters of the given bridges, omitting the bridges that do not reply.

        Counters that were cached before the monotonic time `not_before` are read again.
        """
        requested = tuple(bridges)
        with self._lock:
            for obsolete_bridge in self._last.keys() - set(requested):
                self._last.pop(obsolete_bridge)
                self._bridge_locks.pop(obsolete_bridge, None)
            locks = {bridge: self._bridge_locks[bridge] for bridge in requested}

        def ask(bridge: str) -> BridgeCounts | RetryableError:
            with locks[bridge]:
                return self._counts(bridge, not_before)

        replies = ask_bridges(ask, locks)
        return {bridge: reply for bridge, reply in replies.items() if isinstance(reply, BridgeCounts)}

    def _counts(self, bridge: str, not_before: float) -> BridgeCounts | RetryableError:
        """Return the cached counters of a bridge, or read them again if they are too old.

        The caller must hold the bridge's lock, so that concurrent callers share the result of one read.
        """
        cached = self._last.get(bridge)
        if cached is not None:
            read_at, cached_result = cached
            if read_at >= max(not_before, self._clock() - CACHE_INTERVAL):
                return cached_result
        with self._lock:
            self.reads += 1
        result: BridgeCounts | RetryableError
        try:
            result = self._read(bridge)
        except RetryableError as error:
            result = error
        self._last[bridge] = self._clock(), result
        return result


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
        last_pass = self._loop.snapshot().last_pass
        if not self._loop.ovs.connected:
            return {}
        return self.cache(sorted(last_pass.desired.ovs.bridges), not_before)

    def _read(self, bridge: str) -> BridgeCounts:
        openflow = self._loop.at(bridge).openflow
        # If the OpenFlow session is down, fail immediately instead of waiting for the counters.
        if not openflow.connected(bridge):
            raise Unreachable(f"there is no OpenFlow session with bridge '{bridge}'")
        counts = openflow.counters(bridge, self._tables)
        if not self._loop.snapshot().last_pass.desired.meters.get(bridge):
            return counts
        drops = {number: meter.dropped for number, meter in openflow.meter_counts(bridge).items()}
        return replace(counts, rules={**counts.rules, **drops})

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
