"""Reconcile passes and their outcomes, which a test controls."""

import threading

from vswitchctl.model.state.resources import Owner
from vswitchctl.reconcile.passes import Outcome, Pass, PassChanges, Watcher
from vswitchctl.reconcile.snapshot import Snapshot

BROKEN = {Owner("t", "nodes/a"): "it broke"}


class Passes:
    """What `Operations` asks of the loop, driven by hand."""

    def __init__(self) -> None:
        self.state = Snapshot()
        self.number = 0
        self.marked = 0
        self._changed = threading.Condition()

    def begun(self) -> int:
        return self.number

    def watch(self, watcher: Watcher) -> None:
        self.watcher = watcher

    def mark(self) -> None:
        self.marked += 1

    def snapshot(self) -> Snapshot:
        return self.state

    def wait(self, seen: Snapshot, timeout: float) -> Snapshot:
        with self._changed:
            self._changed.wait_for(lambda: self.state != seen, timeout)
        return self.state

    def begin(self) -> None:
        self.number += 1

    def publish(self, done: Pass) -> None:
        with self._changed:
            self.state = Snapshot(done)
            self._changed.notify_all()

    def end(self, *, stale: str = "", changes: int = 0, **outcomes: Outcome) -> None:
        before = self.state.last_pass
        self.publish(Pass(self.number, outcomes, stale=stale, changes=changes))
        self.watcher.passed(before, self.state.last_pass, PassChanges())


def outcome(generation: int = 1, *, gone: bool = False, failed: bool = False, waits: bool = False) -> Outcome:
    failures, pending = (BROKEN if failed else {}), (BROKEN if waits else {})
    return Outcome(generation, not failed and not waits, failures, pending, gone)
