"""Keep sFlow working when the host's routes or addresses change, and report a collector without a route."""

from collections.abc import Mapping

from vswitchctl.features.sflow.routes import describe_missing_routes, find_source_address
from vswitchctl.model.state.resources import carries_bond
from vswitchctl.reconcile.feature_hooks import RuntimeHooks
from vswitchctl.reconcile.host_setting import HostSetting, Problem, SettingInputs, Wanted
from vswitchctl.reconcile.passes import Pass, PassChanges
from vswitchctl.reconcile.protocol import Ovs


class CollectorRoutes(HostSetting[str, tuple[str, ...]]):
    """Makes Open vSwitch reconnect to the collectors of each bridge when the routes to them change.

    Open vSwitch disables sFlow if it has no route to a collector, as is common while the host boots.
    """

    name = "the source addresses of sFlow"
    check_interval = 5.0

    def __init__(self, ovs: Ovs) -> None:
        self._ovs = ovs

    def desired(self, inputs: SettingInputs) -> dict[str, Wanted[tuple[str, ...]]]:
        # The bridge of a bond is skipped, because it has the same collectors as the bridge that it serves.
        return {
            name: Wanted(tuple(bridge.sflow.targets), bridge.owner)
            for name, bridge in inputs.desired.ovs.bridges.items()
            if bridge.sflow and not carries_bond(bridge.owner, name)
        }

    def apply(
        self, difference: Mapping[str, tuple[str, ...] | None], inputs: SettingInputs
    ) -> dict[str, Problem]:
        collectors = {bridge: targets or () for bridge, targets in difference.items()}
        sources = {target: find_source_address(target) for target in set[str]().union(*collectors.values())}
        if sources:
            self._ovs.set_sflow_sources(sources)
        problems = {}
        for bridge, targets in collectors.items():
            missing = [target for target in targets if not sources[target]]
            if missing:
                problems[bridge] = Problem("in-sync", str(describe_missing_routes(missing)))
        return problems

    def may_have_drifted(self, before: Pass, after: Pass, pass_changes: PassChanges) -> bool:
        return bool(pass_changes.changes)


HOOKS = RuntimeHooks(settings=lambda context: [CollectorRoutes(context.ovs)])
