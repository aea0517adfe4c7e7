"""Expected reachability matrix: a verdict for each ordered pair of endpoints and kind of traffic. Pure.

A target is reached if the packet arrives and its reply comes back; so both directions are evaluated: routes
of the hosts, networks and routers between them, and ACLs at both ends, with the connection state in between.

Endpoints that are equal in all of that form a class, and verdicts are computed for pairs of classes: a
thousand endpoints of twenty policies are four hundred pairs and not a million.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from enum import StrEnum
from functools import cached_property
from typing import NamedTuple

from vswitchctl.diagnostics.verification.endpoints import (
    Address,
    PlacedEndpoint,
    RoutingTable,
    Subnet,
    placed_endpoints,
    routing_tables,
)
from vswitchctl.diagnostics.verification.outside import known_outside
from vswitchctl.errors import NotFound
from vswitchctl.model.topology import Topology
from vswitchctl.topology.nearest import one_of
from vswitchctl.topology.queries.acl_verdicts import BITS, Prefixes, Ruling, Rulings
from vswitchctl.topology.queries.routing import outer_routes
from vswitchctl.topology.queries.traffic_classes import SOURCE_PORT, UDP, Traffic, kinds_of_traffic
from vswitchctl.topology.queries.vm_references import named_ends, parse_reference

DHCP = {4: (67, 68), 6: (547, 546)}
"""IP version -> ports of servers and of clients: port security drops rogue DHCP servers' packets."""


class Why(StrEnum):
    """Reason of a verdict. REACHES: a rule allows it, or nothing is in its way."""

    REACHES = "reaches"
    RULE = "rule"
    NO_RULE = "no-rule"
    ADDRESS = "address"
    ROUTE = "route"
    NEXT_HOP = "next-hop"
    TENANT = "tenant"
    NETWORK = "network"
    ROUTER = "router"
    CUT = "cut"
    SECURITY = "security"


class Verdict(NamedTuple):
    """entity: the ACL that decided ('acls/web'), or the router without a route. rule: from 1; 0: none.

    back: it is the reply that is lost. at_source: it is decided at the source's end.
    """

    reaches: bool
    why: Why
    entity: str = ""
    rule: int = 0
    back: bool = False
    at_source: bool = False


@dataclass(frozen=True, slots=True)
class EndpointClass:
    """Endpoints of equal policy, in the document's order."""

    members: tuple[PlacedEndpoint, ...]

    @property
    def first(self) -> PlacedEndpoint:
        return self.members[0]


class ExpectedMatrix:
    """The matrix. Verdicts are computed on demand and cached, for each pair of classes."""

    def __init__(self, topology: Topology, traffic: Iterable[Traffic] | None = None) -> None:
        self.topology = topology
        self.traffic = kinds_of_traffic(topology) if traffic is None else tuple(traffic)
        self._rulings = Rulings(topology)
        self._routers = routing_tables(topology)
        self._router_of = {
            network: self._routers[name]
            for name, router in topology.routers.items()
            for network in router.networks
        }
        self.endpoints: Mapping[str, PlacedEndpoint] = {
            placed.end: placed for placed in placed_endpoints(topology)
        }
        self._bits = {
            placed.end: {v: self._rulings.bits(v, number) for v, number in placed.addresses.items()}
            for placed in self.endpoints.values()
        }
        self._outside = known_outside(topology)
        self._outer_subnets = {
            name: [Subnet.of(str(prefix)) for prefix in outer_routes(topology, router)]
            for name, router in topology.routers.items()
        }
        self._verdicts: dict[tuple[int, int], tuple[Verdict, ...]] = {}

    @cached_property
    def classes(self) -> tuple[EndpointClass, ...]:
        members_by_key: dict[object, list[PlacedEndpoint]] = {}
        prefixes = self._prefixes()
        for endpoint in self.endpoints.values():
            members_by_key.setdefault(self._key(endpoint, prefixes), []).append(endpoint)
        return tuple(EndpointClass(tuple(members)) for members in members_by_key.values())

    @cached_property
    def class_of(self) -> Mapping[str, int]:
        """Endpoint -> its class, from 0."""
        return {
            endpoint.end: number for number, group in enumerate(self.classes) for endpoint in group.members
        }

    def _prefixes(self) -> Prefixes:
        """Prefixes that routes distinguish: subnets, and next hops."""
        prefixes = Prefixes()
        routes = {route for endpoint in self.endpoints.values() for route in endpoint.routes}
        subnets = {route.to for route in routes}
        subnets |= {router_route.to for router in self._routers.values() for router_route in router.ways}
        subnets.update(*self._outer_subnets.values())
        hops = {route.via for route in routes if route.via is not None}
        hops |= {
            router_route.via
            for router in self._routers.values()
            for router_route in router.ways
            if router_route.via is not None
        }
        for version, first, length in {*subnets, *((v, number, BITS[v]) for v, number in hops)}:
            prefixes.put(version, first, length)
        return prefixes

    def _key(self, endpoint: PlacedEndpoint, prefixes: Prefixes) -> object:
        within = frozenset((v, *prefix) for v, number in endpoint.all for prefix in prefixes.find(v, number))
        firsts = tuple(
            (v, frozenset(prefixes.find(v, number))) for v, number in sorted(endpoint.addresses.items())
        )
        return (
            endpoint.network, endpoint.part, endpoint.entries, endpoint.acls, endpoint.routes,
            endpoint.checked, endpoint.dhcp_server, within, firsts,
            tuple(sorted(self._bits[endpoint.end].items())), self._seen_outside(endpoint),
        )  # fmt: skip

    def _seen_outside(self, endpoint: PlacedEndpoint) -> tuple[str, int]:
        """Its outer network, and the peers that include its address there: 0 where it has none."""
        network, address = self._outside.get(endpoint.end, ("", 0))
        return network, self._rulings.bits(4, address) if address else 0

    def leaves(self, source: str, to: str) -> bool:
        """Whether the target is in the outer network of the source, which has another address there (NAT)."""
        return self._outside.get(source, ("", 0))[0] == self.endpoints[to].network

    # -- verdicts ----------------------------------------------------------------------------------------

    def verdicts(self, source: str, to: str) -> tuple[Verdict, ...]:
        """One for every kind of `traffic`, in its order. Raises KeyError for an unknown endpoint."""
        a, b = self.class_of[source], self.class_of[to]
        if (a, b) not in self._verdicts:
            self._verdicts[a, b] = self._pair(self.endpoints[source], self.endpoints[to])
        return self._verdicts[a, b]

    def of_classes(self, source: int, to: int) -> tuple[Verdict, ...] | None:
        """None where they have no two different hosts."""
        pair = next(self.pairs_of(source, to), None)
        return None if pair is None else self.verdicts(*pair)

    def pairs_of(self, source: int, to: int) -> Iterator[tuple[str, str]]:
        """Ordered pairs of endpoints of two classes; what one host sends to itself no switch sees."""
        for a in self.classes[source].members:
            for b in self.classes[to].members:
                if a.node != b.node:
                    yield a.end, b.end

    def count(self, source: int, to: int) -> int:
        """Number of these pairs."""
        nodes: dict[str, int] = {}
        for endpoint in self.classes[source].members:
            nodes[endpoint.node] = nodes.get(endpoint.node, 0) + 1
        own = sum(nodes.get(endpoint.node, 0) for endpoint in self.classes[to].members)
        return len(self.classes[source].members) * len(self.classes[to].members) - own

    def pairs(self) -> Iterator[tuple[str, str]]:
        """Every ordered pair of endpoints of different hosts."""
        for a in self.endpoints.values():
            for b in self.endpoints.values():
                if a.node != b.node:
                    yield a.end, b.end

    def by_gateway(self, source: str, to: str, version: int) -> bool:
        """Whether the source's next hop is the gateway of a router, and not the target itself."""
        a, b = self.endpoints[source], self.endpoints[to]
        hop = _next_hop(a, (version, b.addresses[version]))
        router = self._router_of.get(a.network)
        return router is not None and hop in router.gateways and self.has_gateway(a.network, version)

    def has_gateway(self, network: str, version: int) -> bool:
        """Whether a router takes packets of this IP version from the network."""
        router = self._router_of.get(network)
        return router is not None and (network, version) in router.entered

    def _pair(self, a: PlacedEndpoint, b: PlacedEndpoint) -> tuple[Verdict, ...]:
        paths = {v: self._ways(a, b, v) for v in {traffic.version for traffic in self.traffic}}
        return tuple(paths[traffic.version] or self._by_policy(a, b, traffic) for traffic in self.traffic)

    def _ways(self, a: PlacedEndpoint, b: PlacedEndpoint, version: int) -> Verdict | None:
        """Why there is no route, for packets or for their replies."""
        if not version:
            return self._frames(a, b)
        if version not in a.addresses or version not in b.addresses:
            return Verdict(False, Why.ADDRESS)
        if version == 4 and self.leaves(a.end, b.end):
            return self._out(a, b)
        forward = self._way(a, b, version)
        if forward is not None:
            return forward
        reverse = self._way(b, a, version)
        return None if reverse is None else reverse._replace(back=True, at_source=not reverse.at_source)

    def _out(self, a: PlacedEndpoint, b: PlacedEndpoint) -> Verdict | None:
        """Likewise, to an outer network: replies come to the address that the source has there."""
        router = self._router_of[a.network]
        hop = _next_hop(a, (4, b.addresses[4]))
        if hop is None:
            return Verdict(False, Why.ROUTE, at_source=True)
        if hop not in router.gateways:
            return Verdict(False, Why.NEXT_HOP, at_source=True)
        routes = self.topology.routers[router.name].routes
        prefixes = (*self._outer_subnets[router.name], *(Subnet.of(route.to) for route in routes))
        leads = any(prefix.holds((4, b.addresses[4])) for prefix in prefixes)
        return None if leads else Verdict(False, Why.ROUTER, f"routers/{router.name}")

    def _frames(self, a: PlacedEndpoint, b: PlacedEndpoint) -> Verdict | None:
        if a.network != b.network:
            return self._apart(a, b)
        return None if a.part == b.part and a.part >= 0 else Verdict(False, Why.CUT)

    def _apart(self, a: PlacedEndpoint, b: PlacedEndpoint) -> Verdict:
        return Verdict(False, Why.NETWORK if a.tenant == b.tenant else Why.TENANT)

    def _way(self, a: PlacedEndpoint, b: PlacedEndpoint, version: int) -> Verdict | None:
        """Likewise, in one direction: by the host's next hop, and where that leads."""
        address = version, b.addresses[version]
        router = self._router_of.get(a.network)
        joined = router is not None and router is self._router_of.get(b.network)
        if a.network != b.network and not joined:
            return self._apart(a, b)
        hop = _next_hop(a, address)
        if hop is None:
            return Verdict(False, Why.ROUTE, at_source=True)
        if router is not None and hop in router.gateways and self.has_gateway(a.network, version):
            return self._routed(router, a, b, address)
        if a.network != b.network and hop == address:
            return self._apart(a, b)
        if a.network != b.network or hop not in b.all:
            return Verdict(False, Why.NEXT_HOP, at_source=True)
        return None if a.part == b.part and a.part >= 0 else Verdict(False, Why.CUT)

    def _routed(
        self, router: RoutingTable, a: PlacedEndpoint, b: PlacedEndpoint, address: tuple[int, int]
    ) -> Verdict | None:
        fitting = [route for route in router.ways if route.to.holds(address)]
        nowhere = Verdict(False, Why.ROUTER, f"routers/{router.name}")
        if not fitting or a.part < 0:
            return nowhere if a.part >= 0 else Verdict(False, Why.CUT)
        best = max(fitting, key=lambda route: route.to.length)
        hop = address if best.via is None else best.via
        if best.network != b.network or hop not in b.all:
            return nowhere
        return None if (b.network, b.part) in a.entries else Verdict(False, Why.CUT)

    def _by_policy(self, a: PlacedEndpoint, b: PlacedEndpoint, traffic: Traffic) -> Verdict:
        """ACLs of both ends, for the packet and for its answer; the last rule that allowed it is named."""
        if lie := _only_from_servers(a, b, traffic):
            return lie
        rulings, version = self._rulings, traffic.version
        of_a, of_b = self._bits[a.end].get(version, 0), self._bits[b.end].get(version, 0)
        if version == 4 and self.leaves(a.end, b.end):
            of_a = self._seen_outside(a)[1]
        leaves = rulings.opens(a.acls, traffic, inward=False, peer=of_b)
        if not leaves.passes:
            return _denied(leaves, at_source=True)
        enters = rulings.opens(b.acls, traffic, inward=True, peer=of_a)
        if not enters.passes:
            return _denied(enters)
        last = enters if enters.rule else leaves
        allowed = Verdict(True, Why.REACHES, f"acls/{last.acl}" if last.rule else "", last.rule)
        if not version:
            return allowed
        answered = rulings.answers(b.acls, traffic, inward=False, peer=of_a, tracked=enters.tracked)
        if not answered.passes:
            return _denied(answered, is_reply=True)
        replies_received = rulings.answers(a.acls, traffic, inward=True, peer=of_b, tracked=leaves.tracked)
        return (
            allowed if replies_received.passes else _denied(replies_received, is_reply=True, at_source=True)
        )


def _next_hop(a: PlacedEndpoint, address: Address) -> Address | None:
    """The host's next hop to an address: itself, or that of the route with the longest prefix."""
    fitting = [route for route in a.routes if route.to.holds(address)]
    if not fitting:
        return None
    best = max(fitting, key=lambda route: (route.to.length, route.via is None))
    return best.via or address


def _denied(ruling: Ruling, *, is_reply: bool = False, at_source: bool = False) -> Verdict:
    reason = Why.RULE if ruling.rule else Why.NO_RULE
    entity = f"acls/{ruling.acl}" if ruling.rule else ""
    return Verdict(False, reason, entity, ruling.rule, is_reply, at_source)


def _only_from_servers(a: PlacedEndpoint, b: PlacedEndpoint, traffic: Traffic) -> Verdict | None:
    """For packets that only DHCP servers may send, in either direction."""
    if traffic.protocol != UDP or not traffic.version:
        return None
    server, client = DHCP[traffic.version]
    if a.checked and not a.dhcp_server and (traffic.port == client or server == SOURCE_PORT):
        return Verdict(False, Why.SECURITY, at_source=True)
    if b.checked and not b.dhcp_server and (traffic.port == server or client == SOURCE_PORT):
        return Verdict(False, Why.SECURITY, back=True)
    return None


def deciding_entity(verdict: Verdict, source: PlacedEndpoint, to: PlacedEndpoint) -> str:
    """The part of the file that decided: 'acls/web', 'interfaces/web:eth0', 'networks/red-web'."""
    if verdict.entity:
        return verdict.entity
    end = source if verdict.at_source else to
    if verdict.why in (Why.TENANT, Why.NETWORK):
        return f"networks/{to.network}"
    return "" if verdict.reaches else f"interfaces/{end.end}"


def in_words(verdict: Verdict, source: PlacedEndpoint, to: PlacedEndpoint) -> str:
    """Why, in a few words: 'rule 3 of ACL web denies the packet'."""
    packet = "the reply" if verdict.back else "the packet"
    end = source if verdict.at_source else to
    name = verdict.entity.partition("/")[2]
    sentences = {
        Why.REACHES: f"allowed by rule {verdict.rule} of ACL {name}"
        if verdict.rule
        else "nothing blocks the packet",
        Why.RULE: f"rule {verdict.rule} of ACL {name} denies {packet}",
        Why.NO_RULE: f"no ACL rule of endpoint {end.end} allows {packet}",
        Why.ADDRESS: "at least one of the two endpoints has no address of this IP version",
        Why.ROUTE: f"endpoint {end.end} has no route for {packet}",
        Why.NEXT_HOP: (
            f"endpoint {end.end} sends the traffic ({packet}) to a next hop that is not on the path to the "
            "destination"
        ),
        Why.TENANT: (
            f"the destination belongs to another tenant ({to.tenant}), and no router connects the two tenants"
        ),
        Why.NETWORK: f"no router connects networks {source.network} and {to.network}",
        Why.ROUTER: f"router {name} does not route the traffic ({packet}) to the destination endpoint",
        Why.CUT: "no links connect the two endpoints",
        Why.SECURITY: f"port security allows only a DHCP server to send {packet}",
    }
    return sentences[verdict.why]


def ends_of(implied: ExpectedMatrix, text: str | None) -> list[str]:
    """Return the endpoints of a name: an endpoint, a node, a network, a tenant or `NETWORK/DOMAIN`.

    The function raises NotFound if the name stands for no endpoint.
    """
    ends = implied.endpoints
    if text is None:
        return list(ends)
    if parse_reference(text) is not None:
        if joined := [end for end in named_ends(implied.topology, text) if end in ends]:
            return joined
        raise NotFound(
            f"'{text}' matches no VM in topology '{implied.topology.name}'",
            "to list the VMs, run: vswitchctl vm list",
        )
    matches = [end for end, endpoint in ends.items() if text in (end, endpoint.node)]
    matches = matches or [end for end, endpoint in ends.items() if endpoint.network == text]
    matches = matches or [end for end, endpoint in ends.items() if endpoint.tenant == text]
    if not matches:
        names = sorted(
            {
                word
                for end, endpoint in ends.items()
                for word in (end, endpoint.node, endpoint.network, endpoint.tenant)
            }
        )
        raise NotFound(
            (
                f"the name '{text}' matches no endpoints in topology '{implied.topology.name}'. Use the "
                "name of an endpoint, a node, a network or a tenant"
            ),
            one_of(text, names, "use one of these names:")
            or "to list the endpoints and their links, run: vswitchctl show links",
        )
    return matches
