"""Choose a test packet for each way between an endpoint and the outside of its router."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from ipaddress import IPv4Address
from typing import Final, NamedTuple

from vswitchctl.diagnostics.verification.assertions.addresses import (
    EVERY_ADDRESS,
    VERSIONS,
    address_text,
    single_addresses,
    subnets,
)
from vswitchctl.diagnostics.verification.assertions.outside import EXAMPLES, exit_only_addresses
from vswitchctl.diagnostics.verification.assertions.parties import Party, Site
from vswitchctl.diagnostics.verification.assertions.passages import passages
from vswitchctl.diagnostics.verification.assertions.ranges import NOTHING, Ranges
from vswitchctl.diagnostics.verification.assertions.routers import RouterModel, router_models
from vswitchctl.diagnostics.verification.assertions.services import (
    EVERYDAY,
    EXEMPT_ON_LINK,
    PINGS,
    WHOLE,
    Packet,
    services,
)
from vswitchctl.diagnostics.verification.assertions.stations import (
    Port,
    declared_addresses,
    joining_addresses,
)
from vswitchctl.diagnostics.verification.assertions.ways import Terminal, Way
from vswitchctl.diagnostics.verification.expectations import Expectations
from vswitchctl.diagnostics.verification.predictions import USABLE_SOURCES, Endpoint, choose_host
from vswitchctl.model.document.nat import FLOATING_RULE, FORWARD_RULE, SOURCE_RULE, Forward
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.topology import Topology
from vswitchctl.model.views.health import HealthView
from vswitchctl.model.views.plan import OutsideView
from vswitchctl.topology.queries.nat import inner_address
from vswitchctl.topology.queries.routing import routes_to_outside
from vswitchctl.topology.queries.through_host import INTERNET, UNIQUE_LOCAL
from vswitchctl.topology.queries.traffic_classes import Traffic

_TESTED: Final = (EVERYDAY & WHOLE) - EXEMPT_ON_LINK - services("tcp", [0]) - services("udp", [0])
_PREFERRED: Final = (PINGS, *(services(name, [port]) for name in ("tcp", "udp") for port in (443, 53)))
_GLOBAL: Final = EVERY_ADDRESS - subnets([UNIQUE_LOCAL])


class NatPath(NamedTuple):
    """An endpoint's inbound or outbound access to an external network through NAT.

    - `addresses` has the NAT addresses, or the endpoint's own address for IPv6.
    - `own` and `peer` are the addresses of the endpoint and of the outside in the test packet `traffic`.
    - `service` is set only for port forwarding, for example to 'tcp 8080'.
    - `clients` has the allowed addresses, if only the client's address selects the target.
    - `through_host` is true if the exit host replaces the address with its own.
    """

    incoming: bool
    end: str
    addresses: Ranges
    router: str
    own: str
    peer: str
    traffic: Traffic
    service: str
    rule: int
    clients: Ranges
    through_host: bool

    @property
    def address(self) -> str:
        first, stop = self.addresses.edges
        return "-".join(map(address_text, dict.fromkeys((first, stop - 1))))


def traffic_of(service: int) -> Traffic:
    packet = Packet.of(service)
    name = packet.name.lower() if packet.has_port else "icmp"
    return Traffic(name, packet.version, packet.protocol, packet.port if packet.has_port else 0)


def find_nat_paths(expected: Expectations) -> Iterator[NatPath]:
    """Yield each way in or out on which the ACLs let some ping, TCP or UDP packet or forwarded port pass."""
    for router in router_models(expected.topology):
        inside = [one for one in expected.endpoints.values() if one.network in router.networks]
        for version in (4, 6):
            if routes_to_outside(expected.topology, expected.topology.routers[router.name], version):
                paths = _Outside(expected.site, router, version).list_paths(inside)
                yield from sorted(paths, key=lambda path: path.rule if path.service else 0)


class _Outside:
    """The systems of one IP version in and behind the outside network of a router."""

    def __init__(self, site: Site, router: RouterModel, version: int) -> None:
        topology = site.topology
        self._site = site
        self._router = router
        self._version = version
        declared = topology.routers[router.name]
        port = Port(router.outside, EVERY_ADDRESS, EVERY_ADDRESS, hops=EVERY_ADDRESS, is_uplink=True)
        self._party = Party((), Terminal(port, NOTHING), 0, site.policy.filter((), "in"), EVERY_ADDRESS)
        next_hop = single_addresses([routes_to_outside(topology, declared, version)[0].via])
        self._next_hop = next_hop if version == 4 and router.exit is None else NOTHING
        taken = [declared_addresses(topology)[router.outside], exit_only_addresses(topology)]
        taken += joining_addresses(topology).values()
        for name in router.networks:
            taken += router.routed_into(name), subnets(topology.networks[name].subnets)
        self._clients = (USABLE_SOURCES - Ranges.union(taken)) | self._next_hop
        self._servers = (self._clients - subnets(topology.networks[router.outside].subnets)) | self._next_hop
        self._preferred = self._next_hop, single_addresses([INTERNET[version]]), *EXAMPLES
        self._floating = {
            single_addresses([text]): FLOATING_RULE + n for n, text in enumerate(declared.floating, 1)
        }
        self._forwards: dict[str, tuple[int, Forward]] = {
            Section.ROUTERS.part(router.name, "forwards", number): (FORWARD_RULE + number, forward)
            for number, forward in enumerate(declared.forwards, 1)
        }
        self._public = subnets(router.exit.public) if router.exit else EVERY_ADDRESS

    def list_paths(self, endpoints: Iterable[Endpoint]) -> Iterator[NatPath]:
        ways = self._site.ways
        for one in endpoints:
            routed = one.station.addresses & ways.routed_addresses(one.network) & VERSIONS[self._version]
            if not routed:
                continue
            own = Ranges.one(routed.choose(one.primary & _GLOBAL, _GLOBAL, one.primary))
            terminal = one.sender.party.terminal
            outbound: list[NatPath] = []
            for way in ways.inside(terminal, self._party.terminal):
                if way.is_certain and way.sources & own and way.destinations & self._servers:
                    narrowed = way._replace(sources=own, destinations=way.destinations & self._servers)
                    outbound += self._choose(one, narrowed, own, incoming=False)
            yield from sorted(outbound, key=lambda path: single_addresses([path.peer]) != self._next_hop)[:1]
            for way in ways.inside(self._party.terminal, terminal):
                target = way.targets & one.station.addresses if way.targets else way.destinations & own
                if target:
                    destinations = way.destinations if way.targets else own
                    narrowed = way._replace(sources=way.sources & self._clients, destinations=destinations)
                    yield from self._choose(one, narrowed, target, incoming=True)

    def _choose(self, one: Endpoint, way: Way, own: Ranges, *, incoming: bool) -> Iterator[NatPath]:
        """Yield the path of a way, unless the rules drop all its packets."""
        addresses = way.destinations if incoming else way.seen or own
        source_rule = SOURCE_RULE if self._version == 4 else 0
        rule, forward = self._forwards.get(way.entity, (self._floating.get(addresses, source_rule), None))
        way = way._replace(services=way.services & (WHOLE if forward else _TESTED))
        parties = (self._party, one.receiver.party) if incoming else (one.sender.party, self._party)
        found = [
            (into.addresses if incoming else out.addresses, passing)
            for out, into, passing in passages(self._site, *parties, way)
            if not out.bits & self._site.policy.dns_bits
        ]
        if not found:
            return
        peer = choose_host(Ranges.union(peers for peers, _ in found), *self._preferred)
        service = next(passing for peers, passing in found if peer in peers).choose(*_PREFERRED)
        clients = Ranges.union(peers for peers, passing in found if service in passing)
        yield NatPath(
            incoming,
            one.end,
            addresses,
            self._router.name,
            address_text(own.edges[0]),
            address_text(peer),
            traffic_of(service),
            f"{forward.protocol} {forward.port}" if forward else "",
            rule,
            clients if forward and forward.affinity == "client" else NOTHING,
            through_host=not addresses & self._public,
        )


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
