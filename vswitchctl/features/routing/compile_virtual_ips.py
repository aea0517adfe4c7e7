"""Floating addresses (failover, VRRP) of a router's networks, and the MACs that may announce them. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping
from ipaddress import ip_address, ip_interface, ip_network

from vswitchctl.compiler.endpoints import Range, address_range, host_range, mac_number
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.switch import FloatingRange, FloatingSource, Prefix
from vswitchctl.model.topology import Interface, Router, Topology
from vswitchctl.topology.queries.acl_verdicts import BITS
from vswitchctl.topology.queries.routing import AnyNetwork, routed_subnets
from vswitchctl.topology.queries.virtual_ips import inside_subnets


class FloatingAddresses:
    """The floating addresses of one router. found: `floating_ranges` of the topology."""

    def __init__(
        self,
        topology: Topology,
        router: Router,
        tags: Mapping[str, int],
        found: Mapping[str, tuple[AnyNetwork, ...]],
    ) -> None:
        ranges = dict[tuple[int, int, Prefix], FloatingRange]()
        sources = dict[tuple[int, int, Prefix, int], FloatingSource]()
        for network in router.networks:
            if network in found:
                for one in _ranges(topology, network, tags[network], found[network]):
                    ranges.setdefault((one.tag, one.version, one.prefix), one)
                for source in _sources(topology, network, tags[network]):
                    sources.setdefault((source.tag, source.version, source.prefix, source.mac), source)
        self.ranges = tuple(ranges[key] for key in sorted(ranges))
        self.sources = tuple(sources[key] for key in sorted(sources))
        single = [one for one in self.ranges if one.prefix[1] == BITS[one.version]]
        self.single = frozenset((one.tag, one.version, one.prefix[0]) for one in single)
        """(tag, IP version, address) of those that the file names one by one."""


def _members(topology: Topology, network: str) -> list[tuple[str, Interface]]:
    return [(end, one) for end, one in topology.endpoints().items() if one.network == network]


def _shared(members: list[tuple[str, Interface]]) -> Iterator[tuple[str, str]]:
    """(end, address) where one end declares the address and another one is allowed it."""
    # Group the endpoints by address range, because all NICs of a port group have the same ranges.
    users = defaultdict[Range, set[str]](set)
    for end, interface in members:
        for pair in interface.allowed:
            if pair.ip:
                users[address_range(pair.ip)].add(end)
    for end, interface in members:
        for text in interface.ip:
            own = host_range(text)
            if any(addresses.covers(own) and ends != {end} for addresses, ends in users.items()):
                yield end, text.partition("/")[0]


def _ranges(
    topology: Topology, network: str, tag: int, ranges: tuple[AnyNetwork, ...]
) -> Iterator[FloatingRange]:
    subnets, members = routed_subnets(topology.networks[network]), _members(topology, network)
    for end, text in _shared(members):
        address, owner = ip_address(text), Owner(topology.name, f"interfaces/{end}")
        gateway = next((gateway for subnet, gateway in subnets.items() if address in subnet), None)
        if gateway is not None:
            mac, whole = mac_number(topology.endpoint_mac(end)), (int(address), address.max_prefixlen)
            yield FloatingRange(tag, address.version, whole, int(gateway), mac, owner)
    owner = Owner(topology.name, f"networks/{network}")
    declared = {ip_interface(text).ip for _, interface in members for text in interface.ip}
    for found in ranges:
        if found.prefixlen == found.max_prefixlen and found.network_address in declared:
            continue  # shared, and above, or allowed to its owner alone
        gateway = next(gateway for subnet, gateway in subnets.items() if subnet.overlaps(found))
        prefix = int(found.network_address), found.prefixlen
        yield FloatingRange(tag, found.version, prefix, int(gateway), None, owner)


def _sources(topology: Topology, network: str, tag: int) -> Iterator[FloatingSource]:
    """Pairs that port security allows an interface to send: of its own addresses only shared ones."""
    subnets, members = routed_subnets(topology.networks[network]), _members(topology, network)
    gateway = mac_number(topology.gateway_mac(network))
    own: dict[str, list[str]] = {end: [] for end, _ in members}
    for end, text in _shared(members):
        own[end].append(text)
    for end, interface in members:
        mac, owner = topology.endpoint_mac(end), Owner(topology.name, f"interfaces/{end}")
        pairs = [(mac, text) for text in own[end]]
        for pair in interface.allowed:
            pairs += [(pair.mac or mac, text) for text in ([pair.ip] if pair.ip else own[end])]
        for sender, text in pairs:
            for found in inside_subnets(ip_network(text), subnets):
                prefix = int(found.network_address), found.prefixlen
                yield FloatingSource(tag, found.version, prefix, mac_number(sender), gateway, owner)
