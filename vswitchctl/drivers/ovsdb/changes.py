"""Write changes of bridges and ports into one OVSDB transaction. Refuses changes to foreign rows."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from vswitchctl.drivers.ovsdb.bonds import set_bond
from vswitchctl.drivers.ovsdb.observed_state import (
    BFD,
    HEARTBEAT,
    MAC_AGEING,
    OPENFLOW,
    Snapshot,
    bridge_config,
    port_options,
)
from vswitchctl.drivers.ovsdb.ofports import Numbering
from vswitchctl.drivers.ovsdb.port_qos import QosWriter, mark, only
from vswitchctl.drivers.ovsdb.vifs import adopt, give_back, set_vif
from vswitchctl.errors import Conflict, VswitchctlError
from vswitchctl.model.state.changes import Action, Change, Failure, Kind
from vswitchctl.model.state.resources import (
    OWNER_KEY,
    OvsBridgeSpec,
    OvsPortSpec,
    Owner,
    PortKey,
    carries_bond,
    carries_tunnels,
)

_ORDER: Final = {
    (Action.REMOVE, Kind.PORT): 0,
    (Action.REMOVE, Kind.BRIDGE): 1,
    (Action.CHANGE, Kind.BRIDGE): 2,
    (Action.ADD, Kind.BRIDGE): 2,
    (Action.CHANGE, Kind.PORT): 3,
    (Action.ADD, Kind.PORT): 3,
}
"""Dependency order: a port is removed before its bridge, and before another bridge gets one of its name."""


def in_order(changes: Sequence[Change]) -> list[Change]:
    """The changes in the order in which one transaction makes them."""
    return sorted(changes, key=lambda change: _ORDER[(change.action, change.kind)])


class ChangeWriter:
    """Writes changes into one transaction. `refused`: those that would touch foreign rows, with the reason.

    Every row that a decision depends on is verified, so that a concurrent edit makes the transaction retry.
    """

    def __init__(self, transaction: Any, tables: Any, snapshot: Snapshot) -> None:
        self.refused: list[Failure] = []
        self._transaction = transaction
        self._tables = tables
        self._root = next(iter(tables["Open_vSwitch"].rows.values()))
        self._bridges = dict(snapshot.bridges)
        self._ports: dict[str, tuple[Any, Any]] = dict(snapshot.ports)
        self._interfaces = set(snapshot.interfaces)
        self._qos = QosWriter(transaction, tables, snapshot.marked_qos)
        self._going: set[object] = set()
        self._numbering = Numbering(snapshot.observed.ofports)

    def write(self, changes: Sequence[Change]) -> None:
        """Write changes, sorted by `in_order`, and request confirmation by ovs-vswitchd (next_cfg)."""
        self._going = {c.key for c in changes if c.kind is Kind.BRIDGE and c.action is Action.REMOVE}
        self._interfaces -= _leaving(changes)
        for change in changes:
            try:
                self._write(change)
            except VswitchctlError as error:
                self.refused.append(Failure(change, str(error), retryable=True))
        self._qos.sweep(self._bridges.values(), [row for row, _ in self._ports.values()])
        self._root.increment("next_cfg")

    def _write(self, change: Change) -> None:
        match change:
            case Change(kind=Kind.PORT, action=Action.REMOVE, key=PortKey() as key):
                self._remove_port(key, change.observed.owner)
            case Change(kind=Kind.BRIDGE, action=Action.REMOVE, key=str(name)):
                self._remove_bridge(name, change.observed.owner)
            case Change(kind=Kind.BRIDGE, key=str(name), desired=OvsBridgeSpec() as spec):
                self._set_bridge(name, spec, _owners(change))
            case Change(kind=Kind.PORT, key=PortKey() as key, desired=OvsPortSpec() as spec):
                self._set_port(key, spec, _owners(change))

    def _remove_port(self, key: PortKey, owner: Owner) -> None:
        found = self._ports.get(key.name)
        if found is None or found[1] is not self._bridges.get(key.bridge):
            return
        row, bridge = found
        _require_ours(row, f"port '{key.name}'", {owner})
        staying = {name: there for name, there in self._bridges.items() if name not in self._going}
        former = give_back(row, bridge, staying)
        if former is not None:
            self._ports[key.name] = (row, former)
            return
        self._interfaces.difference_update(interface.name for interface in row.interfaces)
        bridge.delvalue("ports", row)
        _let_go(row)
        del self._ports[key.name]

    def _remove_bridge(self, name: str, owner: Owner) -> None:
        row = self._bridges.get(name)
        if row is None:
            return
        _require_ours(row, f"bridge '{name}'", {owner})
        row.verify("ports")
        carried = [(port, port_row) for port, (port_row, bridge) in self._ports.items() if bridge is row]
        foreign = sorted(port for port, port_row in carried if port != name and mark(port_row) is None)
        if foreign:
            raise Conflict(
                (
                    f"cannot delete bridge '{name}', because it has ports that vswitchctl does not manage: "
                    f"{', '.join(foreign)}"
                ),
                "move or delete these ports, so that the daemon can delete the bridge",
            )
        for port, port_row in carried:
            self._interfaces.difference_update(interface.name for interface in port_row.interfaces)
            _let_go(port_row)
            del self._ports[port]
        self._root.delvalue("bridges", row)
        row.delete()
        del self._bridges[name]

    def _set_bridge(self, name: str, spec: OvsBridgeSpec, owners: set[Owner]) -> None:
        row = self._bridges.get(name)
        if row is None:
            self._require_free(name)
            row = self._insert_bridge(name)
        else:
            _require_ours(row, f"bridge '{name}'", owners)
            row.verify("other_config")
            row.stp_enable = row.rstp_enable = row.mcast_snooping_enable = False
            if row.protocols and OPENFLOW not in row.protocols:
                row.protocols = sorted({*row.protocols, OPENFLOW})
        self._listen(row, spec.listens)
        row.datapath_type = spec.datapath_type
        row.fail_mode = ["secure"]
        row.external_ids = {**row.external_ids, OWNER_KEY: spec.owner.text}
        row.other_config = {**row.other_config, **bridge_config(spec.owner, name)}
        if carries_bond(spec.owner, name):
            row.other_config = {**row.other_config, MAC_AGEING: str(spec.mac_ageing)}
        if carries_tunnels(spec.owner):
            row.other_config = {**row.other_config, "hwaddr": spec.hwaddr}

    def _listen(self, row: Any, target: str) -> None:
        """Remove all controllers except the listener for a remote daemon, which is added if missing."""
        there = [controller for controller in row.controller if controller.target == target]
        if target and not there:
            there = [self._transaction.insert(self._tables["Controller"])]
            there[0].target = target
        row.controller = there[:1]

    def _insert_bridge(self, name: str) -> Any:
        local = self._insert_interface(name)
        local.type = "internal"
        port = self._transaction.insert(self._tables["Port"])
        port.name = name
        port.interfaces = [local]
        port.qos = []
        row = self._transaction.insert(self._tables["Bridge"])
        row.name = name
        row.ports = [port]
        row.external_ids = row.other_config = {}
        row.controller = []
        self._root.addvalue("bridges", row)
        self._bridges[name] = row
        self._ports[name] = (port, row)
        return row

    def _set_port(self, key: PortKey, spec: OvsPortSpec, owners: set[Owner]) -> None:
        found = self._ports.get(key.name)
        if found is None:
            self._insert_port(key, spec)
            return
        row, bridge = found
        if spec.vif is not None and mark(row) is None and key.bridge in self._bridges:
            adopt(row, spec, bridge, self._bridges[key.bridge])
            bridge = self._bridges[key.bridge]
            self._ports[key.name] = (row, bridge)
        else:
            _require_ours(row, f"port '{key.name}'", owners)
        if bridge is not self._bridges.get(key.bridge):
            raise Conflict(
                f"port '{key.name}' is on another bridge",
                "wait until the daemon has removed the port from the other bridge and moved it",
            )
        _require_own_qos(row, spec)
        row.tag, row.trunks, row.vlan_mode = [], [], []
        self._qos.set_qos(row, bridge, spec)
        row.external_ids = {**row.external_ids, OWNER_KEY: spec.owner.text}
        there = {interface.name: interface for interface in row.interfaces}
        interfaces = []
        for name in _interfaces_of(key, spec):
            if name in there:
                there[name].verify("external_ids")
            elif name != key.name:
                self._require_free(name)
            interfaces.append(there.get(name) or self._insert_interface(name))
        if {one.uuid for one in row.interfaces} != {one.uuid for one in interfaces}:
            row.interfaces = interfaces
        set_bond(row, spec.bond)
        for interface in interfaces:
            _set_interface(interface, spec)

    def _insert_port(self, key: PortKey, spec: OvsPortSpec) -> None:
        bridge = self._bridges.get(key.bridge)
        if bridge is None:
            raise Conflict(
                f"bridge '{key.bridge}' does not exist", "see the error of that bridge for the cause"
            )
        if mark(bridge) is None:
            raise _not_ours(f"bridge '{key.bridge}'")
        for name in {key.name, *_interfaces_of(key, spec)}:
            self._require_free(name)
        interfaces = [self._insert_interface(name) for name in _interfaces_of(key, spec)]
        interfaces[0].ofport_request = [self._numbering.give(key, spec.owner)]
        for interface in interfaces:
            _set_interface(interface, spec, new=True)
        row = self._transaction.insert(self._tables["Port"])
        row.name = key.name
        row.interfaces = interfaces
        if spec.bond is not None:
            row.other_config, row.bond_mode, row.lacp = {}, [], []
            set_bond(row, spec.bond)
        row.external_ids = {OWNER_KEY: spec.owner.text}
        row.qos = []
        self._qos.set_qos(row, bridge, spec)
        bridge.addvalue("ports", row)
        self._ports[key.name] = (row, bridge)

    def _insert_interface(self, name: str) -> Any:
        row = self._transaction.insert(self._tables["Interface"])
        row.name = name
        row.external_ids = {}
        self._interfaces.add(name)
        return row

    def _require_free(self, name: str) -> None:
        """Names are unique across ports and interfaces, a bridge's local port and bond members included."""
        if name in self._ports or name in self._interfaces:
            raise _not_ours(f"port or interface '{name}'")


def _interfaces_of(key: PortKey, spec: OvsPortSpec) -> tuple[str, ...]:
    """The names of a port's Interface rows."""
    return (key.name,) if spec.bond is None else spec.bond.members


def _leaving(changes: Sequence[Change]) -> set[str]:
    """Devices that leave bonds which stay: another port may have them in the same transaction."""
    return {
        name
        for change in changes
        if change.kind is Kind.PORT and change.action is Action.CHANGE and change.observed.bond is not None
        for name in set(change.observed.bond.members) - {*_interfaces_of(change.key, change.desired)}
    }


def _owners(change: Change) -> set[Owner]:
    """The owners that a row may have for a change: the desired one (after a retry), or the observed one."""
    return {spec.owner for spec in (change.desired, change.observed) if spec is not None}


def _require_ours(row: Any, what: str, owners: set[Owner]) -> None:
    row.verify("external_ids")
    owner = mark(row)
    if owner is None:
        raise _not_ours(what)
    if owner not in owners:
        raise Conflict(f"{what} belongs to {owner.text}", "rename the object in one of the two topologies")


def _require_own_qos(row: Any, spec: OvsPortSpec) -> None:
    """Raise Conflict where a port needs queues but has a foreign QoS: a port can have only one."""
    qos = only(row.qos)
    if spec.queues is not None and qos is not None and mark(qos) is None:
        raise Conflict(
            (
                f"port '{row.name}' has a QoS record ({qos.type or 'no type'}) that vswitchctl did not "
                "create, so the port gets no queues. A port can have only one QoS record. Without "
                "queues, the guaranteed and maximum rates are not enforced"
            ),
            f"if you do not need that QoS record, run: ovs-vsctl clear Port {row.name} qos",
        )


def _not_ours(what: str) -> Conflict:
    return Conflict(
        f"{what} already exists and is not managed by vswitchctl",
        "choose another name, or delete the existing object yourself",
    )


def _let_go(row: Any) -> None:
    """Clean up a port that left its bridge: the database garbage-collects its row after checking references.

    So its reference to a QoS row is cleared first, or that row could not be deleted in the same transaction.
    """
    if row.qos:
        row.qos = []
    else:
        row.delete()


def _set_interface(row: Any, spec: OvsPortSpec, *, new: bool = False) -> None:
    """new: what stays empty in a new row is not written."""
    for column, value in (("type", spec.type), ("options", port_options(spec))):
        if value or not new:
            setattr(row, column, value)
    if spec.tunnel is not None:
        row.bfd = BFD
    if spec.heartbeat is not None:
        row.cfm_mpid = [spec.heartbeat]
        row.other_config = HEARTBEAT
    row.external_ids = set_vif({} if new else row.external_ids, spec)
