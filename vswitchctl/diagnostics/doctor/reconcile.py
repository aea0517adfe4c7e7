"""Report topologies that do not compile, reconcile loops that hang and background tasks that fail."""

from __future__ import annotations

import time
from collections.abc import Iterator

from vswitchctl.model.state.resources import whole_topology
from vswitchctl.model.views.doctor import FindingView
from vswitchctl.model.views.health import processes_cause
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.watchdog import REMEDY
from vswitchctl.runtime.worker import failing_tasks


def compile_findings(loop: LoopHandle) -> Iterator[FindingView]:
    """Yield an error for each topology that does not compile, on this host or on a remote switch."""
    for name, outcome in sorted(loop.snapshot().last_pass.outcomes.items()):
        reason = outcome.failures.get(whole_topology(name))
        if reason is not None:
            yield FindingView(
                area="daemon",
                check="compiler",
                level="error",
                topology=name,
                found=(
                    f"no changes are applied to topology '{name}', because it {reason}. The existing "
                    "devices and flows are kept"
                ),
                remedy=(
                    "undo the cause of the error. If the cause is a change to the topology, run "
                    f"'vswitchctl rollback {name}' or apply a corrected file. If the cause is a VM that "
                    "joined a network, stop that VM. As a last resort, destroy the topology. The "
                    "traceback is in the daemon's log"
                ),
            )


def task_findings(host: str) -> Iterator[FindingView]:
    """Yield a warning for each background task of this daemon that keeps failing."""
    for problem in failing_tasks():
        yield FindingView(
            area="daemon",
            check="background tasks",
            level="warning",
            found=problem,
            remedy="the daemon retries the task. To find the cause, read its log: journalctl -u vswitchctl",
            cause=processes_cause(host),
        )


def hang_findings(loop: LoopHandle) -> Iterator[FindingView]:
    """Yield an error for each reconcile loop that hangs, on this host or for a remote switch."""
    for host, hang in loop.hangs().items():
        yield FindingView(
            area="daemon", check="reconcile loop", level="error", remedy=REMEDY,
            found=f"{host}: {hang.reason} (no progress for {time.monotonic() - hang.since:.0f} seconds)",
        )  # fmt: skip
