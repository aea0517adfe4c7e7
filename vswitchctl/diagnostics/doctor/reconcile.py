"""Report topologies that do not compile, refused flows and settings, hanging loops and failing tasks.

A background task is reported after three failures in a row, and expected errors must also have lasted 20
seconds.
"""

import time
from collections.abc import Iterator
from contextlib import suppress

from vswitchctl.errors import VswitchctlError
from vswitchctl.model.faults import Fault
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.state.resources import whole_topology
from vswitchctl.model.views.health import Health, processes_cause
from vswitchctl.reconcile.flow_dry_run import refused_flows
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.watchdog import REMEDY
from vswitchctl.runtime.grouping import without_duplicates
from vswitchctl.runtime.worker import failing_tasks
from vswitchctl.shell_words import DAEMON_LOG


def compile_faults(loop: LoopHandle) -> Iterator[Fault]:
    """Yield an error for each topology that does not compile, on this host or on a remote switch."""
    for name, outcome in sorted(loop.snapshot().last_pass.outcomes.items()):
        reason = outcome.failures.get(whole_topology(name))
        if reason is not None:
            yield Fault(
                area="daemon",
                check="compiler",
                severity=Health.DOWN,
                topology=name,
                reason=(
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


def refusal_faults(loop: LoopHandle, intent: Intent) -> list[Fault]:
    """Return an error for the flows that Open vSwitch refused to install."""
    faults = []
    # Ignore errors here, because an unreachable switch is reported separately.
    with suppress(VswitchctlError), loop.paused():
        for name, stored in sorted(intent.items()):
            for refused in refused_flows(loop, stored):
                entity, source = refused.entities[0]
                fault = Fault(
                    area="switch",
                    check="refused flows",
                    severity=Health.DOWN,
                    reason=refused.found,
                    remedy=refused.remedy,
                    topology=name,
                    entity=entity,
                    source=source,
                )
                faults.append(fault)
    return faults


def setting_faults(loop: LoopHandle) -> Iterator[Fault]:
    """Yield the warnings of the host's settings, such as connection limits that cannot be set."""
    for attempt in loop.snapshot().settings.values():
        warnings = (problem.warning for problem in attempt.problems.values() if problem.warning)
        for warning in without_duplicates(warnings):
            yield Fault(area="switch", severity=Health.DEGRADED, **warning._asdict())


def task_faults(host: str) -> Iterator[Fault]:
    """Yield a warning for each background task of this daemon that keeps failing."""
    for problem in failing_tasks():
        yield Fault(
            area="daemon",
            check="background tasks",
            severity=Health.DEGRADED,
            reason=problem,
            remedy=f"the daemon retries the task. To find the cause, read its log, which is {DAEMON_LOG}",
            cause=processes_cause(host),
        )


def hang_faults(loop: LoopHandle) -> Iterator[Fault]:
    """Yield an error for each reconcile loop that hangs, on this host or for a remote switch."""
    for host, hang in loop.hangs().items():
        yield Fault(
            area="daemon",
            check="reconcile loop",
            severity=Health.DOWN,
            remedy=REMEDY,
            reason=f"{host}: {hang.reason} (no progress for {time.monotonic() - hang.since:.0f} seconds)",
        )
