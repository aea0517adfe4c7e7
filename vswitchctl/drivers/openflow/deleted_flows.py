"""Store the counters of deleted flows, so that the hit counts of ACL rules never decrease."""

import threading
from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path

from vswitchctl.drivers.saved_model import SavedModel
from vswitchctl.model.flow import CountedFlow, cookie

Counts = dict[int, tuple[int, int]]
"""A mapping from a flow cookie to a packet count and a byte count."""


def add_flows(counts: Counts, flows: Iterable[CountedFlow]) -> None:
    for flow in flows:
        packets, byte_count = counts.get(cookie(flow.value), (0, 0))
        counts[cookie(flow.value)] = packets + flow.packets, byte_count + flow.octets


class DeletedFlowCounts:
    """A thread-safe store for the counters of deleted flows.

    `file` preserves the counters across restarts. The file is written only when the stored counters change.
    """

    def __init__(self, file: Path | None = None) -> None:
        consequence = "a restarted daemon lacks the earlier hit counts of some ACL rules"
        self._file = None if file is None else SavedModel(file, dict[str, Counts], consequence)
        self._lock = threading.Lock()
        self._bridges = defaultdict[str, Counts](dict)
        if self._file is not None:
            self._bridges.update(self._file.read() or {})

    def of(self, bridge: str) -> Counts:
        """Return a copy of the counters of a bridge's deleted flows."""
        with self._lock:
            return dict(self._bridges.get(bridge, {}))

    def add(self, bridge: str, flows: Iterable[CountedFlow]) -> None:
        """Add the final counters of deleted flows to the totals of their bridge."""
        with self._lock:
            counts = self._bridges[bridge]
            previous_counts = dict(self._bridges[bridge])
            add_flows(counts, flows)
            if counts != previous_counts:
                self._write()

    def forget(self, cookies: Iterable[int]) -> None:
        """Discard the counters of these cookies on all bridges."""
        with self._lock:
            has_changed = False
            for forgotten in cookies:
                for counts in self._bridges.values():
                    if counts.pop(forgotten, None):
                        has_changed = True
            if has_changed:
                self._write()

    def _write(self) -> None:
        if self._file is not None:
            self._file.save(self._bridges)
