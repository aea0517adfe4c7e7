"""Ask the kernel how the host routes the packets of a router, for the nftables rules, `status` and `trace`.

All functions may raise OSError and ApplyError.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from ipaddress import ip_address
from typing import NamedTuple

from vswitchctl.drivers.forwarding.listeners import Listener, find_listeners
from vswitchctl.drivers.forwarding.routes import Address, RouteLookup, Sender, WayOut, list_routes
from vswitchctl.drivers.forwarding.routing_rules import matching_rules
from vswitchctl.drivers.host_ports import topology_devices
from vswitchctl.topology.queries.routing import AnyNetwork
from vswitchctl.topology.queries.through_host import INTERNET, Exit, port_range


class HostForward(NamedTuple):
    """A port forward with the addresses at which the host opens it now. The file may name the address."""

    protocol: str
    ports: str
    addresses: frozenset[Address]
    is_named: bool

    def has_port(self, protocol: str, port: int) -> bool:
        return protocol == self.protocol and port in port_range(self.ports)


class ExitWays(NamedTuple):
    """The ways of one router through its host.

    - `default` has the way to the internet for each IP version.
    - `further` has the devices with the address of a port forward that names one.
    """

    default: Mapping[int, WayOut]
    further: frozenset[str]
    forwards: tuple[HostForward, ...]

    def is_forwarded(self, address: Address, protocol: str, port: int) -> bool:
        return any(address in one.addresses and one.has_port(protocol, port) for one in self.forwards)

    def find_listeners(self) -> set[Listener]:
        """Return the programs of the host that listen at the address and the port of a forward."""
        listeners = set[Listener]()
        for addresses in {forward.addresses for forward in self.forwards}:
            forwards = [forward for forward in self.forwards if forward.addresses == addresses]
            for listener in find_listeners(addresses):
                if any(forward.has_port(listener.protocol, listener.port) for forward in forwards):
                    listeners.add(listener)
        return listeners


def find_exit_ways(found: Exit) -> ExitWays:
    named = dict(found.port_addresses)
    closed = topology_devices() if named else set()
    further = set[str]()
    forwards = []
    with RouteLookup() as lookup:
        default = {version: find_default_way(lookup, found, version) for version in INTERNET}
        for port in found.ports:
            addresses = default[4].addresses
            if port in named:
                devices = lookup.devices_with(named[port]) - closed
                addresses = frozenset([named[port]] if devices else [])
                further |= devices
            forwards.append(HostForward(*port, addresses, port in named))
    return ExitWays(default, frozenset(further - {"lo"}), tuple(forwards))


def find_opened_devices(exits: Iterable[Exit]) -> frozenset[str]:
    """Return the devices that lead to the IPv4 prefixes which the routers open. This reads all routes."""
    opened = [(found, prefix) for found in exits for prefix in found.opened if prefix.version == 4]
    if not opened:
        return frozenset()
    devices = set[str]()
    with RouteLookup() as lookup:
        for found, prefix in opened:
            devices |= lookup.way(_middle(prefix), Sender(found.transits[0].router, found.device)).devices
    for route in list_routes([prefix for _, prefix in opened]):
        devices |= route.devices
    # The guard keeps the routers away from the networks behind a host port.
    return frozenset(devices - topology_devices() - {"lo"})


def describe_closed_forwards(found: Exit) -> Iterator[str]:
    """Yield a phrase for each port forward whose address the host lacks."""
    named = dict(found.port_addresses)
    for protocol, ports, addresses, is_named in find_exit_ways(found).forwards if named else ():
        if is_named and not addresses:
            address = named[protocol, ports]
            yield f"{protocol} port {ports} stays closed until a NIC of the host has the address {address}"


def _middle(prefix: AnyNetwork) -> Address:
    """Return an address of a prefix that is unlikely to be a gateway's or a broadcast address."""
    return prefix[prefix.num_addresses // 2]


def list_sources(found: Exit, version: int) -> list[Address]:
    """Return an address from each prefix that a router sends from. Its own address comes first."""
    sources = [transit.router for transit in found.transits]
    sources += map(_middle, (*found.public, *found.unique_local))
    return [address for address in sources if address.version == version]


def find_default_way(lookup: RouteLookup, found: Exit, version: int) -> WayOut:
    """Return where the packets of a router leave for the internet, which may depend on their source."""
    way = WayOut()
    for source in list_sources(found, version):
        way = way.joined(lookup.way(ip_address(INTERNET[version]), Sender(source, found.device)))
    return way


def find_obstacle(found: Exit, source: Address, destination: Address) -> str:
    """Return why the host does not carry a connection of a router, or '' if it does."""
    with RouteLookup() as lookup:
        misrouting = describe_misrouting(lookup, found, source, destination)
        devices = lookup.way(destination, Sender(source, found.device)).devices
        default = find_default_way(lookup, found, destination.version)
    if misrouting:
        return misrouting
    if not devices:
        return f"it has no route to {destination}"
    if devices.isdisjoint(default.devices) and not any(destination in prefix for prefix in found.opened):
        return (
            f"it forwards only through the device of its default route, which does not lead to "
            f"{destination}. To open that network, add a route without 'via' to the router"
        )
    return ""


def describe_misrouting(lookup: RouteLookup, found: Exit, source: Address, destination: Address) -> str:
    """Return how the host's routing rules cut a connection of a router, or '' if they do not."""
    sender = Sender(source, found.device)
    way = lookup.way(destination, sender)
    for device in sorted(way.devices) or [""]:
        server = Sender(destination, device)
        back = lookup.way(source, server)
        if found.device not in back.devices:
            for rule in matching_rules(source, server):
                if rule.drops or (rule.has_own_table and back.table in (0, rule.table)):
                    return f"{rule} keeps the replies to {source} from the router"
            if way.devices:
                return f"routing does not lead the replies to {source} back to the router"
    if way.devices:
        return ""
    has_own_way = bool(lookup.way(destination).devices)
    for rule in matching_rules(destination, sender):
        if rule.drops or (rule.has_own_table and has_own_way):
            return f"{rule} leaves the packets from {source} without a route"
    return ""
