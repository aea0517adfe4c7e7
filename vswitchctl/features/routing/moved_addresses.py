"""Addresses that an edited topology moves to another machine, and the ports to announce them to. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from ipaddress import IPv4Address
from typing import NamedTuple

from vswitchctl.compiler.endpoints import mac_number, own_addresses
from vswitchctl.compiler.wiring_builder import HOST_END
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.topology import LinuxBridge, Topology
from vswitchctl.topology.graph.paths import Forwarding, forwarding, wires
from vswitchctl.topology.queries.nat import outer_ranges, sharing_routers
from vswitchctl.topology.queries.routing import routed_subnets


class Address(NamedTuple):
    """An IP address in a network. version: 4 or 6. number: the address as an integer."""

    network: str
    version: int
    number: int

    @property
    def packed(self) -> bytes:
        return self.number.to_bytes(4 if self.version == 4 else 16, "big")


class Holder(NamedTuple):
    """The interface or gateway with an address. end: 'web1:eth0', '' for a gateway, which is on every bridge.

    switch: the bridge that it is linked to. router: it forwards packets. outer: see `outer_uses`.
    """

    mac: int
    switch: str
    end: str
    router: bool
    outer: bool = False


def outer_uses(topology: Topology) -> Iterator[tuple[Address, str]]:
    """Yield the gateways and the NAT addresses of all outer networks, each with a text that names its use."""
    for network, names in sharing_routers(topology).items():
        for gateway in routed_subnets(topology.networks[network]).values():
            yield Address(network, gateway.version, int(gateway)), "gateway"
        for name in names:
            router = topology.routers[name]
            targets = {int(IPv4Address(address)): target for address, target in router.floating.items()}
            for addresses, _ in outer_ranges(router):
                for number in range(addresses.first, addresses.last + 1):
                    yield Address(network, 4, number), f"{name}/{targets.get(number, '')}"


def holders(topology: Topology) -> dict[Address, Holder]:
    """The holder of every address that only one interface or gateway may use."""
    attached = wires(topology).attached
    found: dict[Address, Holder] = {}
    for end, addresses in own_addresses(topology).items():
        interface = topology.interface(end)
        switch = None if interface is None else attached.get(interface.network, {}).get(end)
        if interface is None or switch is None:
            continue
        holder = Holder(mac_number(topology.endpoint_mac(end)), switch, end, interface.router)
        found |= {Address(interface.network, *address): holder for address in addresses}
    for router in topology.routers.values():
        for network in router.networks:
            gateway = Holder(mac_number(topology.gateway_mac(network)), "", "", router=True)
            for ip in routed_subnets(topology.networks[network]).values():
                found[Address(network, ip.version, int(ip))] = gateway
    for address, _ in outer_uses(topology):
        found[address] = Holder(
            mac_number(topology.gateway_mac(address.network)), "", "", router=True, outer=True
        )
    return found


def moved(before: Mapping[Address, Holder], now: Mapping[Address, Holder]) -> Iterator[Address]:
    """Addresses with a new MAC or port, so that neighbours or external switches have stale entries."""
    for address, holder in now.items():
        former = before.get(address)
        if former is not None and (former.mac, former.switch) != (holder.mac, holder.switch):
            yield address


class Audience:
    """The ports of this host's bridges to which an address of a network is announced.

    Links between bridges are left out: the daemon at the other end announces it there.
    """

    def __init__(self, stored: Stored, ports: Mapping[tuple[str, str], int]) -> None:
        """ports: (bridge, end or switch behind it) -> OpenFlow port, for the bridges of this host."""
        self._topology = stored.topology
        self._wires = wires(stored.topology, stored.failed)
        self._ports = ports
        self._bridges = frozenset(bridge for bridge, _ in ports)
        self._networks: dict[str, Forwarding] = {}

    def of(self, network: str, holder: Holder) -> Iterator[tuple[str, list[int]]]:
        """Bridges and ports, without the port towards the address, and bridges that cannot reach it."""
        paths = self._networks.get(network)
        if paths is None:
            paths = self._networks[network] = forwarding(self._topology, network, self._wires)
        for bridge in sorted(paths.switches & self._bridges):
            way = holder.end if holder.switch == bridge else paths.next_hop.get((bridge, holder.switch))
            if holder.switch and way is None:
                continue
            behind = [end for end, switch in paths.attached.items() if switch == bridge]
            if holder.outer:
                # Only a bridge on the LAN can pass packets for the gateway's MAC to the host that translates.
                lans = self._wires.lans.get(network)
                if lans and lans.keys().isdisjoint(behind):
                    continue
                behind += [HOST_END.format(end) for end in behind]
            behind += [
                near.switch
                for near in paths.around(bridge)
                if near.flood and isinstance(self._topology.nodes[near.switch], LinuxBridge)
            ]
            found = (self._ports.get((bridge, end)) for end in behind if end != way)
            ports = sorted(port for port in found if port is not None)
            if ports:
                yield bridge, ports
