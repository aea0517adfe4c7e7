"""Check the health of the vswitchctl daemon and of Open vSwitch on this host."""

from collections.abc import Callable, Iterator
from functools import partial
from typing import Final

from vswitchctl.diagnostics.health.check import Check, HealthSnapshot
from vswitchctl.diagnostics.health.feature_hooks import HealthSources
from vswitchctl.drivers.ovsdb.ovs_locations import start_command
from vswitchctl.drivers.unixctl import Unixctl
from vswitchctl.errors import Unreachable
from vswitchctl.model.faults import Fault
from vswitchctl.model.views.health import (
    Blockage,
    Health,
    host_cause,
    processes_cause,
    switch_cause,
)
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.runtime.worker import failing_tasks
from vswitchctl.settings import Settings

SWITCH_TIMEOUT: Final = scaled(2.5)
"""ovs-vswitchd counts as stopped if it does not reply within this many seconds."""


def list_checks(sources: HealthSources, process_problems: Callable[[], tuple[str, ...]]) -> list[Check]:
    """Return the health checks for this host's daemon and for Open vSwitch.

    `process_problems` returns a message for each supervised process that keeps failing.
    """
    return [
        Check(partial(_observe_host, sources, process_problems), ("host",), order=10),
        # Do not cache this check, so that callers notice at once when Open vSwitch stops.
        Check(partial(_observe_switch, sources), ("switch",), is_cached=False, order=20),
    ]


def _observe_host(
    sources: HealthSources, process_problems: Callable[[], tuple[str, ...]], snapshot: HealthSnapshot
) -> Iterator[Fault]:
    host = snapshot.host
    problems = [*process_problems(), *failing_tasks()]
    if sources.loop.snapshot().hang:
        problems.append("its reconcile loop hangs")
    if not problems:
        yield Fault(kind="host", name=host, severity=Health.OK)
        return
    yield Fault(
        kind="host",
        name=host,
        severity=Health.DEGRADED,
        reason=f"host {host} has a problem: {'; '.join(problems)}",
        remedy=f"Show the details: vswitchctl doctor --host {host}",
        cause=processes_cause(host),
        explained_by=(switch_cause(host), host_cause(host)),
    )


def _observe_switch(sources: HealthSources, snapshot: HealthSnapshot) -> Iterator[Fault]:
    """Yield a health report for Open vSwitch and for each local bridge.

    A bridge always has the same health as Open vSwitch.
    """
    switch = _switch_health(sources, snapshot)
    yield switch
    for name, bridge in snapshot.last_pass.desired.ovs.bridges.items():
        if _is_local(sources, name):
            yield switch._replace(
                topology=bridge.owner.topology, entity=bridge.owner.entity, name="", ports=(), blocks=()
            )


def _switch_health(sources: HealthSources, snapshot: HealthSnapshot) -> Fault:
    host = snapshot.host
    settings = sources.settings()
    switch = partial(Fault, kind="switch", name="Open vSwitch", cause=switch_cause(host))
    try:
        Unixctl(settings.ovs_rundir, SWITCH_TIMEOUT)("version")
    except Unreachable as error:
        ports = [key for key in snapshot.last_pass.desired.ovs.ports if _is_local(sources, key.bridge)]
        return switch(
            severity=Health.DOWN,
            reason=f"ovs-vswitchd is stopped on host {host}, so its bridges forward no new traffic"
            f" ({error.message})",
            remedy=_restart_remedy(host, settings),
            ports=tuple(key.name for key in ports),
            blocks=tuple(Blockage(bridge=key.bridge, port=key.name) for key in ports),
        )
    if sources.loop.ovs.connected:
        return switch(severity=Health.OK)
    return switch(
        severity=Health.DEGRADED,
        reason=f"ovsdb-server does not reply on host {host}, so traffic continues but no port can change",
        remedy=_restart_remedy(host, settings),
    )


def _restart_remedy(host: str, settings: Settings) -> str:
    command = start_command(settings.ovs_remote)
    return f"If the process exists but hangs, end it. Then start Open vSwitch on host {host}: {command}"


def _is_local(sources: HealthSources, bridge: str) -> bool:
    """Check that the bridge is on this host, and not on a remote switch that this host manages."""
    return sources.loop.at(bridge) is sources.loop
