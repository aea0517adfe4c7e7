"""Define the ovsdbapp commands that create, update and delete bridges."""

from typing import Any

from vswitchctl.drivers.ovsdb.bridge_settings import (
    DISABLED_FEATURES,
    MAC_AGEING,
    OPENFLOW_VERSIONS,
    bridge_config,
)
from vswitchctl.drivers.ovsdb.commands import ChangeCommand, RowIndex
from vswitchctl.drivers.ovsdb.port_qos import row_owner
from vswitchctl.drivers.ovsdb.sflow import write_sflow
from vswitchctl.drivers.ovsdb.transaction import Command
from vswitchctl.errors import Conflict
from vswitchctl.model.state.resources import OWNER_KEY, OvsBridgeSpec, Owner, carries_bond, carries_tunnels

RECONNECT_MILLISECONDS = 1000
"""A bridge tries to reach its controller at this interval, which is the shortest that Open vSwitch allows.

`controller_attempts.py` handles the version that ignores it at first.
"""


def lacks_own_versions(row: Any) -> bool:
    return bool(row.protocols) and not OPENFLOW_VERSIONS.issubset(row.protocols)


def _allow_own_versions(row: Any) -> None:
    if lacks_own_versions(row):
        row.protocols = sorted({*row.protocols, *OPENFLOW_VERSIONS})


class AllowOwnVersionsCommand(Command):
    """Adds the daemon's OpenFlow versions to the managed bridges, and changes nothing else."""

    def run_idl(self, txn: Any) -> None:
        for row in self.api.tables["Bridge"].rows.values():
            if row_owner(row) is not None:
                _allow_own_versions(row)


class DeleteBridgeCommand(ChangeCommand):
    """Deletes a managed bridge with its ports, unless another program owns one of the ports."""

    def write(self, rows: RowIndex, name: str) -> None:
        row = rows.bridges.get(name)
        if row is None:
            return
        self.require_owned(row, f"bridge '{name}'")
        row.verify("ports")
        ports = [(port, port_row) for port, (port_row, bridge) in rows.ports.items() if bridge is row]
        foreign = sorted(port for port, port_row in ports if port != name and row_owner(port_row) is None)
        if foreign:
            raise Conflict(
                (
                    f"cannot delete bridge '{name}', because it has ports that vswitchctl does not manage: "
                    f"{', '.join(foreign)}"
                ),
                "move or delete these ports, so that the daemon can delete the bridge",
            )
        for port, _ in ports:
            rows.delete_port(port)
        rows.root.delvalue("bridges", row)
        row.delete()
        del rows.bridges[name]


class SetBridgeCommand(ChangeCommand):
    """Creates a bridge, or corrects the settings of a managed bridge."""

    def write(self, rows: RowIndex, name: str) -> None:
        spec: OvsBridgeSpec = self.change.desired
        row = rows.bridges.get(name)
        if row is None:
            rows.require_free(name)
            row = _insert_bridge(rows, name)
        else:
            self.require_owned(row, f"bridge '{name}'")
            row.verify("other_config")
            self.set_columns(row, **dict.fromkeys(DISABLED_FEATURES, False))
            _allow_own_versions(row)
        _set_controller(rows, row, spec.listens or spec.controller, spec.owner)
        row.datapath_type = spec.datapath_type
        row.fail_mode = ["secure"]
        row.external_ids = {**row.external_ids, OWNER_KEY: spec.owner.text}
        row.other_config = {**row.other_config, **bridge_config(spec.owner, name, spec.dpid)}
        if carries_bond(spec.owner, name):
            row.other_config = {**row.other_config, MAC_AGEING: str(spec.mac_ageing)}
        if carries_tunnels(spec.owner):
            row.other_config = {**row.other_config, "hwaddr": spec.hwaddr}
        # This call is last, so that a foreign sFlow row does not prevent the repair of other settings.
        write_sflow(rows.insert, row, spec)


def _set_controller(rows: RowIndex, bridge: Any, target: str, owner: Owner) -> None:
    """Make `target` the only controller of a bridge. An empty `target` removes all controllers.

    The target is a user's controller, or an address at which the bridge listens for another host's daemon.
    """
    controllers = [controller for controller in bridge.controller if controller.target == target]
    if target and not controllers:
        controllers = [rows.insert("Controller", target=target, max_backoff=[RECONNECT_MILLISECONDS])]
    for controller in controllers:
        controller.external_ids = {OWNER_KEY: owner.text}
    bridge.controller = controllers[:1]


def _insert_bridge(rows: RowIndex, name: str) -> Any:
    """Add a bridge with its local port, and return the bridge's row."""
    interface = rows.insert_interface(name)
    interface.type = "internal"
    port = rows.insert("Port", name=name, interfaces=[interface], qos=[])
    bridge = rows.insert("Bridge", name=name, ports=[port], external_ids={}, other_config={}, controller=[])
    bridge.sflow = []
    rows.root.addvalue("bridges", bridge)
    rows.bridges[name] = bridge
    rows.ports[name] = (port, bridge)
    return bridge
