"""Compile this host's tunnel IP addresses, and the underlay bridges for userspace tunnels.

All topologies share the underlay bridges, because a NIC can belong to only one bridge. A `vtep` is the
tunnel endpoint of one topology on this host, which a `TunnelEnds` describes.
"""

from collections.abc import Iterable, Mapping, Sequence
from ipaddress import ip_interface
from itertools import groupby
from operator import attrgetter
from typing import NamedTuple

from vswitchctl.compiler.cache import step
from vswitchctl.compiler.flows import FlowCompiler
from vswitchctl.compiler.inputs import APPS, DEVICES, OFPORTS, TUNNEL_ENDS
from vswitchctl.model.document.device_names import underlay_bridge
from vswitchctl.model.identifiers import strip_prefix_length
from vswitchctl.model.state.resources import (
    DesiredState,
    Device,
    OvsBridgeSpec,
    OvsPortSpec,
    Owner,
    PortKey,
    RouteSpec,
    TunnelEnds,
    UnderlaySpec,
)
from vswitchctl.model.switch import Switch, Underlay
from vswitchctl.pipeline.app import App


def needs_bridge(vtep: TunnelEnds) -> bool:
    """Return whether any tunnel uses the userspace datapath, and therefore needs an underlay bridge."""
    return bool(vtep.udp_ports)


class _UnderlayFacts(NamedTuple):
    """The state of this host's underlay devices, and the tunnel endpoints to configure on them.

    `ofports` and `devices` are keyed by device name. `pending` says why a host's tunnels cannot work yet.
    """

    vteps: Sequence[TunnelEnds]
    ofports: Mapping[str, int | None]
    devices: Mapping[str, Device | None]
    pending: dict[Owner, str]


@step(TUNNEL_ENDS, OFPORTS, DEVICES, compare=True)
def _underlay_facts(
    vteps: Sequence[TunnelEnds], ofports: Mapping[PortKey, int], devices: Mapping[str, Device]
) -> _UnderlayFacts:
    names = {vtep.device for vtep in vteps if vtep.device}
    numbers = {name: ofports.get(PortKey(underlay_bridge(name), name)) for name in names}
    # Leave an address alone if it is on another device than the declared one.
    usable_vteps = [vtep for vtep in vteps if _find_other_device(vtep, devices) is None]
    pending = {}
    for vtep in vteps:
        reason = _pending_reason(vtep, numbers.get(vtep.device), devices)
        if reason:
            pending[vtep.owner] = reason
    return _UnderlayFacts(usable_vteps, numbers, {name: devices.get(name) for name in names}, pending)


@step(_underlay_facts, APPS)
def underlay_state(facts: _UnderlayFacts, apps: Sequence[App]) -> DesiredState:
    """Return the underlay bridges, addresses, routes and flows that this host should have.

    A resource that several topologies share is attributed to the alphabetically first topology.
    """
    desired = DesiredState(pending=facts.pending)
    by_device = attrgetter("device")
    for device, sharing in groupby(sorted(facts.vteps, key=by_device), key=by_device):
        if device:
            _add_underlay_device(desired, device, list(sharing), facts.devices[device])
            ofport = facts.ofports[device]
            if ofport is not None and underlay_bridge(device) in desired.ovs.bridges:
                _add_flows(apps, desired, underlay_bridge(device), ofport, facts.vteps)
    return desired


def _add_flows(
    apps: Sequence[App], desired: DesiredState, bridge: str, ofport: int, vteps: Iterable[TunnelEnds]
) -> None:
    spec = desired.netlink.underlays[bridge]
    versions = tuple(sorted({ip_interface(address).version for address in spec.addresses}))
    udp_ports = tuple(sorted({port for vtep in vteps for port in vtep.udp_ports}))
    switch = Switch(
        bridge, spec.owner, ports=(), macs=(), networks=(), underlay=Underlay(ofport, versions, udp_ports)
    )
    desired.flows[bridge] = FlowCompiler(apps).compile(switch)


def _add_underlay_device(
    desired: DesiredState, device: str, sharing: Sequence[TunnelEnds], device_state: Device | None
) -> None:
    """Add the bridge, addresses and routes of an underlay device to the desired state.

    Only userspace tunnels need the bridge. The bridge uses the device's MAC address, so that it receives the
    tunnel packets.
    """
    bridge = underlay_bridge(device)
    owner = sharing[0].owner
    userspace_vteps = [vtep for vtep in sharing if needs_bridge(vtep)]
    if userspace_vteps:
        mac = "" if device_state is None else device_state.mac
        desired.ovs.bridges[bridge] = OvsBridgeSpec(owner, "netdev", hwaddr=mac)
        desired.ovs.ports[PortKey(bridge, device)] = OvsPortSpec(owner)
    on_bridge = frozenset(vtep.address for vtep in userspace_vteps)
    # These are the addresses that vswitchctl must configure, because the device does not have them otherwise.
    assigned = frozenset(
        vtep.address
        for vtep in sharing
        if device_state is None or not _has_preexisting_address(device_state, vtep.address)
    )
    if on_bridge or assigned:
        desired.netlink.underlays[bridge] = UnderlaySpec(
            owner=owner,
            device=device,
            addresses=on_bridge,
            on_device=on_bridge | assigned,
            routes=_merge_routes(vtep.routes for vtep in sharing),
            kernel_routes=_merge_routes(vtep.kernel_routes for vtep in sharing if vtep.address in assigned),
        )


def _merge_routes(routes: Iterable[Sequence[RouteSpec]]) -> frozenset[RouteSpec]:
    """Merge several lists of routes. If a destination is in several lists, the first list wins."""
    by_destination = {}
    for group in reversed(list(routes)):  # Go backwards, so that an earlier list overwrites a later one.
        for route in group:
            by_destination[route.to] = route
    return frozenset(by_destination.values())


def _has_preexisting_address(device: Device, address: str) -> bool:
    """Return whether a device has the IP address from a source other than vswitchctl."""
    preexisting = device.addresses - device.given  # `given` has the addresses that vswitchctl has added.
    return _has_address(device._replace(addresses=preexisting), address)


def _find_other_device(vtep: TunnelEnds, devices: Mapping[str, Device]) -> str | None:
    """Return the name of the device that has the tunnel address instead of the declared underlay device.

    Return None if the declared device has the address, or if no device has it.
    """
    names = [
        name for name, device in devices.items() if not device.tap and _has_address(device, vtep.address)
    ]
    return None if vtep.device in names else next(iter(names), None)


def _has_address(device: Device, address: str) -> bool:
    wanted = strip_prefix_length(address)
    return any(strip_prefix_length(assigned) == wanted for assigned in device.addresses)


def _pending_reason(vtep: TunnelEnds, ofport: int | None, devices: Mapping[str, Device]) -> str:
    """Return the reason why a topology's tunnels cannot work yet, or '' if nothing is missing."""
    other_device = _find_other_device(vtep, devices)
    device = devices.get(vtep.device)
    if other_device and needs_bridge(vtep):
        problem = (
            f"the host's tunnel address is on device '{other_device}', not on the declared underlay device"
            if vtep.device
            else f"the host's tunnel address is on device '{other_device}', but the userspace datapath can "
            "terminate tunnels only on its own bridges"
        )
        return f"{problem}; write 'underlay: {other_device}'"
    if other_device or not vtep.device:
        return ""
    if device is None:
        return f"underlay device '{vtep.device}' does not exist yet"
    if ofport is None and needs_bridge(vtep):
        return f"Open vSwitch has not assigned an OpenFlow port number to underlay port '{vtep.device}'"
    if device.mtu < vtep.mtu:
        return (
            f"underlay device '{vtep.device}' has an MTU of {device.mtu}, but the topology file specifies "
            f"{vtep.mtu}; write 'mtu: {device.mtu}'"
        )
    return ""
