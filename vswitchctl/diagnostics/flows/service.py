"""Answer flow queries: from the switch itself, from the desired state, or with their difference (drift)."""

from __future__ import annotations

import threading
import weakref
from collections.abc import Callable, Iterator, Mapping

from vswitchctl.diagnostics.flows.dump import FlowReads
from vswitchctl.diagnostics.flows.names import HostNames
from vswitchctl.diagnostics.flows.query import (
    WINDOW,
    Drift,
    FlowViewer,
    FoundFlow,
    Selection,
    counted,
    differences,
    in_order,
)
from vswitchctl.intent.full_replica import Database
from vswitchctl.memo import same
from vswitchctl.model.flow import CountedFlow, FlowKey
from vswitchctl.model.views.flow_query import FlowQuery
from vswitchctl.model.views.flows import FlowView
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.passes import Pass

_AS_IS: Drift = ""


class FlowService:
    """Thread-safe. Takes no lock of the loop: a query waits for no apply, only for its turn at the switch."""

    def __init__(self, store: Database, loop: LoopHandle) -> None:
        self._store = store
        self._loop = loop
        self._reads = FlowReads(lambda bridge: loop.at(bridge).openflow.dump(bridge), self.moment)
        self._names: Callable[[], HostNames | None] = lambda: None

    def moment(self) -> tuple[int, int]:
        """Changes with every apply that a caller may know of: number of passes begun, and of passes over."""
        return self._loop.begun(), self._loop.snapshot().last_pass.number

    def names(self) -> HostNames:
        """Names for the numbers in flows, as of now; concurrent queries share them. Raises Unreachable."""
        last = self._loop.snapshot().last_pass
        ovs, towards = last.desired.ovs, last.desired.towards
        intent, ofports = self._store.read(), self._loop.ofports()
        names, given = self._names(), (intent, ovs.bridges, ovs.ports, ofports)
        known = () if names is None else (names.intent, names.bridges, names.ports, names.ofports)
        if names is None or not same(known, given) or names.towards != towards:
            names = HostNames(*given, self._loop.host, towards)
            self._names = weakref.ref(names)
        return names

    def flows(self, query: FlowQuery) -> Iterator[FlowView]:
        """The flows, generated lazily. What can fail fails at once: NotFound, ..."""
        names = self.names()
        selection = Selection(query, names)
        last = self._loop.snapshot().last_pass
        bridges = [bridge for bridge in selection.bridges if bridge in last.desired.flows]
        earlier: Mapping[tuple[str, FlowKey], CountedFlow] = {}
        window = query.window if query.window is not None else WINDOW if query.sort == "rate" else None
        if window is not None and query.source != "desired":
            earlier = {
                (match.bridge, match.flow.key): match.flow
                for match in self._found(bridges, query, selection, last)
            }
            threading.Event().wait(window)  # for the counters, which do not notify
        selected = in_order(self._found(bridges, query, selection, last), query, earlier)
        viewer = FlowViewer(names, last.desired.cookies, earlier)
        return map(viewer.view, selected)

    def _found(
        self, bridges: list[str], query: FlowQuery, selection: Selection, last: Pass
    ) -> Iterator[FoundFlow]:
        """Reads the switch at once, and filters lazily."""
        dumps = {bridge: self._reads(bridge) for bridge in bridges} if query.source != "desired" else {}

        def every() -> Iterator[FoundFlow]:
            for bridge in bridges:
                whole_tables = {
                    "observed": ((flow.key, flow.value) for flow in dumps.get(bridge, ())),
                    "desired": last.desired.flows[bridge].entries(),
                }
                fits = selection.on(bridge, whole_tables.get(query.source))
                pairs: Iterator[tuple[CountedFlow, Drift]]
                owners = selection.owners(bridge)
                if query.source == "observed":
                    read = dumps[bridge] if owners is None else dumps[bridge].of(owners)
                    pairs = ((flow, _AS_IS) for flow in read)
                elif query.source == "diff":
                    pairs = differences(last.desired.flows[bridge].whole, dumps[bridge])
                else:
                    pairs = ((counted(*flow), _AS_IS) for flow in last.desired.flows[bridge].entries())
                yield from (
                    FoundFlow(bridge, flow, drift) for flow, drift in pairs if fits(flow.key, flow.value)
                )

        return every()
