"""Serve queries for the installed flows, the desired flows, or the differences between the two."""

import threading
import weakref
from collections.abc import Callable, Container, Iterable, Iterator, Mapping

from vswitchctl.diagnostics.flows.app_lines import AppLines
from vswitchctl.diagnostics.flows.dump import SharedFlowReader
from vswitchctl.diagnostics.flows.names import HostNames
from vswitchctl.diagnostics.flows.query import (
    DEFAULT_RATE_WINDOW,
    Drift,
    FlowViewer,
    FoundFlow,
    Selection,
    find_drift,
    sort_and_paginate,
    with_zero_counters,
)
from vswitchctl.intent.full_replica import Database
from vswitchctl.model.flow import CountedFlow, FlowKey, FlowValue, PartedTable, priority, table_id
from vswitchctl.model.views.flow_query import FlowPlace, FlowQuery
from vswitchctl.model.views.flows import FlowView
from vswitchctl.reconcile.first_pass import wait_for_first_pass
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.passes import Pass
from vswitchctl.runtime.bridge_requests import ask_bridges
from vswitchctl.runtime.memo import same
from vswitchctl.runtime.priority import give_way, giving_way

_NO_DRIFT: Drift = ""


class FlowService:
    """The thread-safe service that runs flow queries.

    Queries do not lock the reconcile loop, so they can run during `vswitchctl apply`.
    """

    def __init__(self, store: Database, loop: LoopHandle) -> None:
        self._store = store
        self._loop = loop
        self._reads = SharedFlowReader(lambda bridge: loop.at(bridge).openflow.dump(bridge), self.moment)
        # A weak reference to the last lookup tables, which are reused while a caller still holds them.
        # The lambda acts like a dead reference until the first tables are built.
        self._last_names: Callable[[], HostNames | None] = lambda: None

    def moment(self) -> tuple[int, int]:
        """Return how many reconcile passes have started and how many have finished.

        A cached flow dump may be outdated if either count has changed since the dump.
        """
        return self._loop.begun(), self._loop.snapshot().last_pass.number

    def names(self) -> HostNames:
        """Return the lookup tables that translate numeric IDs in flows to port and network names.

        The tables are shared between threads. Raise Unreachable if the host's state cannot be read.
        """
        snapshot = self._loop.snapshot()
        ovs = snapshot.last_pass.desired.ovs
        towards = snapshot.last_pass.desired.towards
        intent = self._store.read()
        ofports = self._loop.ofports()
        cached = self._last_names()
        holders = snapshot.holders
        caveats = _list_caveats(snapshot.last_pass)
        if cached is not None and cached.caveats == caveats:
            cached_inputs = (cached.intent, cached.bridges, cached.ports, cached.ofports)
            # `same` compares by identity, which is fast for these large inputs.
            has_same_inputs = same(cached_inputs, (intent, ovs.bridges, ovs.ports, ofports))
            if has_same_inputs and (cached.towards, cached.installed) == (towards, holders):
                return cached
        names = HostNames(intent, ovs.bridges, ovs.ports, ofports, self._loop.host, towards, holders, caveats)
        self._last_names = weakref.ref(names)
        return names

    def flows(self, query: FlowQuery, among: Container[FlowPlace] | None = None) -> Iterator[FlowView]:
        """Return a lazy iterator over the flows that match a query.

        With `among`, the filter `packet` behaves as if the bridges had only these flows. Errors such as
        NotFound are raised by this call, not during the iteration.
        """
        wait_for_first_pass(self._loop)
        names = self.names()
        selection = Selection(query, names)
        last = self._loop.snapshot().last_pass
        # A bridge with a user's controller can have installed flows although it has no desired flows.
        bridges = [
            bridge
            for bridge in selection.bridges
            if bridge in last.desired.flows
            or (names.bridges[bridge].controller and query.source == "observed")
        ]
        earlier: Mapping[tuple[str, FlowKey], CountedFlow] = {}
        window = query.window
        if window is None and query.sort == "rate":
            window = DEFAULT_RATE_WINDOW
        if window is not None and query.source != "desired":
            earlier = {
                (match.bridge, match.flow.key): match.flow
                for match in self._find_flows(bridges, query, selection, last, among)
            }
            # To measure traffic rates, wait and then read the flow counters a second time.
            threading.Event().wait(window)
        lines = AppLines(names, lambda bridge: self._loop.at(bridge).openflow.datapath_id(bridge))
        selected = sort_and_paginate(self._find_flows(bridges, query, selection, last, among), query, earlier)
        viewer = FlowViewer(names, last.desired.cookies, earlier)
        return map(lines.add_to, map(viewer.view, giving_way(selected)))

    def _find_flows(
        self,
        bridges: list[str],
        query: FlowQuery,
        selection: Selection,
        last: Pass,
        among: Container[FlowPlace] | None,
    ) -> Iterator[FoundFlow]:
        """Read the flows from the switch immediately, and return an iterator that filters them lazily."""
        give_way()
        dumps = ask_bridges(self._reads, bridges) if query.source != "desired" else {}

        def flows_with_drift(bridge: str) -> Iterator[tuple[CountedFlow, Drift]]:
            owners = selection.owners(bridge)
            if query.source == "observed":
                observed_flows = dumps[bridge] if owners is None else dumps[bridge].of(owners)
                return ((flow, _NO_DRIFT) for flow in observed_flows)
            desired = last.desired.flows[bridge]
            if query.source == "diff":
                return find_drift(desired.whole, dumps[bridge])
            return ((with_zero_counters(key, value), _NO_DRIFT) for key, value in desired.entries())

        def matching_flows() -> Iterator[FoundFlow]:
            for bridge in giving_way(bridges):
                # `whole_table` shows which flows shadow others. A diff does not exclude shadowed flows.
                whole_table: Iterable[tuple[FlowKey, FlowValue]] | None = None
                if query.source == "observed":
                    whole_table = ((flow.key, flow.value) for flow in dumps[bridge])
                elif query.source == "desired":
                    whole_table = last.desired.flows.get(bridge, PartedTable({})).entries()
                if whole_table is not None and among is not None:
                    whole_table = [flow for flow in whole_table if _place(bridge, flow[0]) in among]
                is_selected = selection.on(bridge, whole_table)
                pairs = flows_with_drift(bridge)
                yield from (
                    FoundFlow(bridge, flow, drift)
                    for flow, drift in pairs
                    if is_selected(flow.key, flow.value)
                )

        return matching_flows()


def _list_caveats(last: Pass) -> dict[str, list[str]]:
    """A trace follows the real flows, but takes much else from the file, such as addresses and links."""
    caveat = "the manual changes that 'vswitchctl status' lists have no effect that the trace cannot see"
    return {name: [caveat] for name, outcome in last.outcomes.items() if outcome.manual_changes}


def _place(bridge: str, key: FlowKey) -> FlowPlace:
    match = key[3:]  # The table and the priority take three bytes.
    return bridge, table_id(key), -priority(key), match
