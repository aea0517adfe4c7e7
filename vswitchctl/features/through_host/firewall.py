"""Ask a copy of the host's firewall about a router with `through_host`. The functions raise Unknown."""

from collections.abc import Iterator
from ipaddress import ip_address, ip_interface
from itertools import product

from vswitchctl.drivers.firewall_chains import Rule
from vswitchctl.drivers.firewall_copy.constants import PUBLIC_ADDRESSES
from vswitchctl.drivers.firewall_copy.questions import Entrance, RouterDrops, Taken, TakenPorts, ask
from vswitchctl.drivers.through_host.exit_routes import ExitWays, find_exit_ways, list_sources
from vswitchctl.drivers.through_host.routes import Address
from vswitchctl.topology.queries.through_host import INTERNET, Exit, Transit, port_range


def find_taken_ports(ways: ExitWays) -> Taken:
    """Return the ports of the forwards that another program's rule leads elsewhere."""
    for version in INTERNET:
        entrances = tuple(_list_entrances(ways, version))
        taken = ask(TakenPorts(entrances)) if entrances else Taken()
        if taken.ports:
            return taken
    return Taken()


def _list_entrances(ways: ExitWays, version: int) -> Iterator[Entrance]:
    forwards = (forward for forward in ways.forwards if forward.version == version)
    for forward in sorted(forwards, key=lambda forward: (forward.protocol, forward.ports)):
        devices = ways.list_entrances(forward)
        for device, address in product(sorted(devices), sorted(forward.addresses, key=int)):
            yield Entrance(device, address, forward.protocol, port_range(forward.ports))


def find_planned_drops(host_exit: Exit) -> list[Rule]:
    """Return the rules that would drop the router's connections to the internet, or its forwarded ones."""
    ways = find_exit_ways(host_exit)
    drops: list[Rule] = []
    for transit in host_exit.used_transits:
        version = transit.subnet.version
        leads_out = ways.default[version].devices and not host_exit.only_forwards
        destination = PUBLIC_ADDRESSES[version] if leads_out else None
        # The router translates IPv4, whereas an IPv6 packet keeps the address of its endpoint.
        source = transit.router if version == 4 else list_sources(host_exit, version)[-1]
        drops += ask(_describe(host_exit, transit, source, destination, _list_inbound(ways, version)))
    return list(dict.fromkeys(drops))


def find_observed_drops(host_exit: Exit, lost_probes: list[Transit], *, is_inbound: bool) -> list[Rule]:
    """Return the rules that drop the probes of the health check, or the connections to the forwards."""
    drops: list[Rule] = []
    for transit in host_exit.transits:
        version = transit.subnet.version
        destination = ip_address(INTERNET[version]) if transit in lost_probes else None
        forwards = _list_inbound(find_exit_ways(host_exit), version) if is_inbound else ()
        if destination or forwards:
            question = _describe(host_exit, transit, transit.router, destination, forwards)
            drops += ask(question, is_periodic=True)
    return list(dict.fromkeys(drops))


def _list_inbound(ways: ExitWays, version: int) -> tuple[Entrance, ...]:
    """Return the entrances of the clients on the internet. An address on another device is not for them."""
    way = ways.default[version]
    entrances = _list_entrances(ways, version)
    return tuple(one for one in entrances if one.device in way.devices and one.address in way.addresses)


def _describe(
    host_exit: Exit,
    transit: Transit,
    source: Address,
    destination: Address | None,
    forwards: tuple[Entrance, ...],
) -> RouterDrops:
    host = ip_interface((transit.host, transit.subnet.prefixlen))
    is_private = any(source in prefix for prefix in host_exit.private)
    return RouterDrops(host_exit.device, host, source, is_private, destination, forwards)
