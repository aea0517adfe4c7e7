"""Track a topology change until every affected host has reported success or failure.

Each host has a status row in the shared database, and deletes it to report that it has removed a topology.
A host's receipt shows its result earlier, but an operation ends only when the rows have all results.
"""

import threading
import time
from collections import OrderedDict
from collections.abc import Callable, Collection, Mapping
from contextlib import AbstractContextManager
from dataclasses import dataclass, replace
from typing import Literal

from vswitchctl.changes.progress import FINISHED, MAX_OPERATIONS, Operations
from vswitchctl.intent.full_replica import Database
from vswitchctl.model.state.hosts import Report
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.operations import HostProgress, OperationState, OperationView

Reports = Mapping[str, Report]
"""Maps each host name to the host's status report for one topology."""


@dataclass(frozen=True, slots=True)
class _AffectedHosts:
    """The hosts that a topology change affects.

    - `hosts` lists the remote hosts that must apply the topology.
    - `left` lists the hosts that must remove the topology.
    - `here` is true if the local host is affected.
    - `silent` lists the hosts whose reports do not count, because the hosts do not reply.
    - `absent` lists the hosts that are off for maintenance, for which the operation does not wait.
    """

    hosts: frozenset[str]
    left: frozenset[str]
    here: bool
    silent: frozenset[str] = frozenset()
    absent: frozenset[str] = frozenset()


class ClusterOperations:
    """Tracks the progress of topology changes on the local and remote hosts. It is thread-safe."""

    def __init__(
        self,
        host: str,
        operations: Operations,
        reporting: Database,
        find_absent: Callable[[Collection[str]], frozenset[str]] = lambda hosts: frozenset(),
    ) -> None:
        """Create the tracker. `find_absent` selects the hosts that are off for maintenance."""
        self._find_absent = find_absent
        self._host = host
        self._operations = operations
        self.moment = operations.moment
        self.reapply = operations.reapply
        self._database = reporting
        self._lock = threading.Lock()
        self._affected: OrderedDict[str, _AffectedHosts] = OrderedDict()

    def begin(
        self,
        kind: Literal["apply", "rollback"],
        stored: Stored,
        since: int,
        is_silent: Callable[[str], bool] = lambda host: False,
    ) -> OperationView:
        """Start tracking the progress of applying or rolling back a topology on all affected hosts.

        `is_silent` tells whether a remote host fails to reply.
        """
        name = stored.topology.name
        here = stored.concerns(self._host)
        view = self._operations.begin(kind, name, stored.generation, since, here=here)
        reports = self._database.reports(name)
        left = _hosts_that_left(stored, reports)
        # If nothing has changed, every host already has a report, even a host that has died since. If none
        # of the hosts replies, ignore the reports instead of claiming success.
        reported = {host for host, report in reports.items() if report.generation >= stored.generation}
        have_all_reported = stored.hosts <= reported
        is_abandoned = not here and have_all_reported and all(map(is_silent, stored.hosts))
        silent = stored.hosts if is_abandoned else frozenset[str]()
        return self._follow(
            view, _AffectedHosts(hosts=stored.hosts - {self._host}, left=left, here=here, silent=silent)
        )

    def destroy(self, stored: Stored, since: int) -> OperationView:
        """Start tracking the removal of a topology from all of its hosts."""
        view = self._operations.begin("destroy", stored.topology.name, stored.generation, since)
        return self._follow(
            view, _AffectedHosts(hosts=frozenset(), left=stored.hosts - {self._host}, here=True)
        )

    def _follow(self, view: OperationView, affected: _AffectedHosts) -> OperationView:
        if not affected.hosts and not affected.left:
            return view
        affected = replace(affected, absent=self._find_absent(affected.hosts | affected.left))
        with self._lock:
            self._affected[view.id] = affected
            while len(self._affected) > MAX_OPERATIONS:
                self._affected.popitem(last=False)
        return self.get(view.id)

    def get(self, operation_id: str) -> OperationView:
        """Return the current state of an operation on all hosts. Raises NotFound and Unreachable."""
        view = self._operations.get(operation_id)
        affected = self._affected.get(operation_id)
        if affected is None:
            return view
        return self._combine(view, affected, self._database.reports(view.topology))

    def _combine(self, local: OperationView, affected: _AffectedHosts, reports: Reports) -> OperationView:
        """Combine the progress of all hosts. A host that a later change has removed will never report."""
        unreported = affected.hosts - reports.keys()
        if unreported:
            stored = self._database.read().get(local.topology)
            if stored is None or stored.generation > local.generation:
                current_hosts = stored.hosts if stored else frozenset[str]()
                removed = unreported - current_hosts
                affected = replace(affected, hosts=affected.hosts - removed, left=affected.left | removed)
        view = _combine_progress(local, affected, reports)
        awaited = [progress.host for progress in view.hosts if progress.state is OperationState.RUNNING]
        switched_off = self._find_absent(awaited)
        if not switched_off:
            return view
        affected = replace(affected, absent=affected.absent | switched_off)
        with self._lock:
            if local.id in self._affected:
                self._affected[local.id] = affected
        return _combine_progress(local, affected, reports)

    def is_here_alone(self, operation_id: str) -> bool:
        """Check whether an operation, such as an apply, affects only the local host.

        A local operation does not wait for other hosts, and its progress can be read without blocking.
        """
        return operation_id not in self._affected

    def at_end(self, operation_id: str, call: Callable[[], None]) -> AbstractContextManager[None]:
        """Register a callback for the end of an operation on this host. See `Operations.at_end`."""
        return self._operations.at_end(operation_id, call)

    def wait(self, operation_id: str, seen: OperationView | None, timeout: float) -> OperationView:
        """Wait at most `timeout` seconds for an operation to progress on any host, and return its state."""
        affected = self._affected.get(operation_id)
        if affected is None:
            return self._operations.wait(operation_id, seen, timeout)
        deadline = time.monotonic() + timeout
        while True:
            local_view = self._operations.get(operation_id)
            reports = self._database.reports(local_view.topology)
            affected = self._affected.get(operation_id, affected)
            view = self._combine(local_view, affected, reports)
            remaining = deadline - time.monotonic()
            if seen is None or remaining <= 0 or view.state in FINISHED:
                return view
            # Elapsed time alone does not count as progress.
            if view.model_copy(update={"seconds": seen.seconds}) != seen:
                return view
            if affected.here and local_view.state not in FINISHED:
                self._operations.wait(operation_id, local_view, remaining)
            else:
                self._database.wait_reports(local_view.topology, reports, remaining)


def _hosts_that_left(stored: Stored, reports: Reports) -> frozenset[str]:
    """Return the hosts that have a report for the stored generation, but are not among its hosts.

    Hosts that an earlier change removed from the topology are ignored, because they may never respond.
    """
    if not stored.hosts:  # The topology runs on any host, so no host has left it.
        return frozenset()
    reporting = frozenset(host for host, report in reports.items() if report.generation == stored.generation)
    return reporting - stored.hosts


def _host_progress(host: str, affected: _AffectedHosts, reports: Reports, generation: int) -> HostProgress:
    if host in affected.absent:
        reason = "the host is off for maintenance, and makes the change when it returns"
        return HostProgress(host=host, state=OperationState.DONE, reason=reason, absent=True)
    report = _silence(generation) if host in affected.silent else reports.get(host)
    if host in affected.left:
        return _removal_progress(host, report, generation)
    return _apply_progress(host, report, generation)


def _combine_progress(local_view: OperationView, affected: _AffectedHosts, reports: Reports) -> OperationView:
    hosts = sorted(affected.hosts | affected.left)
    others = tuple(_host_progress(host, affected, reports, local_view.generation) for host in hosts)
    states = {progress.state for progress in others}
    if affected.here:
        states.add(local_view.state)
    errors = local_view.errors if affected.here else ()
    errors += tuple(
        f"{progress.host}: {progress.reason}"
        for progress in others
        if progress.state is OperationState.FAILED
    )
    state = _overall_state(states)
    is_busy_here = affected.here and local_view.state not in FINISHED
    step = local_view.step if is_busy_here else state.value
    if state in FINISHED and _has_unstored_reports(affected, reports, local_view.generation):
        state = OperationState.RUNNING
        step = "storing the reports"
    # A step that only says "running" is replaced by the names of the hosts that are still at work.
    if state is OperationState.RUNNING and step == OperationState.RUNNING.value:
        running_hosts = [progress.host for progress in others if progress.state is OperationState.RUNNING]
        step = "waiting for " + ", ".join(running_hosts)
    return local_view.model_copy(update={"state": state, "errors": errors, "step": step, "hosts": others})


def _has_unstored_reports(affected: _AffectedHosts, reports: Reports, generation: int) -> bool:
    awaited = (affected.hosts - affected.absent) & reports.keys()
    return any(reports[host].stored < generation <= reports[host].generation for host in awaited)


def _overall_state(states: set[OperationState]) -> OperationState:
    """Combine the states of the hosts. Running overrides failed, and failed overrides done."""
    if OperationState.RUNNING in states:
        return OperationState.RUNNING
    if OperationState.FAILED in states:
        return OperationState.FAILED
    return OperationState.DONE


def _silence(generation: int) -> Report:
    reason = (
        "the host does not reply, so the topology may not be running. Start the host and its daemon, or move "
        "the topology to another host"
    )
    return Report(generation, "failed", reason)


def _apply_progress(host: str, report: Report | None, generation: int) -> HostProgress:
    if report is None or report.generation < generation:
        return HostProgress(
            host=host, state=OperationState.RUNNING, reason="the host has not reported its status yet"
        )
    final_states = {"in-sync": OperationState.DONE, "failed": OperationState.FAILED}
    state = final_states.get(report.status, OperationState.RUNNING)
    return HostProgress(host=host, state=state, reason=report.reason)


def _removal_progress(host: str, report: Report | None, generation: int) -> HostProgress:
    """Return the progress of a host that must remove a topology.

    The removal counts as done if the host has deleted its status report, or has reported on a newer version
    of the topology.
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
