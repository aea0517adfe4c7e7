"""Run the health checks of this host, and tell the reconcile loop which targets have failed."""

import logging
import threading
from collections.abc import Callable, Mapping
from ipaddress import IPv4Address
from pathlib import Path
from typing import Final

from vswitchctl.errors import ApplyError
from vswitchctl.features.nat.health_checks.prober import Prober
from vswitchctl.features.nat.health_checks.results import (
    TARGET_STATES,
    ProbeResult,
    TargetState,
    load_failures,
    save_failures,
)
from vswitchctl.model.entity_id import EntityId
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.state.target_probes import ProbeKey, TargetProbe
from vswitchctl.model.views.events import EventKind, FieldValue, NewEvent
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.snapshot import FAILED_PROBES, Snapshot, SubmittedFacts
from vswitchctl.reconcile.workers import PassWorker, query
from vswitchctl.runtime.differences import only_keys
from vswitchctl.runtime.logs import about

LOG = logging.getLogger(__name__)

BATCH_INTERVAL: Final = 0.1
"""The worker collects changes for this many seconds, so that many results cause only one reconcile pass."""


@query
def _has_read_host(_: LoopHandle, snapshot: Snapshot) -> bool:
    return snapshot.last_pass.ovs is not None


class TargetMonitor(PassWorker):
    """A thread-safe worker that keeps the compiled probes running, and publishes their results."""

    reads = ("last_pass.desired.target_probes", _has_read_host, TARGET_STATES, FAILED_PROBES)

    def __init__(self, loop: LoopHandle, state_dir: Path, record_event: Callable[[NewEvent], object]) -> None:
        super().__init__("health checks of targets", self._update, loop, BATCH_INTERVAL)
        self._state_dir = state_dir
        self._record = record_event
        self._prober: Prober | None = None
        self._lock = threading.Lock()
        self._states: dict[ProbeKey, TargetState] = {}
        self._last_results: dict[ProbeKey, ProbeResult] = {}
        self._saved = frozenset[ProbeKey]()

    def start(self) -> None:
        """Start the worker with the failures that the daemon has restored."""
        restored = self._read_inputs().fact(TARGET_STATES)
        self._states = dict(restored)
        self._saved = frozenset(restored)
        super().start()

    def close(self) -> None:
        """Stop the worker and its probes."""
        super().close()
        self._set_probes({})

    def _record_result(self, key: ProbeKey, result: ProbeResult) -> None:
        with self._lock:
            state = self._states.get(key)
            if state is None:
                return
            self._states[key] = state.after(self._last_results.get(key), result)
            self._last_results[key] = result
            if self._states[key] != state:
                self.wake()

    def _set_probes(self, probes: Mapping[ProbeKey, TargetProbe]) -> None:
        with self._lock:
            self._states = {key: self._states.get(key, TargetState()) for key in probes}
            self._last_results = only_keys(self._last_results, probes)
        if probes:
            self._prober = self._prober or Prober(self._record_result)
            self._prober.set_probes(probes)
        elif self._prober is not None:
            self._prober.close()
            self._prober = None

    def _update(self) -> None:
        snapshot = self._read_inputs()
        if not snapshot.fact(_has_read_host):
            return  # Keep the saved failures until the first reconcile pass has listed the probes.
        probes = snapshot.last_pass.desired.target_probes
        self._set_probes(probes)
        with self._lock:
            states = dict(self._states)
        failures = {key: state.failure for key, state in states.items() if state.failure}
        failed = frozenset(failures)
        failed_before = snapshot.fact(FAILED_PROBES)
        self._loop.submit(TARGET_STATES, states)
        self._loop.submit(FAILED_PROBES, failed)
        failed_or_recovered = failed ^ failed_before
        for key in sorted(failed_or_recovered & states.keys()):
            self._record_event(key, Owner(key.topology, EntityId(probes[key].entity)), states[key].failure)
        if failed != self._saved:
            try:
                save_failures(self._state_dir, failures)
            except OSError as error:
                raise ApplyError(f"cannot save the failed targets for the next start: {error}") from error
            self._saved = failed

    def _record_event(self, key: ProbeKey, owner: Owner, failure: str) -> None:
        target = f"{IPv4Address(key.address)}:{key.port}"
        outcome = f"fails its health check: {failure}" if failure else "passes its health check again"
        message = f"target {target} of router {key.router} {outcome}"
        LOG.info("%s", message, extra=about(owner))
        kind = EventKind.TARGET_FAILED if failure else EventKind.TARGET_RECOVERED
        fields: dict[str, FieldValue] = {"target": target, "check": key.check}
        self._record(NewEvent(kind, message, key.topology, owner.entity, fields))


def restore_failures(state_dir: Path) -> SubmittedFacts:
    """Return the failures that the previous daemon saved, so that a restart enables no failed target."""
    states = {key: TargetState(failure=failure) for key, failure in load_failures(state_dir).items()}
    return {TARGET_STATES: states, FAILED_PROBES: frozenset(states)} if states else {}
