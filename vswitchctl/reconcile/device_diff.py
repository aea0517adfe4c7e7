"""Compare the desired and the observed devices, and plan the necessary changes in order."""

from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, fields, replace
from typing import Any

from vswitchctl.model.entity_id import EntityId
from vswitchctl.model.state.changes import Action, Change, Kind
from vswitchctl.model.state.host_device import host_port, host_port_peer
from vswitchctl.model.state.queue import QueuesSpec
from vswitchctl.model.state.resources import (
    NetlinkState,
    ObservedNetlink,
    ObservedOvs,
    OvsPortSpec,
    OvsState,
    Owner,
    PortKey,
    VethEnd,
)
from vswitchctl.reconcile.diff import Delta, diff
from vswitchctl.runtime.differences import only_keys, replaced_keys


@dataclass(frozen=True, slots=True)
class WiringPlan:
    """The device changes of a reconcile pass, with the fields listed in order of execution.

    Additions and updates (`*_up`) come before removals (`*_down`). As an exception, a port leaves its old
    bridge before it joins a new bridge, because port names must be unique.
    """

    netlink_up: list[Change] = field(default_factory=list)
    ovs_up: list[Change] = field(default_factory=list)
    underlay_up: list[Change] = field(default_factory=list)
    host_up: list[Change] = field(default_factory=list)
    underlay_down: list[Change] = field(default_factory=list)
    ovs_down: list[Change] = field(default_factory=list)
    netlink_down: list[Change] = field(default_factory=list)

    def __bool__(self) -> bool:
        return any(getattr(self, spec.name) for spec in fields(self))

    def __iter__(self) -> Iterator[Change]:
        for spec in fields(self):
            yield from getattr(self, spec.name)

    def without(self, is_omitted: Callable[[Change], bool]) -> WiringPlan:
        steps = (getattr(self, spec.name) for spec in fields(self))
        return WiringPlan(*([change for change in step if not is_omitted(change)] for step in steps))


def plan_wiring(
    desired_netlink: NetlinkState, desired_ovs: OvsState, netlink: ObservedNetlink, ovs: ObservedOvs
) -> WiringPlan:
    """Return the device changes that turn the observed state into the desired state."""
    return WiringPlanner().plan(desired_netlink, desired_ovs, netlink, ovs)


class WiringPlanner:
    """Computes the necessary changes to bridges, ports and kernel devices.

    A device that was found correct is not compared again until its desired or observed state changes.
    """

    def __init__(self) -> None:
        self._changes = {kind: _Comparison(kind) for kind in Kind}

    def plan(
        self, desired_netlink: NetlinkState, desired_ovs: OvsState, netlink: ObservedNetlink, ovs: ObservedOvs
    ) -> WiringPlan:
        """Return the device changes that lead to the desired state, reusing cached comparisons."""
        observed = _with_broken_pairs(netlink)
        changes = self._changes
        links = [
            *changes[Kind.NAMESPACE](desired_netlink.namespaces, observed.namespaces),
            *changes[Kind.LINUX_BRIDGE](desired_netlink.linux_bridges, observed.linux_bridges),
            *changes[Kind.VETH](desired_netlink.veths, observed.veths),
            *changes[Kind.TAP](desired_netlink.taps, observed.taps),
            *changes[Kind.TUN](desired_netlink.tuns, observed.tuns),
        ]
        ports = [
            *changes[Kind.BRIDGE](desired_ovs.bridges, ovs.owned.bridges),
            *changes[Kind.PORT](desired_ovs.ports, ovs.owned.ports),
        ]
        # The host's IP addresses must be moved off a veth pair before the pair is deleted.
        # Removals run from the end of the list, so put the address changes last.
        links += changes[Kind.HOST_PORT](desired_netlink.host_ports, observed.host_ports)
        return _order_changes(
            links, ports, changes[Kind.UNDERLAY](desired_netlink.underlays, observed.underlays)
        )


def _order_changes(
    links: Sequence[Change], ports: Sequence[Change], underlays: Sequence[Change]
) -> WiringPlan:
    leaving = [change for change in ports if change.action is Action.REMOVE]
    arriving = set[str]()
    for change in ports:
        if change.kind is Kind.PORT and change.action is not Action.REMOVE:
            arriving.update(_port_and_device_names(change.key, change.desired))
    moving = [
        change
        for change in leaving
        if change.kind is Kind.PORT
        and not arriving.isdisjoint(_port_and_device_names(change.key, change.observed))
    ]
    return WiringPlan(
        netlink_up=[
            link for link in links if link.action is not Action.REMOVE and link.kind is not Kind.HOST_PORT
        ],
        ovs_up=[*moving, *(change for change in ports if change.action is not Action.REMOVE)],
        underlay_up=[change for change in underlays if change.action is not Action.REMOVE],
        host_up=[link for link in links if link.action is not Action.REMOVE and link.kind is Kind.HOST_PORT],
        underlay_down=[change for change in underlays if change.action is Action.REMOVE],
        ovs_down=[change for change in reversed(leaving) if change not in moving],
        netlink_down=[change for change in reversed(links) if change.action is Action.REMOVE],
    )


def changes_datapath(bridge: Change) -> bool:
    return bridge.action is Action.CHANGE and bridge.observed.datapath_type != bridge.desired.datapath_type


def removals_before_datapath_change(removals: Iterable[Change], bridges: Iterable[Change]) -> list[Change]:
    """Select the port removals that must run before a bridge changes its datapath type.

    Removing obsolete ports first keeps Open vSwitch from attaching their devices to the new datapath.
    """
    moving = {change.key for change in bridges if changes_datapath(change)}
    return [change for change in removals if change.kind is Kind.PORT and change.key.bridge in moving]


def removals_before_handover(changes: Iterable[Change], ovs: ObservedOvs) -> list[Change]:
    """Return the changes that remove all ports of the bridges that gain or lose a user's controller.

    A controller must not get the ports that are about to leave its bridge. And a port that it has blocked
    with OFPT_PORT_MOD would stay blocked, because Open vSwitch keeps that setting until it closes the port.
    """
    bridges = set[str]()
    for change in changes:
        is_update = change.kind is Kind.BRIDGE and change.action is Action.CHANGE
        if is_update and bool(change.observed.controller) != bool(change.desired.controller):
            bridges.add(change.key)
    if not bridges:
        return []
    ports = ovs.owned.ports
    # The other end of a patch port must go too, because its flows trust the bridge's VLAN tags.
    peers = {port.peer for key, port in ports.items() if key.bridge in bridges}
    reason = "the bridge gains or loses its controller"
    return [
        Change(Kind.PORT, Action.REMOVE, key, port.owner, desired=None, observed=port, reason=reason)
        for key, port in ports.items()
        if key.bridge in bridges or key.name in peers
    ]


def removals_before_bridging(removals: Iterable[Change], links: Iterable[Change]) -> list[Change]:
    """Select the port removals that must run before the ports' devices join a Linux bridge.

    A port of the kernel datapath has the master `ovs-system`, from which only Open vSwitch can release it
    (do_set_master in net/core/rtnetlink.c).
    """
    joining = set[str]()
    for change in links:
        if change.kind is Kind.TAP and change.desired.master:
            joining.add(change.name)
        elif change.kind is Kind.VETH:
            joining.update(end.name for end in (change.desired.a, change.desired.b) if end.master)
    return [change for change in removals if change.kind is Kind.PORT and change.key.name in joining]


def stale_ports(netlink: ObservedNetlink, ovs: ObservedOvs) -> list[Change]:
    """Return the changes that remove ports which are still bound to a deleted device.

    If a device is deleted and recreated with the same name, the userspace datapath keeps using the old
    device. The port then forwards nothing. Removing the port and adding it again makes ovs-vswitchd open the
    new device.
    """
    return [
        Change(
            Kind.PORT,
            Action.REMOVE,
            key,
            port.owner,
            desired=None,
            observed=port,
            reason="the port's device was deleted",
        )
        for key, port in ovs.owned.ports.items()
        if key in ovs.ofports and not netlink.unopened.isdisjoint(port.devices(key.name))
    ]


def recreates_port_device(changes: Iterable[Change], ovs: ObservedOvs) -> bool:
    """Check whether the changes recreate a veth device that an Open vSwitch port already uses.

    The port may then stay bound to the deleted device instead of the new device.
    """
    pairs = (change.desired for change in changes if change.kind is Kind.VETH)
    new_devices = {end.name for pair in pairs for end in (pair.a, pair.b)}
    return bool(new_devices) and any(
        not new_devices.isdisjoint(port.devices(key.name)) for key, port in ovs.owned.ports.items()
    )


def disconnects_host(change: Change, desired: NetlinkState, read: Callable[[], ObservedNetlink]) -> bool:
    """Check whether adding an uplink NIC to a bridge would disconnect the host.

    The host is disconnected if the veth device that should link it to the bridge could not be created.
    """
    for device, spec in desired.host_ports.items():
        is_affected = change.key.name in (device, host_port_peer(device))
        if is_affected and read().devices.get(spec.port) != spec.owner:
            return True
    return False


def lost_uplinks(netlink: ObservedNetlink, ovs: ObservedOvs) -> list[Change]:
    """Return the changes that detach the host's own NICs from their bridges after a reboot.

    A reboot deletes the veth pair that links the host to a bridge. Detaching the NIC lets the host use it
    directly again.
    """
    ports = ovs.owned.ports
    reason = "the port that connects the host to this uplink is missing"
    changes = []
    for key, port in ports.items():
        if key.name not in netlink.devices or host_port(key.name) in netlink.devices:
            continue
        if PortKey(key.bridge, host_port_peer(key.name)) in ports:
            changes.append(
                Change(Kind.PORT, Action.REMOVE, key, port.owner, desired=None, observed=port, reason=reason)
            )
    return changes


def _port_and_device_names(key: PortKey, spec: OvsPortSpec) -> tuple[str, ...]:
    """Return the names of a port and its devices.

    The device names are needed to detect a device that joins or leaves a bond.
    """
    return key.name, *spec.devices(key.name)


def _with_broken_pairs(netlink: ObservedNetlink) -> NetlinkState:
    """Return the devices that vswitchctl owns, including veth pairs with a missing end.

    Broken pairs are included so that the daemon repairs or deletes them.
    """
    owned = netlink.owned
    if not netlink.broken:
        return owned
    veths: dict[str, Any] = {**owned.veths, **netlink.broken}
    return replace(owned, veths=veths)


class _Comparison:
    """Compares the desired and the observed devices of one kind. The mappings must not be modified."""

    def __init__(self, kind: Kind) -> None:
        self._kind = kind
        self._desired: Mapping[Any, Any] = {}
        self._observed: Mapping[Any, Any] = {}
        self._changes: tuple[Change, ...] = ()

    def __call__(self, desired: Mapping[Any, Any], observed: Mapping[Any, Any]) -> tuple[Change, ...]:
        keys = replaced_keys(self._desired, desired) | replaced_keys(self._observed, observed)
        if keys:
            keys.update(change.key for change in self._changes)
            self._changes = tuple(
                _differences(self._kind, only_keys(desired, keys), only_keys(observed, keys))
            )
        self._desired = desired
        self._observed = observed
        return self._changes


def _differences(kind: Kind, desired: Mapping[Any, Any], observed: Mapping[Any, Any]) -> Iterator[Change]:
    delta: Delta[Hashable, Any] = diff(desired, observed)
    for key, value in delta.add.items():
        yield Change(
            kind, Action.ADD, key, value.owner, desired=value, observed=None, reason="declared, not there"
        )
    for key, (actual, value) in delta.change.items():
        yield Change(
            kind,
            Action.CHANGE,
            key,
            value.owner,
            desired=value,
            observed=actual,
            reason=difference(actual, value),
        )
    for key, actual in delta.remove.items():
        yield Change(
            kind,
            Action.REMOVE,
            key,
            _owner(key, actual),
            desired=None,
            observed=actual,
            reason="no longer declared",
        )


def _owner(key: Hashable, observed: Any) -> Owner:
    """Return the node or link that owns an existing device.

    For a broken veth pair, the owner is parsed from `key`, which has the form 'TOPOLOGY/OBJECT'.
    """
    owner = getattr(observed, "owner", None)
    if isinstance(owner, Owner):
        return owner
    topology, _, entity = str(key).partition("/")
    return Owner(topology, EntityId(entity))


def difference(observed: Any, wanted: Any) -> str:
    """Describe the differences between two device specifications, as in 'mtu 1500 -> 1400'."""
    if type(observed) is not type(wanted):
        if isinstance(observed, tuple):  # A broken veth pair is observed as a tuple of its ends.
            return _describe_broken_pair(observed)
        return "damaged: unreadable"
    parts = []
    for attribute in fields(wanted):
        before = getattr(observed, attribute.name)
        after = getattr(wanted, attribute.name)
        if before == after:
            continue
        if isinstance(before, QueuesSpec) and isinstance(after, QueuesSpec):
            parts.append(f"queues: {before.difference(after)}")
        elif (
            hasattr(after, "__dataclass_fields__")
            and type(before) is type(after)
            and not isinstance(after, Owner)
        ):
            parts.append(difference(before, after))
        else:
            parts.append(f"{attribute.name} {_format_value(before)} -> {_format_value(after)}")
    return ", ".join(parts)


def _describe_broken_pair(ends: tuple[VethEnd, ...]) -> str:
    if len(ends) == 2 and any(end.state == "held" for end in ends):
        return "a port is up although its link is held down"
    return "damaged: one end of the veth pair is missing or down"


def _format_value(value: Any) -> str:
    if isinstance(value, Owner):
        return value.text
    if isinstance(value, frozenset):
        return "{" + ", ".join(sorted(_format_value(item) for item in value)) + "}"
    if hasattr(value, "to") and hasattr(value, "via"):
        return f"{value.to} via {value.via}" if value.via else str(value.to)
    return "none" if value in (None, "") else str(value)
