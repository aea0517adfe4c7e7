"""Counters of the switches, cached for a second, and their rates."""

from __future__ import annotations

import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterable

from vswitchctl.diagnostics.flows.names import HostNames
from vswitchctl.diagnostics.flows.service import FlowService
from vswitchctl.diagnostics.telemetry.counts import Counts, Tenants, since, top
from vswitchctl.diagnostics.telemetry.feature_hooks import MetricsHooks
from vswitchctl.errors import RetryableError, Unreachable
from vswitchctl.feature import load_hooks
from vswitchctl.model.state.counters import BridgeCounts
from vswitchctl.model.views.top import TopBy, TopView
from vswitchctl.reconcile.handle import LoopHandle

CACHE_INTERVAL = 1.0
"""Seconds for which a reading is cached."""


class CounterReads:
    """Thread-safe. The last reading of each bridge is cached, and so is an error."""

    def __init__(
        self, read: Callable[[str], BridgeCounts], clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._read = read
        self._clock = clock
        self._lock = threading.Lock()
        self._turns: dict[str, threading.Lock] = defaultdict(threading.Lock)
        self._last: dict[str, tuple[float, BridgeCounts | RetryableError]] = {}
        self.reads = 0

    def __call__(self, bridges: Iterable[str], not_before: float = 0.0) -> dict[str, BridgeCounts]:
        """The counters of those bridges that answer, read no earlier than `not_before`: monotonic seconds."""
        wanted = tuple(bridges)
        with self._lock:
            for unwanted in self._last.keys() - set(wanted):
                self._last.pop(unwanted)
                self._turns.pop(unwanted)
            turns = {bridge: self._turns[bridge] for bridge in wanted}
        all_counts = {}
        for bridge, turn in turns.items():
            with turn:
                counts = self._counts(bridge, not_before)
            if isinstance(counts, BridgeCounts):
                all_counts[bridge] = counts
        return all_counts

    def _counts(self, bridge: str, not_before: float) -> BridgeCounts | RetryableError:
        """With the bridge's lock held: callers that waited for a read in flight share its result."""
        last = self._last.get(bridge)
        if last is not None and last[0] >= max(not_before, self._clock() - CACHE_INTERVAL):
            return last[1]
        self.reads += 1
        result: BridgeCounts | RetryableError
        try:
            result = self._read(bridge)
        except RetryableError as error:
            result = error
        self._last[bridge] = self._clock(), result
        return result


class CounterService:
    """Thread-safe."""

    def __init__(self, flows: FlowService, loop: LoopHandle) -> None:
        self._flows = flows
        self._loop = loop
        self._tables = frozenset(
            table for hooks in load_hooks(MetricsHooks).values() for table in hooks.counted_tables
        )
        self._reads = CounterReads(self._read)

    @property
    def reads(self) -> int:
        """How often a bridge was read since the daemon started."""
        return self._reads.reads

    def names(self) -> HostNames:
        """Names for the switches' numbers, as of now. Raises Unreachable."""
        return self._flows.names()

    def counts(self, not_before: float = 0.0) -> Counts:
        """Of every bridge that answers; nothing where Open vSwitch's database does not."""
        last = self._loop.snapshot().last_pass
        if not self._loop.ovs.connected:
            return {}
        return self._reads(sorted(last.desired.ovs.bridges), not_before)

    def _read(self, bridge: str) -> BridgeCounts:
        openflow = self._loop.at(bridge).openflow
        if not openflow.connected(bridge):  # figures are not worth a wait for a session
            raise Unreachable(f"there is no OpenFlow session with bridge '{bridge}'")
        return openflow.counters(bridge, self._tables)

    def top(self, by: TopBy, window: float) -> tuple[TopView, ...]:
        """Rates over `window` seconds, busiest first. Raises Unreachable."""
        earlier = self.counts()
        end = max((bridge_counts.moment for bridge_counts in earlier.values()), default=0.0) + window
        threading.Event().wait(max(0.0, end - time.monotonic()))  # polled: counters do not notify
        after = self.counts(end)
        names = self.names()
        return top(by, names, Tenants(names.intent), since(earlier, after))
