"""Floating addresses: those that interfaces are `allowed` in a network with a gateway. Pure.

A floating address moves between machines by failover (VRRP, keepalived), so the file does not say which
interface has it: routers find its holder by ARP and neighbour discovery.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping
from functools import cache
from ipaddress import ip_address, ip_interface, ip_network

from vswitchctl.model.topology import Topology
from vswitchctl.topology.queries.routing import AnyNetwork, routed_subnets, router_of


def allowed_addresses(topology: Topology) -> Iterator[tuple[str, AnyNetwork]]:
    """Yield each `allowed` address or subnet together with its network.

    The addresses of a port group count even while no NIC is in the group, because a route may name one.
    """
    lists = [(one.network, one.allowed) for one in topology.endpoints().values() if one.allowed]
    for name, network in topology.networks.items():
        lists += [(name, group.allowed) for group in network.portgroups.values()]
    texts = dict.fromkeys((name, pair.ip) for name, pairs in lists for pair in pairs)
    return ((name, ip_network(text)) for name, text in texts if text is not None)


def floating_ranges(topology: Topology) -> Mapping[str, tuple[AnyNetwork, ...]]:
    """Network -> ranges of floating addresses in its routed subnets, in order."""
    routers = router_of(topology)
    found: dict[str, set[AnyNetwork]] = defaultdict(set)
    subnets = cache(lambda name: routed_subnets(topology.networks[name]))
    for name, addresses in allowed_addresses(topology):
        if name in routers and name in topology.networks:
            found[name].update(inside_subnets(addresses, subnets(name)))
    return {
        network: tuple(sorted(ranges, key=lambda one: (one.version, int(one.network_address), one.prefixlen)))
        for network, ranges in found.items()
        if ranges
    }


def inside_subnets(addresses: AnyNetwork, subnets: Collection[AnyNetwork]) -> list[AnyNetwork]:
    """The part of a range in each subnet: of two ranges that overlap, one contains the other."""
    return [
        max(addresses, subnet, key=lambda one: one.prefixlen)
        for subnet in subnets
        if subnet.version == addresses.version and subnet.overlaps(addresses)
    ]


def possible_holders(topology: Topology, network: str, address: str) -> tuple[str, ...]:
    """Interfaces of a network that declare an address or are `allowed` it; () unless it is a floating one.

    An address that one interface declares and no other may use does not float.
    """
    wanted = ip_address(address)
    declaring, allowed = set[str](), set[str]()
    for end, interface in topology.endpoints().items():
        if interface.network == network:
            if any(ip_interface(own).ip == wanted for own in interface.ip):
                declaring.add(end)
            if any(pair.ip is not None and wanted in ip_network(pair.ip) for pair in interface.allowed):
                allowed.add(end)
    return tuple(sorted(declaring | allowed)) if allowed - declaring else ()


def floating_last(topology: Topology, end: str) -> tuple[str, ...]:
    """The addresses that an interface declares, floating ones last."""
    interface = topology.interface(end)
    if interface is None:
        return ()
    versions = [ip_interface(text).version for text in interface.ip]
    if len(versions) == len(set(versions)):
        return interface.ip
    network = interface.network
    return tuple(
        sorted(
            interface.ip,
            key=lambda text: bool(possible_holders(topology, network, text.partition("/")[0])),
        )
    )
