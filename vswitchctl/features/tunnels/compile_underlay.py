"""The underlay: tunnel endpoint (VTEP) addresses on devices towards other hosts, and their bridges. Pure.

All topologies of a host share them. Only a userspace datapath needs the bridge; a device is a port of one.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from ipaddress import ip_interface
from itertools import groupby
from operator import attrgetter
from typing import NamedTuple

from vswitchctl.compiler.cache import step
from vswitchctl.compiler.flows import FlowCompiler
from vswitchctl.compiler.inputs import APPS, DEVICES, OFPORTS, TUNNEL_ENDS
from vswitchctl.model.document.device_names import underlay_bridge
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


def needs_bridge(ends: TunnelEnds) -> bool:
    """Whether any tunnels are of the userspace datapath."""
    return bool(ends.udp_ports)


class _UnderlayFacts(NamedTuple):
    """The tunnel ends that can use their underlay device, and the state of those devices."""

    ends: Sequence[TunnelEnds]
    ofports: Mapping[str, int | None]
    devices: Mapping[str, Device | None]
    pending: dict[Owner, str]


@step(TUNNEL_ENDS, OFPORTS, DEVICES, compare=True)
def _underlay_facts(
    ends: Sequence[TunnelEnds], ofports: Mapping[PortKey, int], devices: Mapping[str, Device]
) -> _UnderlayFacts:
    names = {end.device for end in ends if end.device}
    numbers = {name: ofports.get(PortKey(underlay_bridge(name), name)) for name in names}
    return _UnderlayFacts(
        [end for end in ends if _place(end, devices) in ("", end.device)],
        numbers,
        {name: devices.get(name) for name in names},
        {end.owner: reason for end in ends if (reason := _lacking(end, numbers.get(end.device), devices))},
    )


@step(_underlay_facts, APPS)
def underlay_state(facts: _UnderlayFacts, apps: Sequence[App]) -> DesiredState:
    """Return the underlay of this host. The first topology in alphabetical order owns a shared resource."""
    desired = DesiredState(pending=facts.pending)
    by_device = attrgetter("device")
    for device, sharing in groupby(sorted(facts.ends, key=by_device), key=by_device):
        if device:
            _add(desired, device, list(sharing), facts.devices[device])
            number = facts.ofports[device]
            if number is not None and underlay_bridge(device) in desired.ovs.bridges:
                _add_flows(apps, desired, underlay_bridge(device), number, facts.ends)
    return desired


def _add_flows(
    apps: Sequence[App], desired: DesiredState, bridge: str, number: int, ends: Iterable[TunnelEnds]
) -> None:
    spec = desired.netlink.underlays[bridge]
    versions = tuple(sorted({ip_interface(address).version for address in spec.addresses}))
    udp_ports = tuple(sorted({port for one in ends for port in one.udp_ports}))
    switch = Switch(bridge, spec.owner, (), (), (), underlay=Underlay(number, versions, udp_ports))
    desired.flows[bridge] = FlowCompiler(apps).compile(switch)


def _add(desired: DesiredState, device: str, sharing: Sequence[TunnelEnds], found: Device | None) -> None:
    """Add the devices. Other hosts ask the kernel for the address's MAC, so the bridge has the device's MAC.

    Where no tunnel needs a bridge, and the device had its addresses, there is nothing to do.
    """
    bridge, owner = underlay_bridge(device), sharing[0].owner
    ended_by_switch = [one for one in sharing if needs_bridge(one)]
    if ended_by_switch:
        mac = "" if found is None else found.mac
        desired.ovs.bridges[bridge] = OvsBridgeSpec(owner, "netdev", hwaddr=mac)
        desired.ovs.ports[PortKey(bridge, device)] = OvsPortSpec(owner)
    on_bridge = frozenset(one.address for one in ended_by_switch)
    given = frozenset(one.address for one in sharing if found is None or not _had(found, one.address))
    if on_bridge or given:
        desired.netlink.underlays[bridge] = UnderlaySpec(
            owner,
            device,
            on_bridge,
            on_bridge | given,
            _ways(one.routes for one in sharing),
            kernel_routes=_ways(one.kernel_routes for one in sharing if one.address in given),
        )


def _ways(routes: Iterable[Sequence[RouteSpec]]) -> frozenset[RouteSpec]:
    """One route to each remote endpoint: that of the first topology."""
    return frozenset({route.to: route for each in reversed(list(routes)) for route in each}.values())


def _had(device: Device, address: str) -> bool:
    """Whether a device has an address that is not from us."""
    return _has(device._replace(addresses=device.addresses - device.given), address)


def _place(one: TunnelEnds, devices: Mapping[str, Device]) -> str:
    """The kernel's device with the address, if possible the one that the file names; '' for none."""
    there = [name for name, device in devices.items() if not device.tap and _has(device, one.address)]
    return one.device if one.device in there else next(iter(there), "")


def _has(device: Device, address: str) -> bool:
    return any(one.partition("/")[0] == address.partition("/")[0] for one in device.addresses)


def _lacking(one: TunnelEnds, number: int | None, devices: Mapping[str, Device]) -> str:
    """Why the tunnels of a topology do not work yet, '' where nothing is missing."""
    place, device = _place(one, devices), devices.get(one.device)
    is_elsewhere = place not in ("", one.device)
    if is_elsewhere and needs_bridge(one):
        problem = (
            f"the host's tunnel address is on device '{place}', not on the declared underlay device"
            if one.device
            else f"the host's tunnel address is on device '{place}', but the userspace datapath can "
            "terminate tunnels only on its own bridges"
        )
        return f"{problem}; write 'underlay: {place}'"
    if is_elsewhere or not one.device:
        return ""
    if device is None:
        return f"underlay device '{one.device}' does not exist yet"
    if number is None and needs_bridge(one):
        return f"Open vSwitch has not assigned an OpenFlow port number to underlay port '{one.device}'"
    if device.mtu < one.mtu:
        return (
            f"underlay device '{one.device}' has an MTU of {device.mtu}, but the topology file specifies "
            f"{one.mtu}; write 'mtu: {device.mtu}'"
        )
    return ""
