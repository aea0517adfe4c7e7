"""Read the current state of bridges and ports from OVSDB rows, and cache the parsed rows."""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Any
from uuid import UUID

from vswitchctl.drivers.ovsdb.bonds import bond_state, link_down_status, parse_bond
from vswitchctl.drivers.ovsdb.bridge_settings import MAC_AGEING, bridge_drift, chosen_dpid
from vswitchctl.drivers.ovsdb.port_qos import optional_value, parse_queues, qos_drift, row_owner
from vswitchctl.drivers.ovsdb.sflow import has_foreign_sflow, parse_sflow
from vswitchctl.drivers.ovsdb.tunnel_bfd_cfm_settings import (
    HEARTBEAT,
    bfd_down,
    bfd_has_resumed,
    bfd_settings,
    has_veth_bfd,
    parse_tunnel,
    port_options,
)
from vswitchctl.drivers.ovsdb.vifs import format_vlan_settings, parse_vif
from vswitchctl.model.state.bond import BondState
from vswitchctl.model.state.resources import (
    Foreign,
    ObservedOvs,
    OvsBridgeSpec,
    OvsPortSpec,
    OvsState,
    Owner,
    PortKey,
    carries_bond,
    carries_tunnels,
)
from vswitchctl.model.state.sflow import FOREIGN_SFLOW


@dataclass(frozen=True, slots=True)
class PortRow:
    """The settings and status of one switch port, parsed from its Port and Interface rows.

    - `spec` is None if vswitchctl does not manage the port.
    - `foreign_qos` is the QoS type that another program has set, if any.
    - `vlan` holds the VLAN settings of an unmanaged port, such as 'tag=5'.
    - `down` separates a failed link (True) from a link that is not up yet (False). Normally it is None.
    - `has_resumed` is true if the port's BFD session has outlived a failure at both ends.
    - `heard` lists the peers from which the port receives CFM heartbeats. It is None without CFM.
    - `requested` is the port number that has been requested, or 0.
    """

    name: str
    spec: OvsPortSpec | None
    ofport: int | None
    error: str
    interfaces: tuple[str, ...]
    foreign_qos: str | None = None
    vlan: str = ""
    down: bool | None = None
    has_resumed: bool = False
    heard: frozenset[int] | None = None
    bond: BondState | None = None
    requested: int = 0

    @property
    def owner(self) -> Owner | None:
        return self.spec.owner if self.spec else None


@dataclass(frozen=True, slots=True)
class BridgeRow:
    """A bridge's name and settings. The settings are None if vswitchctl does not manage the bridge."""

    name: str
    spec: OvsBridgeSpec | None

    @property
    def owner(self) -> Owner | None:
        return self.spec.owner if self.spec else None


@dataclass(frozen=True, slots=True)
class Snapshot:
    """A snapshot of the Open vSwitch database, with both parsed state and raw OVSDB rows.

    Use the raw rows only while you hold the database lock, and only if the sequence number `seqno` is still
    current. `marked_qos` holds the QoS rows that vswitchctl created.
    """

    seqno: int
    observed: ObservedOvs
    version: str
    bridges: Mapping[str, Any]
    ports: Mapping[str, tuple[Any, Any]]
    interfaces: frozenset[str]
    marked_qos: Mapping[Owner, Any]
    system_datapath: bool


def _parse_bridge(row: Any) -> BridgeRow:
    name = row.name
    owner = row_owner(row)
    if owner is None:
        return BridgeRow(name, None)
    listens = ""
    controller = ""
    if row.controller:
        first = row.controller[0]
        # A target that another program has set is reported as `listens`, so that the daemon removes it.
        if row_owner(first) is None or first.target.startswith(("ptcp:", "pssl:")):
            listens = first.target
        else:
            controller = first.target
    # If a user has replaced the controller, the chosen ID is not a further deviation.
    has_active_controller = controller or listens.startswith(("tcp:", "ssl:", "unix:"))
    dpid = chosen_dpid(row, owner) if has_active_controller else 0
    drift = ", ".join(bridge_drift(row, owner, name, dpid))
    hwaddr = row.other_config.get("hwaddr", "") if carries_tunnels(owner) else ""
    ageing = row.other_config.get(MAC_AGEING, "") if carries_bond(owner, name) else ""
    seconds = int(ageing) if ageing.isdecimal() else 0
    spec = OvsBridgeSpec(
        owner=owner,
        datapath_type=row.datapath_type,
        drift=drift,
        hwaddr=hwaddr,
        listens=listens,
        mac_ageing=seconds,
        sflow=parse_sflow(row),
        controller=controller,
        dpid=dpid,
    )
    return BridgeRow(name, spec)


def _port_drift(row: Any, interfaces: list[Any], spec: OvsPortSpec) -> Iterator[str]:
    vlan = format_vlan_settings(row)
    if vlan:
        yield vlan
    if spec.bond is None and [interface.name for interface in interfaces] != [row.name]:
        yield f"interfaces={','.join(sorted(interface.name for interface in interfaces))}"
    elif any(row_owner(interface) != spec.owner for interface in interfaces):
        yield "the interface has the wrong owner in external_ids:vswitchctl"
    yield from qos_drift(row, interfaces[0], spec.owner)
    options = interfaces[0].options
    expected = port_options(spec)
    differing_keys = sorted(
        key for key in options.keys() | expected.keys() if options.get(key) != expected.get(key)
    )
    if differing_keys:
        yield f"options:{','.join(differing_keys)}"
    bfd = bfd_settings(spec)
    if bfd is not None and interfaces[0].bfd != bfd:
        yield "bfd"
    if spec.heartbeat is not None and not HEARTBEAT.items() <= interfaces[0].other_config.items():
        yield "cfm"


def _printable(text: str) -> str:
    """Join the text into one line, and replace the control characters that a terminal would interpret."""
    return "".join(character if character.isprintable() else "?" for character in " ".join(text.split()))


def _parse_port_spec(row: Any, interfaces: list[Any], owner: Owner) -> OvsPortSpec:
    """Return the settings of a managed port. Their `drift` describes deviations that have no field."""
    first = interfaces[0]
    options = first.options
    spec = OvsPortSpec(
        owner,
        first.type,
        options.get("peer"),
        vif=parse_vif(first.external_ids),
        tunnel=parse_tunnel(options),
        queues=parse_queues(row, owner),
        heartbeat=optional_value(first.cfm_mpid),
        bond=parse_bond(row, interfaces),
        bfd=has_veth_bfd(first.bfd),
    )
    drift = ", ".join(_port_drift(row, interfaces, spec))
    return replace(spec, drift=drift) if drift else spec


def _port_number(interfaces: list[Any]) -> int | None:
    """Return the highest OpenFlow port number of the interfaces, if any. A failed interface has -1."""
    highest = max((optional_value(interface.ofport) or 0 for interface in interfaces), default=0)
    return highest if highest > 0 else None


def _join_errors(interfaces: list[Any]) -> str:
    errors = (_printable(optional_value(interface.error) or "") for interface in interfaces)
    return "; ".join(filter(None, errors))


def _foreign_qos_type(row: Any) -> str | None:
    qos = optional_value(row.qos)
    return qos.type if qos is not None and row_owner(qos) is None else None


def _down_status(spec: OvsPortSpec | None, interfaces: list[Any]) -> bool | None:
    """Return the field `down` of a port, from the carrier of its devices and from BFD."""
    if spec is not None and not spec.type and spec.vif is None:
        down = link_down_status(interfaces)
        if down is not None or not spec.bfd:
            return down
    return bfd_down(interfaces[0].bfd_status)


def _parse_port(row: Any, interfaces: list[Any]) -> PortRow:
    first = interfaces[0]  # Only a bond has more than one interface.
    owner = row_owner(row)
    spec = None if owner is None else _parse_port_spec(row, interfaces, owner)
    bond = None if spec is None or spec.bond is None else bond_state(row, interfaces, spec.bond)
    return PortRow(
        name=row.name,
        spec=spec,
        ofport=_port_number(interfaces),
        error=_join_errors(interfaces),
        interfaces=tuple(interface.name for interface in interfaces),
        foreign_qos=_foreign_qos_type(row),
        vlan=format_vlan_settings(row) if owner is None else "",
        down=_down_status(spec, interfaces),
        has_resumed=bfd_has_resumed(first.bfd_status),
        heard=frozenset(first.cfm_remote_mpids) if first.cfm_mpid else None,
        bond=bond,
        requested=optional_value(first.ofport_request) or 0,
    )


@dataclass(slots=True)
class _SnapshotBuilder:
    """Collects parsed bridges and ports while a `Snapshot` is being built."""

    state: OvsState = field(default_factory=OvsState)
    ofports: dict[PortKey, int] = field(default_factory=dict)
    errors: dict[PortKey, str] = field(default_factory=dict)
    down: dict[PortKey, bool] = field(default_factory=dict)
    resumed: set[PortKey] = field(default_factory=set)
    heard: dict[PortKey, frozenset[int]] = field(default_factory=dict)
    bonds: dict[PortKey, BondState] = field(default_factory=dict)
    deviceless: set[str] = field(default_factory=set)
    names: dict[str, Owner | None] = field(default_factory=dict)
    foreign_ports: dict[str, str] = field(default_factory=dict)
    foreign: list[Foreign] = field(default_factory=list)
    bridges: dict[str, Any] = field(default_factory=dict)
    ports: dict[str, tuple[Any, Any]] = field(default_factory=dict)
    interfaces: list[str] = field(default_factory=list)

    def add_bridge(self, row: Any, bridge: BridgeRow) -> None:
        self.bridges[bridge.name] = row
        self.names[bridge.name] = bridge.owner
        if bridge.spec is not None:
            self.state.bridges[bridge.name] = bridge.spec
            if has_foreign_sflow(row):
                self.foreign.append(Foreign(FOREIGN_SFLOW, bridge.name))
        else:
            self.foreign.append(Foreign("bridge", bridge.name))

    def add_port(self, row: Any, port: PortRow, bridge_row: Any, bridge: BridgeRow) -> None:
        self.ports[port.name] = (row, bridge_row)
        self.interfaces.extend(port.interfaces)
        if port.name == bridge.name:
            if port.error:
                self.deviceless.add(bridge.name)
            return  # Skip the bridge's built-in port, which has the same name as the bridge.
        for name in port.interfaces:
            self.names[name] = port.owner
        self.names[port.name] = port.owner
        key = PortKey(bridge.name, port.name)
        if port.spec is not None:
            # The requested port number is part of the desired state only on a bridge of a user's controller.
            is_numbered = bridge.spec is not None and bridge.spec.controller
            self.state.ports[key] = replace(port.spec, number=port.requested) if is_numbered else port.spec
            if port.foreign_qos is not None:
                self.foreign.append(Foreign("qos", port.name, port.foreign_qos))
        else:
            self.foreign_ports[port.name] = f"{bridge.name} {port.vlan}".rstrip()
            if bridge.spec is not None:
                self.foreign.append(Foreign("port", port.name, bridge.name))
        if bridge.spec is not None:
            self._add_port_status(key, port)

    def _add_port_status(self, key: PortKey, port: PortRow) -> None:
        if port.ofport is not None:
            self.ofports[key] = port.ofport
        if port.error:
            self.errors[key] = port.error
        if port.down is not None:
            self.down[key] = port.down
        if port.has_resumed:
            self.resumed.add(key)
        if port.heard is not None:
            self.heard[key] = port.heard
        if port.bond is not None:
            self.bonds[key] = port.bond


class RowReader:
    """Parses Bridge and Port rows, and caches each result until the row changes.

    The caller must hold the lock on the local copy of the database.
    """

    def __init__(self) -> None:
        self._bridges: dict[UUID, BridgeRow] = {}
        self._ports: dict[UUID, PortRow] = {}
        self._port_of_interface: dict[UUID, UUID] = {}
        self._bridge_of_controller: dict[UUID, UUID] = {}
        # This maps the UUID of a QoS or Queue row to the UUIDs of the ports that use it.
        self._ports_of_qos_row: defaultdict[UUID, set[UUID]] = defaultdict(set)

    def forget(self, uuid: UUID) -> None:
        """Invalidate the cached bridges and ports that were parsed from the row with this UUID."""
        # The UUID may identify a bridge or the bridge's Controller row.
        bridge_uuid = self._bridge_of_controller.pop(uuid, uuid)
        self._bridges.pop(bridge_uuid, None)
        self._ports.pop(uuid, None)
        for port_uuid in self._ports_of_qos_row.pop(uuid, ()):
            self._ports.pop(port_uuid, None)
        port = self._port_of_interface.pop(uuid, None)
        if port is not None:
            self._ports.pop(port, None)

    def snapshot(self, tables: Any, seqno: int) -> Snapshot:
        """Build a snapshot of all bridges and ports from the local copy of the database."""
        draft = _SnapshotBuilder()
        for row in tables["Bridge"].rows.values():
            bridge = self._bridges.get(row.uuid)
            # Several bridges can share an sFlow row, so a bridge with such a row is always parsed again.
            if bridge is None or row.sflow:
                bridge = self._bridges[row.uuid] = _parse_bridge(row)
                self._bridge_of_controller |= {controller.uuid: row.uuid for controller in row.controller}
            draft.add_bridge(row, bridge)
            for port_row in row.ports:
                port = self._ports.get(port_row.uuid) or self._parse_and_cache_port(port_row)
                if port is not None:
                    draft.add_port(port_row, port, row, bridge)
        root = next(iter(tables["Open_vSwitch"].rows.values()), None)
        version = (optional_value(root.ovs_version) or "") if root else ""
        return Snapshot(
            seqno=seqno,
            observed=_build_observed_state(draft, frozenset(root.datapath_types if root else ()), version),
            version=version,
            bridges=draft.bridges,
            ports=draft.ports,
            interfaces=frozenset(draft.interfaces),
            marked_qos=_qos_by_owner(tables["QoS"].rows.values()),
            system_datapath=_uses_kernel_datapath(tables["Bridge"].rows.values()),
        )

    def _parse_and_cache_port(self, row: Any) -> PortRow | None:
        interfaces = row.interfaces
        if not interfaces:
            return None  # Skip the port until its Interface rows have arrived after a reconnect.
        for interface in interfaces:
            self._port_of_interface[interface.uuid] = row.uuid
        for qos in row.qos:
            for referenced_row in (qos, *qos.queues.values()):
                self._ports_of_qos_row[referenced_row.uuid].add(row.uuid)
        port = self._ports[row.uuid] = _parse_port(row, interfaces)
        return port


def _qos_by_owner(rows: Iterable[Any]) -> dict[Owner, Any]:
    by_owner = {}
    for row in rows:
        owner = row_owner(row)
        if owner is not None:
            by_owner[owner] = row
    return by_owner


def _uses_kernel_datapath(bridges: Iterable[Any]) -> bool:
    """Guess from the existing bridges whether the switch uses the kernel datapath.

    Check vswitchctl's own bridges first, because no other program modifies them. If there are none, check the
    other running bridges. The default is True.
    """
    own_types = []
    other_types = []
    for row in bridges:
        if row_owner(row) is not None:
            own_types.append(row.datapath_type)
        elif row.datapath_id:
            other_types.append(row.datapath_type)
    types = own_types or other_types
    return not types or any(kind != "netdev" for kind in types)


def _build_observed_state(
    draft: _SnapshotBuilder, datapath_types: frozenset[str], version: str
) -> ObservedOvs:
    return ObservedOvs(
        owned=draft.state,
        ofports=draft.ofports,
        errors=draft.errors,
        down=draft.down,
        resumed=frozenset(draft.resumed),
        heard=draft.heard,
        bonds=draft.bonds,
        deviceless=frozenset(draft.deviceless),
        names=draft.names,
        datapath_types=datapath_types,
        foreign=tuple(sorted(draft.foreign, key=lambda foreign: (foreign.kind, foreign.name))),
        foreign_ports=draft.foreign_ports,
        version=version,
    )


def restrict_to_topologies(observed: ObservedOvs, topologies: Collection[str]) -> ObservedOvs:
    """Return a copy of the switch's state that treats objects outside `topologies` as unmanaged."""
    bridges = {
        name: spec for name, spec in observed.owned.bridges.items() if spec.owner.topology in topologies
    }
    ports = {key: spec for key, spec in observed.owned.ports.items() if spec.owner.topology in topologies}
    other_bridges = observed.owned.bridges.keys() - bridges.keys()
    # The names of other topologies stay in use, but without an owner.
    names = dict(observed.names)
    for name, owner in observed.names.items():
        if owner is not None and owner.topology not in topologies:
            names[name] = None
    return replace(
        observed,
        owned=OvsState(bridges, ports),
        ofports={key: number for key, number in observed.ofports.items() if key.bridge in bridges},
        errors={key: text for key, text in observed.errors.items() if key.bridge in bridges},
        names=names,
        foreign=(*observed.foreign, *(Foreign("bridge", name) for name in sorted(other_bridges))),
    )
