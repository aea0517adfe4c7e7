"""Create the health monitor of a host, with all observers."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress

from vswitchctl.diagnostics.health import processes, routing, services, underlay
from vswitchctl.diagnostics.health.monitor import HealthMonitor
from vswitchctl.diagnostics.health.observer import HealthSources, HostSnapshot
from vswitchctl.errors import Unreachable
from vswitchctl.model.state.intent import Intent


def create_monitor(
    sources: HealthSources,
    read_intent: Callable[[], Intent],
    process_problems: Callable[[], tuple[str, ...]],
) -> HealthMonitor:
    """Return a monitor that observes every kind of part."""
    loop = sources.loop

    def snapshot() -> HostSnapshot:
        intent: Intent = {}
        with suppress(Unreachable):  # The sync status and doctor report a database that was never read.
            intent = {name: stored for name, stored in read_intent().items() if stored.concerns(loop.host)}
        return HostSnapshot(loop.host, intent, loop.snapshot().last_pass)

    observers = [
        *processes.observers(sources, process_problems),
        *underlay.observers(sources),
        *routing.observers(sources),
        *services.observers(sources),
    ]
    return HealthMonitor(snapshot, observers)
