"""Compute the desired state of a topology that does not compile.

Such a topology is "held", which means that it stays unchanged on the host. Its desired devices are the
observed devices, and not the devices from the last compilation. A daemon that has just started has no earlier
result, and an earlier result may name a TAP device that now belongs to another VM.
"""

from __future__ import annotations

from collections import ChainMap
from collections.abc import Callable, Iterator, Mapping
from dataclasses import fields, replace
from ipaddress import ip_interface
from typing import Any, TypeVar

from vswitchctl.model.state.resources import (
    DesiredState,
    NetlinkState,
    ObservedNetlink,
    ObservedOvs,
    OvsPortSpec,
    OvsState,
    Owner,
    PortKey,
    TunnelEnds,
)
from vswitchctl.reconcile.device_diff import WiringPlan, lost_uplinks

State = TypeVar("State", NetlinkState, OvsState)

IsHeld = Callable[[Owner], bool]


def held_ends(topology: str, host: str, netlink: ObservedNetlink, ovs: ObservedOvs) -> Iterator[TunnelEnds]:
    """Yield the underlay addresses and routes that must stay for a topology's existing tunnels."""
    tunnels = [
        (port.tunnel, ovs.owned.bridges[key.bridge].datapath_type == "netdev")
        for key, port in ovs.owned.ports.items()
        if port.tunnel is not None and port.owner.topology == topology
    ]
    for underlay in netlink.owned.underlays.values():
        for address in sorted(underlay.addresses | underlay.on_device):
            local = ip_interface(address).ip
            matching = [
                (spec, userspace) for spec, userspace in tunnels if ip_interface(spec.local).ip == local
            ]
            if not matching:
                continue
            remotes = {ip_interface(spec.remote).ip for spec, _ in matching}
            routes, kernel_routes = (
                tuple(route for route in sorted(table, key=str) if ip_interface(route.to).ip in remotes)
                for table in (underlay.routes, underlay.kernel_routes)
            )
            udp_ports = tuple(sorted({spec.port for spec, userspace in matching if userspace}))
            owner = Owner(topology, f"hosts/{host}")
            yield TunnelEnds(owner, underlay.device, address, 0, routes, udp_ports, kernel_routes)


def with_held(
    desired: DesiredState, last: DesiredState, is_held: IsHeld, netlink: ObservedNetlink, ovs: ObservedOvs
) -> DesiredState:
    """Add the existing resources of topologies that do not compile to the desired state.

    `is_held` selects the entities whose resources must stay unchanged. The flows and meters of their bridges
    are copied from `last`, the previous desired state, so that drift is still repaired. If `last` has no
    flows for a bridge, as after a restart, the bridge's flows are not changed.
    """
    devices = _with_observed(desired.netlink, netlink.owned, is_held)
    switch = _with_observed(desired.ovs, OvsState(ovs.owned.bridges), is_held)
    bridges = switch.bridges.keys() - desired.ovs.bridges.keys()
    ports = {
        key: port for key, port in _kept_ports(desired.ovs, is_held, netlink, ovs) if key.bridge in bridges
    }
    services = {
        namespace: spec
        for namespace, spec in last.services.items()
        if is_held(spec.owner) and namespace in devices.namespaces
    }
    return replace(
        desired,
        netlink=devices,
        ovs=OvsState(switch.bridges, ports | desired.ovs.ports),
        flows=_select(last.flows, bridges.__contains__) | desired.flows,
        meters=_select(last.meters, bridges.__contains__) | desired.meters,
        meter_owners=_select(last.meter_owners, lambda key: key[0] in bridges) | desired.meter_owners,
        tunnels=_select(last.tunnels, ports.__contains__) | desired.tunnels,
        lan_uplinks=_select(last.lan_uplinks, ports.__contains__) | desired.lan_uplinks,
        answered=desired.answered | {gateway for gateway in last.answered if gateway.bridge in bridges},
        next_hop_probes=(
            *desired.next_hop_probes,
            *(probe for probe in last.next_hop_probes if probe.bridge in bridges),
        ),
        services={**services, **desired.services},
    )


def with_cookies(desired: DesiredState, cookies: Mapping[int, Owner]) -> DesiredState:
    """Return the desired state with additional cookies, which identify the owners of flows."""
    return replace(desired, cookies=ChainMap(desired.cookies, cookies))  # type: ignore[arg-type]  # read-only


def without_held_pairs(plan: WiringPlan, desired: DesiredState) -> WiringPlan:
    """Return a plan that keeps the damaged veth pairs of topologies that do not compile.

    A damaged pair is normally deleted and recreated, but recreating the pair requires a compiled topology.
    """
    removals = [change for change in plan.netlink_down if change.owner.topology not in desired.faults]
    return replace(plan, netlink_down=removals)


def _kept_ports(
    wanted: OvsState, is_held: IsHeld, netlink: ObservedNetlink, ovs: ObservedOvs
) -> Iterator[tuple[PortKey, OvsPortSpec]]:
    """Yield the existing ports that stay in place while their topology does not compile.

    Three kinds of ports are omitted, because they must still be deleted:

    - The port of a stopped VM would connect the next VM whose TAP device gets the same name.
    - A port whose device another topology now declares would block that topology.
    - The port of an uplink that the host shared before a reboot would disconnect the host.
    """
    claimed = {name for key, port in wanted.ports.items() for name in (key.name, *port.devices(key.name))}
    lost = {change.key for change in lost_uplinks(netlink, ovs)}
    # The TAP device of a newly started VM is not included, because it has no ownership mark yet.
    running = {tap.owner for tap in netlink.owned.taps.values()}
    for key, port in ovs.owned.ports.items():
        if not is_held(port.owner) or key in lost:
            continue
        devices = port.devices(key.name)
        is_stopped = port.vif is not None and port.owner not in running
        if not is_stopped and claimed.isdisjoint((key.name, *devices)):
            yield key, port


def _with_observed(desired: State, observed: State, is_held: IsHeld) -> State:
    """Return the desired resources plus the observed resources whose owner satisfies `is_held`."""
    kinds = {}
    for kind in fields(desired):
        held = {key: spec for key, spec in getattr(observed, kind.name).items() if is_held(spec.owner)}
        kinds[kind.name] = held | getattr(desired, kind.name)
    return replace(desired, **kinds)


def _select(values: Mapping[Any, Any], is_wanted: Callable[[Any], bool]) -> dict[Any, Any]:
    return {key: value for key, value in values.items() if is_wanted(key)}
