"""Protection against forged tunnel packets on the userspace datapath. Pure.

Open vSwitch decapsulates a frame wherever it is output to a device with an IP address, also a link-local one
on a TAP, on any bridge of the datapath (terminate_native_tunnel, ofproto/ofproto-dpif-xlate.c). It only
needs the MAC, address and UDP port of the host's tunnels. So a guest could send into any network.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from ipaddress import ip_interface
from typing import NamedTuple

from vswitchctl.compiler.endpoints import mac_number
from vswitchctl.model.state.resources import Device, OvsState, PortKey, TunnelEnds
from vswitchctl.model.switch import Switch, TunnelGuard, TunnelPacket


class HostTunnels(NamedTuple):
    """What a host decapsulates. inlets: devices by which real tunnel packets may reach its underlay."""

    packets: tuple[TunnelPacket, ...] = ()
    inlets: frozenset[str] = frozenset()


def host_tunnels(ends: Iterable[TunnelEnds], devices: Mapping[str, Device]) -> HostTunnels:
    """ends: of all topologies, since they share the datapath."""
    there = (one for one in ends if one.udp_ports and one.device in devices)
    found = [(one, mac) for one in there if (mac := devices[one.device].mac)]
    macs = {mac for _, mac in found}
    packets = {
        TunnelPacket(mac_number(mac), ip_interface(one.address).version, port)
        for one, mac in found
        for port in one.udp_ports
    }
    # By MAC, for a VLAN device has that of its parent.
    inlets = frozenset(peer for device in devices.values() if device.mac in macs for peer in device.peers)
    return HostTunnels(tuple(sorted(packets)), inlets)


def tunnel_guards(
    tunnels: HostTunnels, switches: Sequence[Switch], ovs: OvsState, ofports: Mapping[PortKey, int]
) -> Mapping[str, TunnelGuard]:
    """Bridge -> what it drops. switches: of one topology.

    A network that leads to the underlay device is left out: real tunnel packets may pass through it.
    """
    if not tunnels.packets:
        return {}
    exempt = frozenset(tag for switch in switches for tag in _networks_of(tunnels.inlets, switch, ofports))
    guard = TunnelGuard(tunnels.packets, exempt)
    return {switch.name: guard for switch in switches if ovs.bridges[switch.name].datapath_type == "netdev"}


def _networks_of(devices: Iterable[str], switch: Switch, ofports: Mapping[PortKey, int]) -> set[int]:
    """Tags of the networks in which a bridge has any of these devices as a port."""
    keys = (PortKey(switch.name, device) for device in devices)
    numbers = {ofports[key] for key in keys if key in ofports}
    if not numbers:
        return set()
    return {part.tag for port in switch.ports if port.ofport in numbers for part in port.memberships}
