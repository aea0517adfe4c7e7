"""Repair the ports that another program has blocked, as with `ovs-ofctl mod-port BRIDGE PORT no-forward`.

That setting is not in the database of Open vSwitch. It is read when the bridge's flows may have changed too.
"""

from __future__ import annotations

from functools import partial

from vswitchctl.drivers.openflow import OpenFlowDriver
from vswitchctl.drivers.openflow.port_config import unblock_ports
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

    def repair(self, desired: DesiredState, ovs: ObservedOvs, flows: FlowPass) -> None:
        """Unblock the ports of the suspected bridges, and record the repairs and the failures in `flows`."""
        bridges = flows.updated_bridges()
        self._checked.intersection_update(bridges)
        for bridge in sorted(bridges - self._checked):
            self._checked.add(bridge)  # This comes first, so that a suspicion during the check is kept.
            try:
                self._repair_bridge(bridge, desired, ovs, flows)
            except RetryableError as error:
                flows.record_failure(bridge, str(error))
                self.suspect(bridge)

    def _repair_bridge(self, bridge: str, desired: DesiredState, ovs: ObservedOvs, flows: FlowPass) -> None:
        ports = desired.ovs.ports
        keys = {number: key for key, number in ovs.ofports.items() if key.bridge == bridge and key in ports}
        unblocked = self._openflow.ask(bridge, partial(unblock_ports, numbers=keys))
        for number, (settings, error) in unblocked.items():
            key = keys[number]
            spec = ports[key]
            reason = f"blocked with {settings}"
            flows.pass_changes.changes.append(
                Change(Kind.PORT, Action.CHANGE, key, spec.owner, desired=spec, observed=spec, reason=reason)
            )
            if error:
                flows.failures[spec.owner] = f"port '{key.name}' stays {reason}: {error}"
                self.suspect(bridge)
