"""Cache the flows, meters and groups of each bridge, and read them again only after a change."""

import threading
from collections.abc import Collection, Iterable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace

from vswitchctl.drivers.openflow import ObservedFlows, ObservedMeters, OpenFlowDriver
from vswitchctl.errors import RetryableError
from vswitchctl.model.flow import FlowKey, FlowTable, FlowValue, PartedTable, cookie
from vswitchctl.model.group import GroupTable
from vswitchctl.runtime.differences import only_keys

FEW_COOKIES = 64
"""The maximum number of flow cookies to query individually when verifying a flow update.

Above this limit, the daemon dumps all flows of the bridge. A full dump costs about as much as 100 individual
queries.
"""

MAX_PREFETCH_THREADS = 4
"""At startup, the daemon reads the flows of this many bridges in parallel.

More threads would not help, because ovs-vswitchd handles the requests sequentially.
"""


class FlowReplica:
    """A cache of the flows, meters and groups of a host's bridges.

    Only the methods `changed` and `dirty` are thread-safe.
    """

    def __init__(self, openflow: OpenFlowDriver) -> None:
        self._openflow = openflow
        self._lock = threading.Lock()
        self._dirty: set[str] = set()
        self._flows: dict[str, ObservedFlows] = {}
        self._meters: dict[str, ObservedMeters] = {}
        self._groups: dict[str, GroupTable] = {}
        self._settled: dict[str, PartedTable] = {}
        self._prefetches: dict[str, Future[ObservedFlows]] = {}
        self._has_prefetched = False

    def changed(self, bridge: str) -> None:
        """Mark the cached flows of a bridge as outdated, so that the next access reads them again."""
        with self._lock:
            self._dirty.add(bridge)

    def dirty(self) -> int:
        """Return the number of bridges whose cached flows are outdated."""
        with self._lock:
            return len(self._dirty)

    def read_ahead(self, bridges: Sequence[str]) -> None:
        """Prefetch the flows of `bridges` in the background while the topologies are compiled.

        Only the first call, at daemon startup, has an effect.
        """
        if self._has_prefetched:
            return
        self._has_prefetched = True
        self._openflow.connect(bridges)
        reader = ThreadPoolExecutor(MAX_PREFETCH_THREADS, "read-ahead")
        self._prefetches = {bridge: reader.submit(self._read_now, bridge) for bridge in bridges}
        reader.shutdown(wait=False)

    def flows(self, bridge: str) -> ObservedFlows:
        """Return the flows of a bridge, reading them if the cache is outdated. Raises Unreachable.

        The flows and meters of a user's controller are neither ours nor foreign, so they are left out.
        """
        if self._openflow.is_passive(bridge):
            return ObservedFlows()
        prefetch = self._prefetches.pop(bridge, None)
        if prefetch is not None:
            # Ignore a failed prefetch, and fall back to reading the flows directly.
            with suppress(RetryableError):
                self._flows[bridge] = prefetch.result()
        with self._lock:
            dirty = bridge in self._dirty
        if dirty or bridge not in self._flows:
            self.forget(bridge)
            if dirty:
                self.forget_meters(bridge)
                self.forget_groups(bridge)
            self._flows[bridge] = self._read_now(bridge)
        return self._flows[bridge]

    def count_foreign(self) -> dict[str, int]:
        """Return the number of foreign flows on each cached bridge that has any, without reading."""
        return {bridge: len(flows.foreign) for bridge, flows in self._flows.items() if flows.foreign}

    def _read_now(self, bridge: str) -> ObservedFlows:
        """Read the flows of a bridge from the switch.

        The method connects before it reads, so that it misses no notification of a concurrent flow change.
        """
        self._openflow.reach(bridge)
        with self._lock:
            self._dirty.discard(bridge)
        return self._openflow.read(bridge)

    def read_back(self, bridge: str, keys: Iterable[FlowKey], values: Iterable[FlowValue]) -> FlowTable:
        """Read the changed flows back from the switch after an update, and cache them.

        Flows are looked up by cookie, so `values` must include both the old and the new flows. After a large
        update, the whole bridge is read instead. Raises Unreachable.
        """
        observed = self._flows.get(bridge)
        cookies = None if observed is None else _collect_cookies(map(cookie, values))
        if observed is None or cookies is None:
            self.forget(bridge)
            return self.flows(bridge).owned
        installed = self._openflow.read_of(bridge, cookies).owned
        for key in keys:
            observed.owned.pop(key, None)
        observed.owned.update(installed)
        return installed

    def settle(self, bridge: str, desired: PartedTable) -> None:
        """Record that a bridge's flows equal `desired`, so that the next update can be incremental."""
        self._settled[bridge] = desired

    def settle_whole(self, bridge: str, desired: PartedTable) -> None:
        """Record that all flows of a bridge match the desired flows.

        To save memory, the cached flows are replaced with references to the identical desired flows.
        """
        observed = self._flows[bridge]
        whole = desired.whole
        # If both flow tables start with the same key object, assume that they already share memory.
        is_shared = next(iter(observed.owned), None) is next(iter(whole), None)
        if not is_shared:
            self._flows[bridge] = replace(observed, owned=dict(whole))
        desired.free_whole()
        self.settle(bridge, desired)

    def unsettle(self, bridge: str) -> None:
        """Record that a bridge may be out of sync, so that the next pass compares all its flows."""
        self._settled.pop(bridge, None)

    def settled(self, bridge: str) -> PartedTable | None:
        """Return the flows that were last verified on a bridge, or None if it may be out of sync."""
        return self._settled.get(bridge)

    def meters(self, bridge: str) -> ObservedMeters:
        """Return the meters of a bridge from the cache. Raises Unreachable or ApplyError.

        The meters are read again if the bridge has been marked as changed.
        """
        if self._openflow.is_passive(bridge):
            return ObservedMeters(most=self._openflow.read_meters(bridge).most)
        self.flows(bridge)  # If the bridge has changed, this call discards its cached meters.
        if bridge not in self._meters:
            self._meters[bridge] = self._openflow.read_meters(bridge)
        return self._meters[bridge]

    def forget_meters(self, bridge: str) -> None:
        self._meters.pop(bridge, None)

    def groups(self, bridge: str) -> GroupTable:
        """Return the groups of vswitchctl on a bridge, which are cached like its meters."""
        self.flows(bridge)
        if bridge not in self._groups:
            self._groups[bridge] = self._openflow.read_groups(bridge).owned
        return self._groups[bridge]

    def forget_groups(self, bridge: str) -> None:
        self._groups.pop(bridge, None)

    def forget(self, bridge: str) -> None:
        """Discard the cached flows of a bridge, so that the next access reads them from the switch."""
        self._flows.pop(bridge, None)
        self._settled.pop(bridge, None)

    def forget_all(self) -> None:
        self._flows.clear()
        self._groups.clear()
        self._settled.clear()

    def keep(self, bridges: Collection[str]) -> None:
        """Discard the cached flows, meters and groups of every bridge that is not in `bridges`."""
        for obsolete in (self._flows.keys() | self._meters.keys() | self._groups.keys()) - set(bridges):
            self.forget(obsolete)
            self.forget_meters(obsolete)
            self.forget_groups(obsolete)
        self._prefetches = only_keys(self._prefetches, bridges)


def _collect_cookies(cookies: Iterable[int]) -> set[int] | None:
    """Return the set of distinct cookies, or None if there are more than FEW_COOKIES."""
    distinct = set[int]()
    for flow_cookie in cookies:
        distinct.add(flow_cookie)
        if len(distinct) > FEW_COOKIES:
            return None
    return distinct
