"""Track an apply, rollback or destroy until every affected host has reported its result.

The only information about other hosts is their status reports in the intent database. A host that has not
reported counts as neither failed nor done. If a host must remove the topology, the change creates a status
row that the host deletes after the removal.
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
from vswitchctl.planning.progress import FINISHED, MAX_OPERATIONS, Operations

Reports = Mapping[str, Report]
"""Maps each host name to the host's status report for one topology."""


@dataclass(frozen=True, slots=True)
class _AffectedHosts:
    """The hosts that an operation affects.

    `hosts` contains the other hosts that must apply the topology. `left` contains the hosts that must remove
    the topology. `here` is true if the operation also affects this host.
    """

    hosts: frozenset[str]
    left: frozenset[str]
    here: bool


class ClusterOperations:
    """Combines the local progress of operations with the reports of other hosts. The class is thread-safe."""

    def __init__(self, host: str, operations: Operations, reporting: Database) -> None:
        self._host = host
        self._operations = operations
        self.moment = operations.moment
        self._database = reporting
        self._lock = threading.Lock()
        self._spread: OrderedDict[str, _AffectedHosts] = OrderedDict()

    def begin(self, kind: Literal["apply", "rollback"], stored: Stored, since: int) -> OperationView:
        """Start tracking an apply or a rollback on all affected hosts. See `Operations.begin`."""
        name, here = stored.topology.name, stored.concerns(self._host)
        view = self._operations.begin(kind, name, stored.generation, since, here=here)
        reports = self._database.reports(name).items()
        # Do not wait again for an unresponsive host that an earlier generation removed from the topology.
        dropped = {host for host, report in reports if report.generation == stored.generation} - stored.hosts
        removed_hosts = frozenset(dropped) if stored.hosts else frozenset[str]()
        return self._follow(view, _AffectedHosts(stored.hosts - {self._host}, removed_hosts, here))

    def destroy(self, stored: Stored, since: int) -> OperationView:
        """Start tracking the removal of a topology from all of its hosts."""
        view = self._operations.begin("destroy", stored.topology.name, stored.generation, since)
        return self._follow(view, _AffectedHosts(frozenset(), stored.hosts - {self._host}, here=True))

    def _follow(self, view: OperationView, spread: _AffectedHosts) -> OperationView:
        if not spread.hosts | spread.left:
            return view
        with self._lock:
            self._spread[view.id] = spread
            while len(self._spread) > MAX_OPERATIONS:
                self._spread.popitem(last=False)
        return self.get(view.id)

    def get(self, operation_id: str) -> OperationView:
        """Return the current state of an operation on all hosts. Raises NotFound and Unreachable."""
        view, spread = self._operations.get(operation_id), self._spread.get(operation_id)
        return (
            view if spread is None else _combine_progress(view, spread, self._database.reports(view.topology))
        )

    def is_here_alone(self, operation_id: str) -> bool:
        """Return whether an operation affects only this host.

        For such an operation, `get` does not block, and `at_end` signals the end of the whole operation.
        """
        return operation_id not in self._spread

    def at_end(self, operation_id: str, call: Callable[[], None]) -> AbstractContextManager[None]:
        """Register a callback for the end of an operation on this host. See `Operations.at_end`."""
        return self._operations.at_end(operation_id, call)

    def wait(self, operation_id: str, seen: OperationView | None, timeout: float) -> OperationView:
        """Wait at most `timeout` seconds for an operation to progress on any host, and return its state."""
        spread = self._spread.get(operation_id)
        if spread is None:
            return self._operations.wait(operation_id, seen, timeout)
        deadline = time.monotonic() + timeout
        while True:
            local_view = self._operations.get(operation_id)
            reports = self._database.reports(local_view.topology)
            view, remaining = _combine_progress(local_view, spread, reports), deadline - time.monotonic()
            if seen is None or remaining <= 0 or view.state in FINISHED:
                return view
            if view.model_copy(update={"seconds": seen.seconds}) != seen:
                return view
            if spread.here and local_view.state not in FINISHED:
                self._operations.wait(operation_id, local_view, remaining)
            else:
                self._database.wait_reports(local_view.topology, reports, remaining)


def _combine_progress(own: OperationView, spread: _AffectedHosts, reports: Reports) -> OperationView:
    others = tuple(
        (_removal_progress if host in spread.left else _apply_progress)(
            host, reports.get(host), own.generation
        )
        for host in sorted(spread.hosts | spread.left)
    )
    states = {progress.state for progress in others} | ({own.state} if spread.here else set())
    errors = own.errors if spread.here else ()
    errors += tuple(
        f"{progress.host}: {progress.reason}"
        for progress in others
        if progress.state is OperationState.FAILED
    )
    state = next((state for state in _STATE_PRECEDENCE if state in states), OperationState.DONE)
    step = own.step if spread.here and own.state not in FINISHED else state.value
    if state is OperationState.RUNNING and step == state.value:
        step = "waiting for " + ", ".join(progress.host for progress in others if progress.state is state)
    return own.model_copy(update={"state": state, "errors": errors, "step": step, "hosts": others})


_STATE_PRECEDENCE = OperationState.RUNNING, OperationState.FAILED
"""An operation is running while it runs on any host. After that, it has failed if any host has failed."""


def _apply_progress(host: str, report: Report | None, generation: int) -> HostProgress:
    if report is None or report.generation < generation:
        return HostProgress(
            host=host, state=OperationState.RUNNING, reason="the host has not reported its status yet"
        )
    state = {"in-sync": OperationState.DONE, "failed": OperationState.FAILED}.get(report.status)
    return HostProgress(host=host, state=state or OperationState.RUNNING, reason=report.reason)


def _removal_progress(host: str, report: Report | None, generation: int) -> HostProgress:
    """Return the progress of a host that must remove a topology.

    The removal is done if the host has deleted its status report or has reported a later generation.
    """
    if report is None or report.generation > generation:
        return HostProgress(host=host, state=OperationState.DONE)
    if report.generation == generation and report.status == "failed":
        return HostProgress(host=host, state=OperationState.FAILED, reason=report.reason)
    return HostProgress(
        host=host,
        state=OperationState.RUNNING,
        reason="the host has not removed its part of the topology yet",
    )
