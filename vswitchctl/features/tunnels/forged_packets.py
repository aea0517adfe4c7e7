"""Prevent VMs from injecting traffic into other networks by forging tunnel packets.

The userspace datapath decapsulates a packet that is addressed to the host's tunnel endpoint, even if a VM
sent it. This happens on output to any device with an IP address, even a link-local address. See
terminate_native_tunnel in ofproto/ofproto-dpif-xlate.c.

A VM that may send from another host's address could thus reach every network of every tenant. Each network
therefore drops such frames, even in topologies without tunnels. The flows do not match the IP address,
because tenants may use the same one for their own tunnels. There are two exceptions:

- A network that is connected to the underlay device through a veth pair is exempt, because on a host with one
  NIC it carries the real tunnel packets.
- Remote switches have no such flows, because the daemon does not know the MAC address of their underlay
  device.
"""

from collections.abc import Iterable, Mapping, Sequence
from ipaddress import ip_interface
from typing import NamedTuple

from vswitchctl.compiler.endpoints import mac_number
from vswitchctl.model.state.resources import Device, OvsState, PortKey, TunnelEnds
from vswitchctl.model.switch import Switch, TunnelGuard, TunnelPacket


class HostTunnels(NamedTuple):
    """The headers of a host's legitimate tunnel packets, and the devices on which they may arrive."""

    packets: tuple[TunnelPacket, ...] = ()
    inlets: frozenset[str] = frozenset()


def host_tunnels(ends: Iterable[TunnelEnds], devices: Mapping[str, Device]) -> HostTunnels:
    """Return the headers and ingress devices of this host's userspace tunnel traffic.

    `ends` must list the tunnel endpoints of all topologies, because the topologies share one datapath.
    """
    macs = set()
    packets = set[TunnelPacket]()
    for end in ends:
        if not end.udp_ports or end.device not in devices:
            continue
        mac = devices[end.device].mac
        if mac:
            macs.add(mac)
            version = ip_interface(end.address).version
            packets.update(TunnelPacket(mac_number(mac), version, port) for port in end.udp_ports)
    # Match devices by MAC address, so that a VLAN device's parent device is included too.
    inlets = set[str]()
    for device in devices.values():
        if device.mac in macs:
            inlets.update(device.peers)
    return HostTunnels(tuple(sorted(packets)), frozenset(inlets))


def tunnel_guards(
    tunnels: HostTunnels, switches: Sequence[Switch], ovs: OvsState, ofports: Mapping[PortKey, int]
) -> Mapping[str, TunnelGuard]:
    """Return a filter for each userspace bridge that drops forged tunnel packets.

    Networks that are connected to the underlay device are exempt, because they may carry real tunnel traffic.
    """
    if not tunnels.packets:
        return {}
    exempt = frozenset(tag for switch in switches for tag in _networks_of(tunnels.inlets, switch, ofports))
    guard = TunnelGuard(tunnels.packets, exempt)
    return {switch.name: guard for switch in switches if ovs.bridges[switch.name].datapath_type == "netdev"}


def _networks_of(devices: Iterable[str], switch: Switch, ofports: Mapping[PortKey, int]) -> set[int]:
    """Return the VLAN tags of all networks on the bridge ports that are named in `devices`."""
    keys = (PortKey(switch.name, device) for device in devices)
    numbers = {ofports[key] for key in keys if key in ofports}
    if not numbers:
        return set()
    tags = set[int]()
    for port in switch.ports:
        if port.ofport in numbers:
            tags.update(membership.tag for membership in port.memberships)
    return tags
