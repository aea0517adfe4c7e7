"""Diff of desired and observed devices as an ordered plan, each change with its reason. Pure."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, fields, replace
from functools import partial
from typing import Any

from vswitchctl.memo import Latest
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
)
from vswitchctl.reconcile.diff import Delta, diff


@dataclass(frozen=True, slots=True)
class WiringPlan:
    """Device changes in the order they are made: additions and changes, then removals.

    A port or device name is unique in Open vSwitch, so what moves between bridges leaves the old one in
    `ovs_up`. The device of an underlay exists only while its bridge does.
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


def plan_wiring(
    desired_netlink: NetlinkState, desired_ovs: OvsState, netlink: ObservedNetlink, ovs: ObservedOvs
) -> WiringPlan:
    """Every device change that makes the observed state the desired one."""
    return WiringPlanner().plan(desired_netlink, desired_ovs, netlink, ovs)


class WiringPlanner:
    """Incremental planner: skips a kind where both states are the same objects as before."""

    def __init__(self) -> None:
        self._changes = {kind: Latest(partial(_changes, kind)) for kind in Kind}

    def plan(
        self, desired_netlink: NetlinkState, desired_ovs: OvsState, netlink: ObservedNetlink, ovs: ObservedOvs
    ) -> WiringPlan:
        """See `plan_wiring`."""
        observed = _with_broken(netlink)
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
        # Behind the pairs: what the host has on one is moved before that is deleted.
        links += changes[Kind.HOST_PORT](desired_netlink.host_ports, observed.host_ports)
        return _ordered(links, ports, changes[Kind.UNDERLAY](desired_netlink.underlays, observed.underlays))


def _ordered(links: Sequence[Change], ports: Sequence[Change], underlays: Sequence[Change]) -> WiringPlan:
    leaving = [c for c in ports if c.action is Action.REMOVE]
    staying = (c for c in ports if c.kind is Kind.PORT and c.action is not Action.REMOVE)
    arriving = {name for change in staying for name in _names(change.key, change.desired)}
    moving = [
        c
        for c in leaving
        if _is_port(c, Action.REMOVE) and not arriving.isdisjoint(_names(c.key, c.observed))
    ]
    return WiringPlan(
        netlink_up=[
            one for one in links if one.action is not Action.REMOVE and one.kind is not Kind.HOST_PORT
        ],
        ovs_up=[*moving, *(change for change in ports if change.action is not Action.REMOVE)],
        underlay_up=[change for change in underlays if change.action is not Action.REMOVE],
        host_up=[one for one in links if one.action is not Action.REMOVE and one.kind is Kind.HOST_PORT],
        underlay_down=[change for change in underlays if change.action is Action.REMOVE],
        ovs_down=[change for change in reversed(leaving) if change not in moving],
        netlink_down=[change for change in reversed(links) if change.action is Action.REMOVE],
    )


def leaving_first(removals: Iterable[Change], bridges: Iterable[Change]) -> list[Change]:
    """Removals of ports from bridges that go to another datapath, which would take the devices along."""
    moving = {
        change.key
        for change in bridges
        if change.action is Action.CHANGE and change.observed.datapath_type != change.desired.datapath_type
    }
    return [change for change in removals if change.kind is Kind.PORT and change.key.bridge in moving]


def stale_ports(netlink: ObservedNetlink, ovs: ObservedOvs) -> list[Change]:
    """Ports to remove so that the next plan adds them and their devices are opened anew.

    A device that is deleted and made again under its name is another device, but ovs-vswitchd's userspace
    datapath keeps the old one and forwards nothing: the port has its number, the device is not opened.
    """
    return [
        Change(Kind.PORT, Action.REMOVE, key, port.owner, None, port, "the port's device was deleted")
        for key, port in ovs.owned.ports.items()
        if key in ovs.ofports and not netlink.unopened.isdisjoint(port.devices(key.name))
    ]


def under_ports(changes: Iterable[Change], ovs: ObservedOvs) -> bool:
    """Whether any of these links is made under an existing port, which may still hold the former device."""
    pairs = (change.desired for change in changes if change.kind is Kind.VETH)
    made = {end.name for pair in pairs for end in (pair.a, pair.b)}
    return bool(made) and any(
        not made.isdisjoint(port.devices(key.name)) for key, port in ovs.owned.ports.items()
    )


def cuts_off(change: Change, desired: NetlinkState, read: Callable[[], ObservedNetlink]) -> bool:
    """Whether a port takes an uplink's device from the host, which has no port of ours in its place yet.

    That cannot be made where a foreign device has its name. read: gives the devices that there are.
    """
    return any(
        change.key.name in (device, host_port_peer(device)) and read().devices.get(spec.port) != spec.owner
        for device, spec in desired.host_ports.items()
    )


def lost_uplinks(netlink: ObservedNetlink, ovs: ObservedOvs) -> list[Change]:
    """Removals of uplinks that the host had a port in place of, which is gone since a boot."""
    ports = ovs.owned.ports
    return [
        Change(
            Kind.PORT,
            Action.REMOVE,
            key,
            port.owner,
            None,
            port,
            "the port that connects the host to this uplink is missing",
        )
        for key, port in ports.items()
        if key.name in netlink.devices
        and host_port(key.name) not in netlink.devices
        and PortKey(key.bridge, host_port_peer(key.name)) in ports
    ]


def _names(key: PortKey, spec: OvsPortSpec) -> tuple[str, ...]:
    """Of a port and its devices, which may join a bond or leave one."""
    return key.name, *spec.devices(key.name)


def _is_port(change: Change, action: Action) -> bool:
    return change.kind is Kind.PORT and change.action is action


def _with_broken(netlink: ObservedNetlink) -> NetlinkState:
    """Owned links, plus pairs with an end missing: those equal no spec, so they are changed or removed."""
    owned = netlink.owned
    if not netlink.broken:
        return owned
    veths: dict[str, Any] = {**owned.veths, **netlink.broken}
    return replace(owned, veths=veths)


def _changes(kind: Kind, desired: Mapping[Any, Any], observed: Mapping[Any, Any]) -> tuple[Change, ...]:
    return tuple(_differences(kind, desired, observed))


def _differences(kind: Kind, desired: Mapping[Any, Any], observed: Mapping[Any, Any]) -> Iterator[Change]:
    delta: Delta[Hashable, Any] = diff(desired, observed)
    for key, value in delta.add.items():
        yield Change(kind, Action.ADD, key, value.owner, value, None, "declared, not there")
    for key, (there, value) in delta.change.items():
        yield Change(kind, Action.CHANGE, key, value.owner, value, there, difference(there, value))
    for key, there in delta.remove.items():
        yield Change(kind, Action.REMOVE, key, _owner(key, there), None, there, "no longer declared")


def _owner(key: Hashable, observed: Any) -> Owner:
    """The owner of an observed resource; a broken pair's key is its owner's text."""
    owner = getattr(observed, "owner", None)
    if isinstance(owner, Owner):
        return owner
    topology, _, entity = str(key).partition("/")
    return Owner(topology, entity)


def difference(there: Any, wanted: Any) -> str:
    """What differs between two specs, in words: 'mtu 1500 -> 1400'."""
    if type(there) is not type(wanted):
        return "damaged: " + (
            "one end of the veth pair is missing or down" if isinstance(there, tuple) else "unreadable"
        )
    parts = []
    for spec in fields(wanted):
        before, after = getattr(there, spec.name), getattr(wanted, spec.name)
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
            parts.append(f"{spec.name} {_show(before)} -> {_show(after)}")
    return ", ".join(parts)


def _show(value: Any) -> str:
    if isinstance(value, Owner):
        return value.text
    if isinstance(value, frozenset):
        return "{" + ", ".join(sorted(_show(item) for item in value)) + "}"
    if hasattr(value, "to") and hasattr(value, "via"):
        return f"{value.to} via {value.via}" if value.via else str(value.to)
    return "none" if value in (None, "") else str(value)
