"""Repair the ports that another program has blocked, as with `ovs-ofctl mod-port BRIDGE PORT no-forward`.

That setting is not in the database of Open vSwitch. It is read when the bridge's flows may have changed too.
"""

from functools import partial

from vswitchctl.drivers.openflow import OpenFlowDriver
from vswitchctl.drivers.openflow.port_config import read_blocked_ports, unblock_port
from vswitchctl.errors import RetryableError
from vswitchctl.model.state.changes import Action, Change, Kind
from vswitchctl.model.state.resources import DesiredState, ObservedOvs
from vswitchctl.reconcile.flow_pass import FlowPass


class BlockedPorts:
    """Remembers the bridges whose ports have been checked. Only `suspect` is thread-safe."""

    def __init__(self, openflow: OpenFlowDriver) -> None:
        self._openflow = openflow
        self._checked = set[str]()

    def suspect(self, bridge: str) -> None:
        self._checked.discard(bridge)

    def repair(self, desired: DesiredState, ovs: ObservedOvs, flows: FlowPass) -> list[Change]:
        """Unblock the ports of the suspected bridges, and return the repairs that would undo manual changes.

        The other repairs and their failures are recorded in `flows`.
        """
        bridges = flows.updated_bridges()
        self._checked.intersection_update(bridges)
        kept = []
        for bridge in sorted(bridges - self._checked):
            self._checked.add(bridge)  # This comes first, so that a suspicion during the check is kept.
            try:
                kept += self._repair_bridge(bridge, desired, ovs, flows)
            except RetryableError as error:
                flows.record_failure(bridge, str(error))
                self.suspect(bridge)
        return kept

    def _repair_bridge(
        self, bridge: str, desired: DesiredState, ovs: ObservedOvs, flows: FlowPass
    ) -> list[Change]:
        ports = desired.ovs.ports
        keys = {number: key for key, number in ovs.ofports.items() if key.bridge == bridge and key in ports}
        kept = []
        for port in self._openflow.ask(bridge, read_blocked_ports):
            key = keys.get(port.number)
            if key is None:
                continue
            spec = ports[key]
            reason = f"blocked with {port.settings}"
            change = Change(
                Kind.PORT, Action.CHANGE, key, spec.owner, desired=spec, observed=spec, reason=reason
            )
            if flows.manual.is_manual(change, desired):
                kept.append(change)
                self.suspect(bridge)
                continue
            error = self._openflow.ask(bridge, partial(unblock_port, port=port))
            flows.pass_changes.changes.append(change)
            if error:
                flows.failures[spec.owner] = f"port '{key.name}' stays {reason}: {error}"
                self.suspect(bridge)
        return kept
