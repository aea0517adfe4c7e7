"""Calculate what a reconcile pass would do, without changing the host."""

from vswitchctl.compiler.compile import Compiler
from vswitchctl.model.flow import FlowKey, FlowTable, FlowValue, PartedTable
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.state.resources import DesiredState, Facts, ObservedNetlink, ObservedOvs
from vswitchctl.pipeline.flow_kinds import Kind as FlowKind
from vswitchctl.reconcile.device_diff import WiringPlan
from vswitchctl.reconcile.diff import Delta, diff_flows
from vswitchctl.reconcile.flow_replica import FlowReplica
from vswitchctl.reconcile.host_state import Compile, HostState
from vswitchctl.topology.object_reuse import RepeatedReuse


class Preview:
    """Calculates changes without applying them, using the caches of a reconcile loop.

    Pause the loop while you use this object.
    """

    def __init__(self, state: HostState, replica: FlowReplica) -> None:
        self._state = state
        self._replica = replica
        self.reuse = RepeatedReuse()
        """Makes a proposed topology share the objects of the compiled one. This needs no pause."""
        self.probed: dict[str, tuple[float, set[FlowKind]]] = {}
        """The cached flow test results for each datapath, as (time of the test, accepted kinds of flows)."""

    def read_netlink(self, ovs: ObservedOvs) -> ObservedNetlink:
        """Read the kernel's network devices and the underlay's addresses and routes. Raises ApplyError."""
        return self._state.read_netlink(ovs)

    def facts(self, ovs: ObservedOvs, netlink: ObservedNetlink) -> Facts:
        """Return the host data that is needed to compile topologies, such as port numbers and VMs."""
        return self._state.facts(ovs, netlink)

    def system_datapath(self, ovs: ObservedOvs) -> bool:
        """Check whether bridges with the datapath 'auto' use the kernel datapath."""
        return self._state.system_datapath(ovs)

    def compile(
        self, intent: Intent, ovs: ObservedOvs, netlink: ObservedNetlink, *, planned: str
    ) -> DesiredState:
        """Compile the topologies into the host's desired devices and flows.

        The argument `planned` names the topology being previewed. Its result stays cached, because the user
        may apply it soon.
        """
        self._state.expect(planned)
        return self._state.compile(intent, ovs, netlink)

    def detach_compiler(self, compiler: Compiler, ovs: ObservedOvs, netlink: ObservedNetlink) -> Compile:
        """Return a replacement for `compile` that may run while the loop is not paused."""
        return self._state.detach_compiler(compiler, ovs, netlink)

    def diff_devices(self, desired: DesiredState, netlink: ObservedNetlink, ovs: ObservedOvs) -> WiringPlan:
        """Return the device changes that lead to the desired state."""
        return self._state.plan(desired.netlink, desired.ovs, netlink, ovs)

    def diff_flows(
        self, bridge: str, desired: PartedTable | None, observed: FlowTable | None
    ) -> Delta[FlowKey, FlowValue]:
        """Return the flow changes that a bridge needs.

        `desired` is None if the bridge will be deleted. `observed` is None if the bridge does not exist yet.
        """
        settled = None if observed is None else self._replica.settled(bridge)
        return diff_flows(desired, observed or {}, settled)

    def is_in_sync(self, bridge: str) -> bool:
        """Check whether a bridge's installed flows are known to match its desired flows."""
        return self._replica.settled(bridge) is not None
