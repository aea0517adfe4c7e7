"""List each endpoint's inbound and outbound NAT access, and how a topology change affects it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from ipaddress import IPv4Address, ip_interface
from typing import NamedTuple

from vswitchctl.model.document.nat import FLOATING_RULE, FORWARD_RULE, SOURCE_RULE, Forward, Range, pool_range
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.topology import Interface, Router, Topology
from vswitchctl.model.views.health import HealthView
from vswitchctl.model.views.plan import OutsideView
from vswitchctl.topology.queries.acl_verdicts import Rulings
from vswitchctl.topology.queries.nat import floating_target, forward_address, inner_address, target
from vswitchctl.topology.queries.routing import is_routed
from vswitchctl.topology.queries.traffic_classes import ICMP, PROTOCOL_NUMBERS, Traffic

Views = tuple[OutsideView, ...]


class NatPath(NamedTuple):
    """An endpoint's inbound or outbound access to an external network through NAT.

    - `addresses` is the range of external NAT addresses.
    - `peer` is the router's next hop in the external network.
    - `traffic` is a test packet that the endpoint's ACLs allow.
    - `service` is set only for port forwarding, for example to 'tcp 8080'.
    """

    incoming: bool
    end: str
    addresses: Range
    router: str
    peer: str
    traffic: Traffic
    service: str
    rule: int

    @property
    def address(self) -> str:
        first, last = map(IPv4Address, self.addresses)
        return str(first) if first == last else f"{first}-{last}"


_TEST_TRAFFIC = (
    Traffic("icmp", 4, ICMP),
    *(
        Traffic(name, 4, PROTOCOL_NUMBERS[name], port, ((port, port),))
        for name in ("tcp", "udp")
        for port in (443, 53)
    ),
)
"""The candidate packets for a NAT test. The test uses the first one that the ACLs allow."""


def find_nat_paths(topology: Topology) -> Iterator[NatPath]:
    """Yield the inbound and outbound NAT access of each endpoint.

    Access is omitted if the endpoint's ACLs deny all test packets.
    """
    rulings = Rulings(topology)
    for name, router in topology.routers.items():
        network = topology.networks.get(router.outside or "")
        hops = [route.via for route in router.routes if network is not None and is_routed(network, route.via)]
        if hops:
            yield from _RouterNatPaths(topology, rulings, name, hops[0]).all()


class _RouterNatPaths:
    """Lists the inbound and outbound NAT paths through one router.

    `via` is the router's next hop in the external network.
    """

    def __init__(self, topology: Topology, rulings: Rulings, name: str, via: str) -> None:
        self._topology, self._rulings, self._name, self._via = topology, rulings, name, via
        self._peer = rulings.bits(4, int(IPv4Address(via)))

    def all(self) -> Iterator[NatPath]:
        router = self._topology.routers[self._name]
        for end, addresses, rule in _translated_endpoints(self._topology, router):
            if kind := self._find_allowed_traffic(end, _TEST_TRAFFIC, inward=False):
                yield NatPath(False, end, addresses, self._name, self._via, kind, "", rule)
            if rule != SOURCE_RULE and (kind := self._find_allowed_traffic(end, _TEST_TRAFFIC, inward=True)):
                yield NatPath(True, end, addresses, self._name, self._via, kind, "", rule)
        for number, forward in enumerate(router.forwards, 1):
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
            if self._find_allowed_traffic(forward_target.end, (inner,), inward=True):
                outer = Traffic(forward.protocol, 4, protocol, forward.ports[0])
                service, rule = f"{forward.protocol} {forward.port}", FORWARD_RULE + number
                yield NatPath(True, forward_target.end, at, self._name, self._via, outer, service, rule)

    def _find_allowed_traffic(self, end: str, kinds: tuple[Traffic, ...], *, inward: bool) -> Traffic | None:
        """Return the first kind of traffic that the endpoint's ACLs allow, or None."""
        interface = self._topology.interface(end)
        acls = () if interface is None else interface.enforced_acls
        return next(
            (k for k in kinds if self._rulings.opens(acls, k, inward=inward, peer=self._peer).passes), None
        )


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
        line=stored.source(f"routers/{way.router}", way.rule),
    )


def outside_changes(old: Stored | None, new: Stored) -> tuple[Views, Views]:
    """Return the NAT access that endpoints gain and lose in a topology change, as (gained, lost)."""
    before, after = {} if old is None else _views(old), _views(new)
    gained = tuple(view for key, view in after.items() if key not in before)
    return gained, tuple(view for key, view in before.items() if key not in after)


def _views(stored: Stored) -> dict[tuple[bool, str, str, str], OutsideView]:
    return {_key(way): outside_view(stored, way) for way in find_nat_paths(stored.topology)}


def _key(way: NatPath) -> tuple[bool, str, str, str]:
    return way.incoming, way.end, way.address, way.service
