"""List each endpoint's inbound and outbound NAT access, and how a topology change affects it."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import cache, cached_property
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_interface, ip_network
from typing import Final, NamedTuple

from vswitchctl.model.document.nat import FLOATING_RULE, FORWARD_RULE, SOURCE_RULE, Forward, Range, pool_range
from vswitchctl.model.entity_id import Section
from vswitchctl.model.ip_protocols import ICMP, ICMPV6, PROTOCOL_NUMBERS, TCP, UDP
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.topology import Interface, Router, RouterRoute, Topology
from vswitchctl.model.views.health import HealthView
from vswitchctl.model.views.plan import OutsideView
from vswitchctl.topology.queries.acl_verdicts import Prefixes, Rulings
from vswitchctl.topology.queries.nat import floating_target, forward_address, inner_address, target
from vswitchctl.topology.queries.routing import AnyAddress, is_routed, next_hop_network, routes_to_outside
from vswitchctl.topology.queries.through_host import INTERNET, UNIQUE_LOCAL, Exit, find_exits
from vswitchctl.topology.queries.traffic_classes import Traffic, list_traffic_classes


class NatPath(NamedTuple):
    """An endpoint's inbound or outbound access to an external network through NAT.

    - `addresses` is the range of external NAT addresses.
    - `peer` is an external address that the ACLs allow, and is the router's next hop if possible.
    - `traffic` is a test packet that the endpoint's ACLs allow.
    - `service` is set only for port forwarding, for example to 'tcp 8080'.
    - `clients` has ranges of allowed addresses, if only the client's address selects the target.
    - `through_host` is true if the exit host replaces the address with its own.

    An IPv6 path has no NAT on the router, and `addresses` is the endpoint's own address.
    """

    incoming: bool
    end: str
    addresses: Range
    router: str
    peer: str
    traffic: Traffic
    service: str
    rule: int
    clients: tuple[range, ...] = ()
    through_host: bool = False

    @property
    def is_translated(self) -> bool:
        return self.traffic.version == 4

    @property
    def address(self) -> str:
        first, last = map(_ADDRESS_TYPES[self.traffic.version], self.addresses)
        return str(first) if first == last else f"{first}-{last}"


_ADDRESS_TYPES: Final[Mapping[int, Callable[[int], AnyAddress]]] = {4: IPv4Address, 6: IPv6Address}

_TEST_TRAFFIC = tuple(
    kind
    for version, number in ((4, ICMP), (6, ICMPV6))
    for kind in (
        Traffic("icmp", version, number),
        *(
            Traffic(name, version, PROTOCOL_NUMBERS[name], port, ((port, port),))
            for name in ("tcp", "udp")
            for port in (443, 53)
        ),
    )
)
"""The preferred packets for a NAT test. If the ACLs allow none of them, each kind of traffic is tried."""

NEVER_OUTSIDE = ("0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "224.0.0.0/3", "::/3", "fe00::/7")
"""No packet from the outside has such a source address (RFC 6890)."""


def find_nat_paths(topology: Topology) -> Iterator[NatPath]:
    """Yield the inbound and outbound NAT access of each endpoint.

    Inbound access is omitted if the endpoint's ACLs deny all ICMP, TCP and UDP from every outside address.
    Outbound access is omitted if they deny all such traffic to the router's next hop.
    """
    rulings = Rulings(topology)
    exits = {found.router: found for found in find_exits(topology)}
    for name, router in topology.routers.items():
        for version in (4, 6):
            routes = routes_to_outside(topology, router, version)
            if routes:
                is_reachable = version == 4 and name not in exits
                peer = routes[0].via if is_reachable else _address_behind(routes)
                paths = _RouterNatPaths(topology, rulings, name, peer).all()
                yield from _through_host(paths, exits[name]) if name in exits else paths


def _address_behind(routes: Sequence[RouterRoute]) -> str:
    """Return an address that one of the routes leads to, preferably one on the internet."""
    widest = min((ip_network(route.to) for route in routes), key=lambda prefix: prefix.prefixlen)
    internet = ip_address(INTERNET[widest.version])
    return str(internet if internet in widest else widest[min(1, widest.num_addresses - 1)])


def _through_host(paths: Iterable[NatPath], found: Exit) -> Iterator[NatPath]:
    """Mark the paths that the exit host translates, and omit those that it does not let in."""
    for path in paths:
        address = _ADDRESS_TYPES[path.traffic.version](path.addresses.first)
        if any(address in prefix for prefix in found.public):
            yield path
        elif path.service or not path.incoming:
            yield path._replace(through_host=True)


def list_inside_prefixes(topology: Topology, router: Router) -> Prefixes:
    """Return the addresses that do not belong to clients behind a router's next hop."""
    networks = topology.networks
    names = {*router.networks, router.outside or ""} & networks.keys()
    routed = (
        route.to for route in router.routes if next_hop_network(topology, router, route) != router.outside
    )
    inside = Prefixes()
    for text in (*NEVER_OUTSIDE, *routed, *(subnet for name in names for subnet in networks[name].subnets)):
        inside.add(text)
    return inside


class _RouterNatPaths:
    """Lists the inbound and outbound paths of one IP version through one router.

    `via` is an outside address, such as the router's next hop.
    """

    def __init__(self, topology: Topology, rulings: Rulings, name: str, via: str) -> None:
        self._topology = topology
        self._rulings = rulings
        self._name = name
        self._via = via
        self._version = ip_address(via).version
        self._peer = rulings.bits(self._version, int(ip_address(via)))
        self._sample_addresses = cache(
            lambda acls: rulings.sample_addresses(acls, self._version, self._inside)
        )

    @cached_property
    def _traffic(self) -> tuple[Traffic, ...]:
        ports = (
            kind for kind in list_traffic_classes(self._topology) if kind.protocol in (TCP, UDP) and kind.port
        )
        return tuple(kind for kind in (*_TEST_TRAFFIC, *ports) if kind.version == self._version)

    @cached_property
    def _inside(self) -> Prefixes:
        return list_inside_prefixes(self._topology, self._topology.routers[self._name])

    def all(self) -> Iterator[NatPath]:
        router = self._topology.routers[self._name]
        list_endpoints = _translated_endpoints if self._version == 4 else _routed_endpoints
        for end, addresses, rule in list_endpoints(self._topology, router):
            for inward in (False,) if rule == SOURCE_RULE else (False, True):
                allowed = next(self._allowed_packets(end, self._traffic, inward=inward), None)
                if allowed:
                    yield NatPath(inward, end, addresses, self._name, *allowed, "", rule)
        for number, forward in enumerate(router.forwards if self._version == 4 else (), 1):
            address = forward_address(router, forward)
            for text in forward.to if address is not None else ():
                yield from self._port_forward_paths(
                    router, forward, Range(address or 0, address or 0), number, text
                )

    def _port_forward_paths(
        self, router: Router, forward: Forward, at: Range, number: int, text: str
    ) -> Iterator[NatPath]:
        forward_target = target(self._topology, router, text)
        protocol = PROTOCOL_NUMBERS[forward.protocol]
        if forward_target is not None:
            port = forward_target.port or forward.ports[0]
            inner = Traffic(forward.protocol, 4, protocol, port, ((port, port),))
            packets = self._allowed_packets(forward_target.end, (inner,), inward=True)
            allowed = next(packets, None)
            if allowed:
                outer = Traffic(forward.protocol, 4, protocol, forward.ports[0])
                service = f"{forward.protocol} {forward.port}"
                rule = FORWARD_RULE + number
                path = NatPath(True, forward_target.end, at, self._name, allowed[0], outer, service, rule)
                peers = (allowed, *packets) if forward.affinity == "client" else ()
                yield path._replace(clients=tuple(self._similar_addresses(peer) for peer, _ in peers))

    @cached_property
    def _edges(self) -> list[int]:
        inside = {edge for found in self._inside.ranges(4) for edge in found}
        return sorted(inside | self._rulings.edges(4))

    def _similar_addresses(self, peer: str) -> range:
        """Return an outside address and the following addresses that the router and all rules treat alike."""
        first = int(IPv4Address(peer))
        return range(first, self._edges[bisect_right(self._edges, first)])

    def _allowed_packets(
        self, end: str, kinds: tuple[Traffic, ...], *, inward: bool
    ) -> Iterator[tuple[str, Traffic]]:
        """Yield each outside address and kind of traffic that the endpoint's ACLs allow."""
        interface = self._topology.interface(end)
        acls = () if interface is None else interface.enforced_acls

        def allowed(peer: int) -> Iterator[Traffic]:
            return (
                kind for kind in kinds if self._rulings.opens(acls, kind, inward=inward, peer=peer).passes
            )

        yield from ((self._via, kind) for kind in allowed(self._peer))
        for peer, address in self._sample_addresses(acls).items() if inward else ():
            yield from ((str(_ADDRESS_TYPES[self._version](address)), kind) for kind in allowed(peer))


def _translated_endpoints(topology: Topology, router: Router) -> Iterator[tuple[str, Range, int]]:
    """Yield (endpoint, external addresses, NAT rule number) for each endpoint behind a NAT router."""
    floating = {}
    for number, address in enumerate(router.floating, 1):
        nat_target = floating_target(topology, router, address)
        if nat_target is not None:
            floating[nat_target.end] = pool_range(address), FLOATING_RULE + number
    for end, interface in topology.endpoints().items():
        if end in floating:
            yield end, *floating[end]
        elif (
            router.nat is not None
            and interface.network in router.networks
            and _has_routed_ipv4(topology, interface)
        ):
            yield end, pool_range(router.nat), SOURCE_RULE


def _routed_endpoints(topology: Topology, router: Router) -> Iterator[tuple[str, Range, int]]:
    """Yield the first routed IPv6 address of each endpoint behind a router, like `_translated_endpoints`."""
    for end, interface in topology.endpoints().items():
        if interface.network in router.networks:
            network = topology.networks[interface.network]
            routed = [
                ip_interface(text).ip for text in interface.ip if ":" in text and is_routed(network, text)
            ]
            for address in sorted(routed, key=lambda address: address in UNIQUE_LOCAL)[:1]:
                yield end, Range(int(address), int(address)), 0


def map_nat_addresses(topology: Topology) -> dict[str, tuple[str, int]]:
    """Map each endpoint behind NAT to its external network and its translated address."""
    return {
        end: (router.outside, addresses.paired_address(inner_address(topology, end) or 0))
        for router in topology.routers.values()
        if router.outside is not None
        for end, addresses, _ in _translated_endpoints(topology, router)
    }


def _has_routed_ipv4(topology: Topology, interface: Interface) -> bool:
    network = topology.networks[interface.network]
    return any(ip_interface(text).version == 4 and is_routed(network, text) for text in interface.ip)


def find_failed_check(way: NatPath, topology: Topology, faults: Sequence[HealthView]) -> HealthView | None:
    """Return the fault if the path leads through a port forward to a target that fails its health check."""
    address = str(IPv4Address(inner_address(topology, way.end) or 0))
    for fault in faults:
        for blockage in fault.blocks:
            is_same_forward = (blockage.nat_router, FORWARD_RULE + blockage.forward) == (way.router, way.rule)
            if is_same_forward and blockage.target.partition(":")[0] == address:
                return fault
    return None


def outside_view(stored: Stored, way: NatPath) -> OutsideView:
    """Describe an endpoint's inbound or outbound NAT access for an API response."""
    return OutsideView(
        incoming=way.incoming,
        endpoint=way.end,
        address=way.address,
        service=way.service,
        through_host=way.through_host,
        line=stored.source(Section.ROUTERS.id(way.router), way.rule),
    )
