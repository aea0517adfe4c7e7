"""Keep sFlow working when the host's routes or addresses change, and report a collector without a route."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from vswitchctl.features.sflow.routes import describe_missing_routes, find_source_address
from vswitchctl.model.state.resources import Owner, Remark, carries_bond
from vswitchctl.reconcile.feature_hooks import RuntimeHooks
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.host_state import EntityStatus, StatusInputs
from vswitchctl.reconcile.passes import Pass, PassChanges, Watcher
from vswitchctl.reconcile.snapshot import Fact
from vswitchctl.worker import Worker

ROUTE_INTERVAL: Final = 5.0
"""The seconds between two lookups of the routes to the collectors."""

ROUTE_WARNINGS: Final = Fact[Mapping[Owner, Remark]]("bridges without a route to an sFlow collector", {})


class CollectorRoutes(Worker, Watcher):
    """A worker that makes Open vSwitch reconnect to the collectors when the routes to them change.

    Open vSwitch disables sFlow if it has no route to a collector, as is common while the host boots.
    """

    def __init__(self, loop: LoopHandle) -> None:
        super().__init__("follow the routes to the sFlow collectors", self._update)
        self._loop = loop

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        """Wake the worker if a bridge uses sFlow or has just stopped using it."""
        if any(bridge.sflow for state in (before, after) for bridge in state.desired.ovs.bridges.values()):
            self.wake()

    def _update(self) -> float | None:
        """Look up the routes, and return the seconds until the next lookup, or None without sFlow."""
        snapshot = self._loop.snapshot()
        bridges = snapshot.last_pass.desired.ovs.bridges.items()
        # The bridge of a bond is skipped, because its warning would hide a fault of the uplink.
        collectors = {
            bridge.owner: bridge.sflow.targets
            for name, bridge in bridges
            if bridge.sflow and not carries_bond(bridge.owner, name)
        }
        sources = {text: find_source_address(text) for text in set[str]().union(*collectors.values())}
        if sources and self._loop.ovs.connected:
            self._loop.ovs.set_sflow_sources(sources)
        warnings = {
            owner: Remark("in-sync", describe_missing_routes(missing))
            for owner, targets in collectors.items()
            if (missing := [target for target in targets if not sources[target]])
        }
        if warnings != snapshot.fact(ROUTE_WARNINGS):
            self._loop.submit(ROUTE_WARNINGS, warnings)
        return ROUTE_INTERVAL if sources else None


def report_missing_routes(inputs: StatusInputs) -> EntityStatus:
    """Return a warning for each bridge whose samples cannot reach a collector."""
    warnings = ROUTE_WARNINGS.value_in(inputs.facts)
    return {}, {owner: remark for owner, remark in warnings.items() if owner.topology in inputs.intent}


HOOKS = RuntimeHooks(
    workers=lambda context: [CollectorRoutes(context.loop)], status_reporter=lambda: report_missing_routes
)
