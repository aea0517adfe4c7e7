"""Operations on topologies of several hosts: done when every host concerned has reported so.

Each host reports its state of a topology in the intent database, and nothing else is known of it here: a host
that is silent counts neither as failed nor as done. A host that is to remove its part has a row, written with
the change itself, until it has done so.
"""

from __future__ import annotations

import threading
import time
from collections import OrderedDict
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager
from dataclasses import dataclass
from typing import Literal

from vswitchctl.intent.full_replica import Database
from vswitchctl.model.state.hosts import Report
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.operations import HostProgress, OperationState, OperationView
from vswitchctl.planning.progress import FINISHED, KEPT, Operations

Reports = Mapping[str, Report]
"""By host, of one topology."""


@dataclass(frozen=True, slots=True)
class _Spread:
    """hosts: the others. left: those that have to remove their part. here: this host has one, too."""

    hosts: frozenset[str]
    left: frozenset[str]
    here: bool


class Everywhere:
    """`Operations`, joined with what other hosts report. Thread-safe."""

    def __init__(self, host: str, operations: Operations, reporting: Database) -> None:
        self._host = host
        self._operations = operations
        self.moment = operations.moment
        self._reporting = reporting
        self._lock = threading.Lock()
        self._spread: OrderedDict[str, _Spread] = OrderedDict()

    def begin(self, kind: Literal["apply", "rollback"], stored: Stored, since: int) -> OperationView:
        """See `Operations.begin`."""
        name, here = stored.topology.name, stored.concerns(self._host)
        view = self._operations.begin(kind, name, stored.generation, since, here=here)
        reports = self._reporting.reports(name).items()
        # A silent host that a former generation dropped is not waited for again.
        dropped = {host for host, report in reports if report.generation == stored.generation} - stored.hosts
        left = frozenset(dropped) if stored.hosts else frozenset[str]()
        return self._follow(view, _Spread(stored.hosts - {self._host}, left, here))

    def destroy(self, stored: Stored, since: int) -> OperationView:
        """Follow how what was stored is removed, on every host that had a part of it."""
        view = self._operations.begin("destroy", stored.topology.name, stored.generation, since)
        return self._follow(view, _Spread(frozenset(), stored.hosts - {self._host}, here=True))

    def _follow(self, view: OperationView, spread: _Spread) -> OperationView:
        if not spread.hosts | spread.left:
            return view
        with self._lock:
            self._spread[view.id] = spread
            while len(self._spread) > KEPT:
                self._spread.popitem(last=False)
        return self.get(view.id)

    def get(self, operation_id: str) -> OperationView:
        """As it stands now. Raises NotFound, Unreachable."""
        view, spread = self._operations.get(operation_id), self._spread.get(operation_id)
        return view if spread is None else _joined(view, spread, self._reporting.reports(view.topology))

    def is_here_alone(self, operation_id: str) -> bool:
        """Whether no other host is concerned: then `get` does not block, and `at_end` tells the end."""
        return operation_id not in self._spread

    def at_end(self, operation_id: str, call: Callable[[], None]) -> AbstractContextManager[None]:
        """See `Operations.at_end`: of this host's part."""
        return self._operations.at_end(operation_id, call)

    def wait(self, operation_id: str, seen: OperationView | None, timeout: float) -> OperationView:
        """See `Operations.wait`."""
        spread = self._spread.get(operation_id)
        if spread is None:
            return self._operations.wait(operation_id, seen, timeout)
        deadline = time.monotonic() + timeout
        while True:
            own = self._operations.get(operation_id)
            reports = self._reporting.reports(own.topology)
            view, left = _joined(own, spread, reports), deadline - time.monotonic()
            if seen is None or left <= 0 or view.state in FINISHED:
                return view
            if view.model_copy(update={"seconds": seen.seconds}) != seen:
                return view
            if spread.here and own.state not in FINISHED:
                self._operations.wait(operation_id, own, left)
            else:
                self._reporting.wait_reports(own.topology, reports, left)


def _joined(own: OperationView, spread: _Spread, reports: Reports) -> OperationView:
    others = tuple(
        (_removal if host in spread.left else _progress)(host, reports.get(host), own.generation)
        for host in sorted(spread.hosts | spread.left)
    )
    states = {one.state for one in others} | ({own.state} if spread.here else set())
    errors = own.errors if spread.here else ()
    errors += tuple(f"{one.host}: {one.reason}" for one in others if one.state is OperationState.FAILED)
    state = next((state for state in _FIRST if state in states), OperationState.DONE)
    step = own.step if spread.here and own.state not in FINISHED else state.value
    if state is OperationState.RUNNING and step == state.value:
        step = "waiting for " + ", ".join(one.host for one in others if one.state is state)
    return own.model_copy(update={"state": state, "errors": errors, "step": step, "hosts": others})


_FIRST = OperationState.RUNNING, OperationState.FAILED
"""As long as one host is under way, all of it is."""


def _progress(host: str, report: Report | None, generation: int) -> HostProgress:
    if report is None or report.generation < generation:
        return HostProgress(
            host=host, state=OperationState.RUNNING, reason="the host has not reported its status yet"
        )
    state = {"in-sync": OperationState.DONE, "failed": OperationState.FAILED}.get(report.status)
    return HostProgress(host=host, state=state or OperationState.RUNNING, reason=report.reason)


def _removal(host: str, report: Report | None, generation: int) -> HostProgress:
    """Of a host that was to remove its part: its report goes with that, or is of what was applied since."""
    if report is None or report.generation > generation:
        return HostProgress(host=host, state=OperationState.DONE)
    if report.generation == generation and report.status == "failed":
        return HostProgress(host=host, state=OperationState.FAILED, reason=report.reason)
    return HostProgress(
        host=host,
        state=OperationState.RUNNING,
        reason="the host has not removed its part of the topology yet",
    )
