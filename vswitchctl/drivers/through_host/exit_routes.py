"""Ask the kernel how the host routes the packets of a router, for the nftables rules, `status` and `trace`.

The argument `found` is the `Exit` of the router, which describes its connection to this host.

All functions may raise OSError and ApplyError.
"""

from collections.abc import Iterable, Iterator, Mapping, Set
from ipaddress import ip_address
from typing import NamedTuple

from vswitchctl.drivers.host_ports import topology_devices
from vswitchctl.drivers.through_host import sysctls
from vswitchctl.drivers.through_host.listeners import Listener, find_listeners
from vswitchctl.drivers.through_host.routes import Address, RouteLookup, Sender, WayOut, list_routes
from vswitchctl.drivers.through_host.routing_rules import RoutingRule, matching_rules
from vswitchctl.runtime.grouping import group_by
from vswitchctl.topology.queries.routing import AnyNetwork
from vswitchctl.topology.queries.through_host import INTERNET, Exit, port_range


class HostForward(NamedTuple):
    """A port forward with the addresses at which the host opens it now.

    `named` is the address that the topology file gives to the forward. Without one, the forward uses the
    addresses of the host's default IPv4 way. `devices` has the NICs that hold a given address.
    """

    protocol: str
    ports: str
    addresses: frozenset[Address]
    named: Address | None = None
    devices: frozenset[str] = frozenset()

    @property
    def is_named(self) -> bool:
        return self.named is not None

    @property
    def version(self) -> int:
        return self.named.version if self.named else 4

    def has_port(self, protocol: str, port: int) -> bool:
        return protocol == self.protocol and port in port_range(self.ports)


class ExitWays(NamedTuple):
    """The ways of one router through its host.

    `default` has the way to the internet for each IP version.
    """

    default: Mapping[int, WayOut]
    forwards: tuple[HostForward, ...]

    @property
    def further(self) -> frozenset[str]:
        """Return the devices that hold an address which the topology file gives to an IPv4 forward."""
        return frozenset[str]().union(*(one.devices for one in self.forwards if one.version == 4))

    def list_entrances(self, forward: HostForward) -> frozenset[str]:
        """Return the devices through which the clients of a forward are expected."""
        return self.default[forward.version].devices | forward.devices

    def is_forwarded(self, address: Address, protocol: str, port: int) -> bool:
        return any(address in one.addresses and one.has_port(protocol, port) for one in self.forwards)

    def find_listeners(self) -> set[Listener]:
        """Return the programs of the host that listen at the address and the port of a forward."""
        listeners = set[Listener]()
        by_place = group_by(self.forwards, lambda forward: (forward.addresses, forward.version))
        for (addresses, version), forwards in by_place.items():
            for listener in find_listeners(addresses, version):
                if any(forward.has_port(listener.protocol, listener.port) for forward in forwards):
                    listeners.add(listener)
        return listeners


def find_exit_ways(found: Exit) -> ExitWays:
    excluded_devices = topology_devices() if found.port_addresses or found.ipv6_ports else set()
    forwards = []
    with RouteLookup() as lookup:
        default = {version: find_default_way(lookup, found, version) for version in INTERNET}
        for protocol, ports, address in found.list_forwards():
            if address is None:
                forwards.append(HostForward(protocol, ports, default[4].addresses))
                continue
            devices = lookup.devices_with(address) - excluded_devices
            addresses = frozenset([address] if devices else [])
            forwards.append(HostForward(protocol, ports, addresses, address, frozenset(devices - {"lo"})))
    return ExitWays(default, tuple(forwards))


def find_opened_devices(exits: Iterable[Exit]) -> frozenset[str]:
    """Return the devices that lead to the IPv4 prefixes in `Exit.opened`. This reads all routes."""
    opened = [(found, prefix) for found in exits for prefix in found.opened if prefix.version == 4]
    if not opened:
        return frozenset()
    devices = set[str]()
    with RouteLookup() as lookup:
        for found, prefix in opened:
            sender = Sender(found.transits[0].router, found.device)
            devices |= lookup.way(_middle(prefix), sender).devices
    for route in list_routes([prefix for _, prefix in opened]):
        devices |= route.devices
    # The guard keeps the routers away from the networks behind a host port.
    return frozenset(devices - topology_devices() - {"lo"})


def describe_closed_forwards(found: Exit) -> Iterator[str]:
    """Yield a phrase for each port forward whose address the host lacks."""
    if not found.port_addresses and not found.ipv6_ports:
        return
    for protocol, ports, addresses, address, _ in find_exit_ways(found).forwards:
        if address and not addresses:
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


def find_inbound_obstacle(
    found: Exit, source: Address, destination: Address, exit_devices: Set[str], *, is_named: bool
) -> str:
    """Return why the host does not pass a new connection to a router, or '' if it does.

    The packet is assumed to arrive on the device that leads to its source. `exit_devices` has the devices of
    all routers of the host, and `is_named` is true for a port forward with a `host_address`.
    """
    with RouteLookup() as lookup:
        if lookup.devices_with(source):
            return ""
        devices = lookup.way(source, Sender(destination, found.device)).devices
        default = find_default_way(lookup, found, source.version)
    if not devices:
        return f"it has no route back to {source}"
    if devices & (default.devices | exit_devices):
        return ""
    if is_named and source.version == 6:
        return _describe_ipv6_entrance(found, source, devices)
    return _describe_other_device(found, source, destination, devices, is_named=is_named)


def _describe_ipv6_entrance(found: Exit, source: Address, devices: Set[str]) -> str:
    holders = (forward.devices for forward in find_exit_ways(found).forwards if forward.version == 6)
    if any(devices & some for some in holders):
        return ""
    return (
        "an IPv6 forward is open only on the devices that have its address or the default route, which do "
        f"not lead to {source}"
    )


def _describe_other_device(
    found: Exit, source: Address, destination: Address, devices: Set[str], *, is_named: bool
) -> str:
    """Return why a connection cannot enter through devices without the default route, or '' if it can."""
    if is_named:
        if any(sysctls.read(4, device) for device in devices):
            return ""
        return (
            f"it forwards nothing from {min(devices)}, which leads to {source}. To let that network in, "
            "add a route without 'via' to the router"
        )
    # The rules restrict only the forwarding that vswitchctl has turned on.
    switches = devices if source.version == 4 else ["all"]
    is_routed = any(destination in prefix for prefix in found.public)
    if is_routed and any(sysctls.is_foreign(source.version, device) for device in switches):
        return ""
    return (
        f"it lets connections in only through the device of its default route, which does not lead to "
        f"{source}. To let that network in, add a port forward with a 'host_address'"
    )


def describe_misrouting(lookup: RouteLookup, found: Exit, source: Address, destination: Address) -> str:
    """Return how the host's routing rules cut a connection of a router, or '' if they do not."""
    sender = Sender(source, found.device)
    way = lookup.way(destination, sender)
    # Without a route to the destination, the replies are still checked, but with no incoming device.
    reply_devices = sorted(way.devices) or [""]
    for device in reply_devices:
        reply_sender = Sender(destination, device)
        way_back = lookup.way(source, reply_sender)
        if found.device in way_back.devices:
            continue
        rule = _find_rule_against_replies(source, reply_sender, way_back)
        if rule is not None:
            return f"{rule} keeps the replies to {source} from the router"
        if way.devices:
            return f"routing does not lead the replies to {source} back to the router"
    if way.devices:
        return ""
    host_has_route = bool(lookup.way(destination).devices)
    for rule in matching_rules(destination, sender):
        if rule.drops or (rule.has_own_table and host_has_route):
            return f"{rule} leaves the packets from {source} without a route"
    return ""


def _find_rule_against_replies(source: Address, reply_sender: Sender, way_back: WayOut) -> RoutingRule | None:
    """Return the first routing rule that drops the replies to `source` or diverts them to its own table."""
    found_no_route = way_back.table == 0
    for rule in matching_rules(source, reply_sender):
        diverts = rule.has_own_table and (found_no_route or way_back.table == rule.table)
        if rule.drops or diverts:
            return rule
    return None
