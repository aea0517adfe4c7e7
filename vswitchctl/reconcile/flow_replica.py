"""Cache of the bridges' flow and meter tables, read again only where something changed."""

from __future__ import annotations

import threading
from collections.abc import Collection, Iterable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace

from vswitchctl.drivers.openflow import ObservedFlows, ObservedMeters, OpenFlowDriver
from vswitchctl.errors import RetryableError
from vswitchctl.model.flow import FlowKey, FlowTable, FlowValue, PartedTable, cookie

FEW_COOKIES = 64
"""Maximum number of cookies read back one by one; a whole bridge costs about as much as a hundred of them."""

READERS = 4
"""Bridges read at once when the daemon starts: ovs-vswitchd answers one after the other anyhow."""


class FlowReplica:
    """For one thread at a time, except `changed` and `dirty`, which any thread may call."""

    def __init__(self, openflow: OpenFlowDriver) -> None:
        self._openflow = openflow
        self._lock = threading.Lock()
        self._dirty: set[str] = set()
        self._flows: dict[str, ObservedFlows] = {}
        self._meters: dict[str, ObservedMeters] = {}
        self._settled: dict[str, PartedTable] = {}
        self._ahead: dict[str, Future[ObservedFlows]] = {}
        self._looked_ahead = False

    def changed(self, bridge: str) -> None:
        """Mark a bridge's flows to be read again. No I/O."""
        with self._lock:
            self._dirty.add(bridge)

    def dirty(self) -> int:
        """Number of bridges to be read again."""
        with self._lock:
            return len(self._dirty)

    def read_ahead(self, bridges: Sequence[str]) -> None:
        """Prefetch these bridges' flows while the desired ones are compiled; only at the daemon's start."""
        if self._looked_ahead:
            return
        self._looked_ahead = True
        self._openflow.connect(bridges)
        reader = ThreadPoolExecutor(READERS, "read-ahead")
        self._ahead = {bridge: reader.submit(self._read_now, bridge) for bridge in bridges}
        reader.shutdown(wait=False)

    def flows(self, bridge: str) -> ObservedFlows:
        """A bridge's flows as last read; read now where they may have changed. Raises Unreachable."""
        ahead = self._ahead.pop(bridge, None)
        if ahead is not None:
            with suppress(RetryableError):  # read again below, which reports the error
                self._flows[bridge] = ahead.result()
        with self._lock:
            dirty = bridge in self._dirty
        if dirty or bridge not in self._flows:
            self.forget(bridge)
            if dirty:
                self.forget_meters(bridge)
            self._flows[bridge] = self._read_now(bridge)
        return self._flows[bridge]

    def _read_now(self, bridge: str) -> ObservedFlows:
        """Read a bridge's flows. Changes since the session began are seen, or make the bridge dirty."""
        self._openflow.reach(bridge)
        with self._lock:
            self._dirty.discard(bridge)
        return self._openflow.read(bridge)

    def read_back(self, bridge: str, keys: Iterable[FlowKey], values: Iterable[FlowValue]) -> FlowTable:
        """Our flows of the bridge after a change to these keys. Raises Unreachable.

        values: every value that a flow of these keys had or was to have. A few cookies are read by themselves
        and the rest of the cache stays; with more, the whole bridge is read again.
        """
        observed = self._flows.get(bridge)
        cookies = None if observed is None else _few(map(cookie, values))
        if observed is None or cookies is None:
            self.forget(bridge)
            return self.flows(bridge).owned
        found = self._openflow.read_of(bridge, cookies).owned
        for key in keys:
            observed.owned.pop(key, None)
        observed.owned.update(found)
        return found

    def settle(self, bridge: str, desired: PartedTable) -> None:
        """Record that the flows as read are the desired ones: next time only what differs is compared."""
        self._settled[bridge] = desired

    def settle_whole(self, bridge: str, desired: PartedTable) -> None:
        """As `settle`, and keep one copy of the flows' bytes: the desired ones replace those read."""
        observed, whole = self._flows[bridge], desired.whole
        is_shared = next(iter(observed.owned), None) is next(iter(whole), None)  # the keys that were sent
        if not is_shared:
            self._flows[bridge] = replace(observed, owned=dict(whole))
        desired.free_whole()
        self.settle(bridge, desired)

    def unsettle(self, bridge: str) -> None:
        """Record that the flows may differ from any desired ones: next time all of them are compared."""
        self._settled.pop(bridge, None)

    def settled(self, bridge: str) -> PartedTable | None:
        """The desired flows that the flows as read were found equal to; None where that is not known."""
        return self._settled.get(bridge)

    def meters(self, bridge: str) -> ObservedMeters:
        """A bridge's meters as last read; read again where its flows are. Raises Unreachable, ApplyError."""
        self.flows(bridge)
        if bridge not in self._meters:
            self._meters[bridge] = self._openflow.read_meters(bridge)
        return self._meters[bridge]

    def forget_meters(self, bridge: str) -> None:
        self._meters.pop(bridge, None)

    def forget(self, bridge: str) -> None:
        """Invalidate a bridge's flows: the next call reads them."""
        self._flows.pop(bridge, None)
        self._settled.pop(bridge, None)

    def forget_all(self) -> None:
        self._flows.clear()
        self._settled.clear()

    def keep(self, bridges: Collection[str]) -> None:
        """Drop what is cached of all other bridges."""
        for gone in (self._flows.keys() | self._meters.keys()) - set(bridges):
            self.forget(gone)
            self.forget_meters(gone)
        self._ahead = {bridge: read for bridge, read in self._ahead.items() if bridge in bridges}


def _few(cookies: Iterable[int]) -> set[int] | None:
    """These cookies, None where there are more than FEW_COOKIES."""
    found = set[int]()
    for one in cookies:
        found.add(one)
        if len(found) > FEW_COOKIES:
            return None
    return found
