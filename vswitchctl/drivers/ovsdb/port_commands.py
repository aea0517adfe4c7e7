"""Define the ovsdbapp commands that create, update and delete ports, with their interfaces and QoS rows."""

from collections.abc import Sequence
from typing import Any

from vswitchctl.drivers.ovsdb.bonds import set_bond
from vswitchctl.drivers.ovsdb.commands import (
    ChangeCommand,
    IndexRowsCommand,
    RowIndex,
    interface_names,
    not_managed,
)
from vswitchctl.drivers.ovsdb.port_qos import holds_queues, optional_value, row_owner
from vswitchctl.drivers.ovsdb.transaction import Command
from vswitchctl.drivers.ovsdb.tunnel_bfd_cfm_settings import (
    HEARTBEAT,
    bfd_settings,
    has_veth_bfd,
    port_options,
)
from vswitchctl.drivers.ovsdb.vifs import adopt_libvirt_port, restore_libvirt_port, set_vif
from vswitchctl.errors import Conflict
from vswitchctl.model.state.resources import OWNER_KEY, OvsPortSpec, PortKey
from vswitchctl.runtime.differences import without_keys
from vswitchctl.shell_words import shell_word


class DeletePortCommand(ChangeCommand):
    """Deletes a switch port that vswitchctl manages.

    If libvirt created the port, the port is moved back to its original bridge instead.
    """

    def write(self, rows: RowIndex, key: PortKey) -> None:
        if key.name not in rows.ports:
            return
        row, bridge = rows.ports[key.name]
        if bridge is not rows.bridges.get(key.bridge) or bridge is None:
            return
        self.require_owned(row, f"port '{key.name}'")
        remaining = without_keys(rows.bridges, rows.bridges_to_delete)
        former_bridge = restore_libvirt_port(row, bridge, remaining)
        if former_bridge is not None:
            rows.ports[key.name] = (row, former_bridge)
            return
        bridge.delvalue("ports", row)
        rows.delete_port(key.name)


class SetPortCommand(ChangeCommand):
    """Creates or updates a switch port. If libvirt has created the port, vswitchctl takes it over."""

    def write(self, rows: RowIndex, key: PortKey) -> None:
        spec: OvsPortSpec = self.change.desired
        if key.name not in rows.ports:
            _insert_port(rows, key, spec)
            return
        row, bridge = rows.ports[key.name]
        if spec.vif is not None and row_owner(row) is None and key.bridge in rows.bridges:
            _require_own_qos(row, spec)  # Fail early if another program has set the port's QoS.
            adopt_libvirt_port(row, spec, bridge, rows.bridges[key.bridge])
            bridge = rows.bridges[key.bridge]
            rows.ports[key.name] = (row, bridge)
        else:
            self.require_owned(row, f"port '{key.name}'")
        if bridge is not rows.bridges.get(key.bridge):
            raise Conflict(
                f"port '{key.name}' is on another bridge",
                "wait until the daemon has removed the port from the other bridge and moved it",
            )
        _require_own_qos(row, spec)
        # Remove any VLAN settings, because a managed port must have none.
        row.tag = []
        row.trunks = []
        row.vlan_mode = []
        rows.qos.set_qos(row, bridge, spec)
        row.external_ids = {**row.external_ids, OWNER_KEY: spec.owner.text}
        interfaces = _replace_interfaces(rows, row, key, spec)
        set_bond(row, spec.bond)
        if spec.number:
            interfaces[0].ofport_request = [spec.number]
        for interface in interfaces:
            _set_interface(interface, spec)


class ClearQueuesCommand(Command):
    """Clears the QoS of managed ports, so that Open vSwitch deletes the queues of their devices."""

    def __init__(self, index: IndexRowsCommand, names: Sequence[str]) -> None:
        super().__init__(index.api)
        self._index = index
        self._names = names

    def run_idl(self, txn: Any) -> None:
        for name in self._names:
            port, _ = self._index.result.ports.get(name, (None, None))
            if port is not None and holds_queues(port):
                self.api.db_clear("Port", port.uuid, "qos").run_idl(txn)
        # Add a dummy operation, because the library `ovs` would not send an empty transaction.
        txn.add_op({"op": "comment", "comment": "vswitchctl: delete the queues of ports"})


class DeleteUnusedQosCommand(Command):
    """Deletes vswitchctl's QoS rows that are no longer in use. This command runs after the port changes."""

    def __init__(self, index: IndexRowsCommand) -> None:
        super().__init__(index.api)
        self._index = index

    def run_idl(self, txn: Any) -> None:
        rows: RowIndex = self._index.result
        rows.qos.sweep(rows.bridges.values(), [port for port, _ in rows.ports.values()])


def _insert_port(rows: RowIndex, key: PortKey, spec: OvsPortSpec) -> None:
    bridge = rows.bridges.get(key.bridge)
    if bridge is None:
        raise Conflict(f"bridge '{key.bridge}' does not exist", "see the error of that bridge for the cause")
    if row_owner(bridge) is None:
        raise not_managed(f"bridge '{key.bridge}'")
    for name in {key.name, *interface_names(key, spec)}:
        rows.require_free(name)
    interfaces = [rows.insert_interface(name) for name in interface_names(key, spec)]
    interfaces[0].ofport_request = [spec.number or rows.numbering.give(key, spec.owner)]
    for interface in interfaces:
        _set_interface(interface, spec, new=True)
    row = rows.insert("Port", name=key.name, interfaces=interfaces)
    if spec.bond is not None:
        row.other_config = {}
        row.bond_mode = []
        row.lacp = []
        set_bond(row, spec.bond)
    row.external_ids = {OWNER_KEY: spec.owner.text}
    row.qos = []
    rows.qos.set_qos(row, bridge, spec)
    bridge.addvalue("ports", row)
    rows.ports[key.name] = (row, bridge)


def _replace_interfaces(rows: RowIndex, port: Any, key: PortKey, spec: OvsPortSpec) -> list[Any]:
    """Give a Port row exactly the interfaces that `spec` names, and return them. Existing rows are reused."""
    existing = {interface.name: interface for interface in port.interfaces}
    interfaces = []
    for name in interface_names(key, spec):
        if name in existing:
            existing[name].verify("external_ids")
        elif name != key.name:
            rows.require_free(name)
        interfaces.append(existing.get(name) or rows.insert_interface(name))
    if {interface.uuid for interface in port.interfaces} != {interface.uuid for interface in interfaces}:
        port.interfaces = interfaces
    return interfaces


def _require_own_qos(row: Any, spec: OvsPortSpec) -> None:
    """Raise Conflict if a port needs queues, but already has a QoS row that another program created."""
    qos = optional_value(row.qos)
    if spec.queues is not None and qos is not None and row_owner(qos) is None:
        raise Conflict(
            (
                f"port '{row.name}' has a QoS record ({qos.type or 'no type'}) that vswitchctl did not "
                "create, so the port gets no queues. A port can have only one QoS record. Without "
                "queues, the guaranteed and maximum rates are not enforced"
            ),
            f"if you do not need that QoS record, run: ovs-vsctl clear Port {shell_word(row.name)} qos",
        )


def _set_interface(row: Any, spec: OvsPortSpec, *, new: bool = False) -> None:
    """Write a port's settings to its Interface row. Pass `new=True` for a newly inserted row."""
    for column, value in (("type", spec.type), ("options", port_options(spec))):
        if value or not new:  # The columns of a new row are empty already.
            setattr(row, column, value)
    bfd = bfd_settings(spec)
    if bfd is not None:
        row.bfd = bfd
    elif has_veth_bfd(getattr(row, "bfd", {})):  # A new row has no such attribute yet.
        row.bfd = {}
    if spec.heartbeat is not None:
        row.cfm_mpid = [spec.heartbeat]
        row.other_config = HEARTBEAT
    row.external_ids = set_vif({} if new else row.external_ids, spec)
