"""Compute from the topology which endpoints should reach each other, for each kind of traffic.

A destination is reachable if the routes and ACLs let both the packet and its reply pass.

To save time, endpoints with identical routing and ACLs are evaluated as one group. For example, 1,000
endpoints in 20 groups need 400 evaluations instead of a million.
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
from vswitchctl.diagnostics.verification.outside import map_nat_addresses
from vswitchctl.errors import NotFound
from vswitchctl.model.topology import Topology
from vswitchctl.topology.queries.acl_verdicts import ADDRESS_BITS, Prefixes, Ruling, Rulings
from vswitchctl.topology.queries.routing import outer_routes
from vswitchctl.topology.queries.traffic_classes import SOURCE_PORT, UDP, Traffic, list_traffic_classes
from vswitchctl.topology.queries.vm_references import named_ends, parse_reference
from vswitchctl.topology.similar_names import suggest_name

DHCP_PORTS = {4: (67, 68), 6: (547, 546)}
"""This table maps each IP version to the UDP ports of DHCP servers and DHCP clients.

Port security uses these ports to drop the packets of rogue DHCP servers.
"""


class Why(StrEnum):
    """The reason why a packet is expected to be delivered or dropped.

    `REACHES` means that the packet is delivered. All other values are reasons for a drop.
    """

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
    """A prediction of whether a packet and its reply pass between two endpoints.

    - `entity` names the responsible ACL or router, such as 'acls/web'.
    - `rule` is the number of the matching ACL rule, or 0 if there is none.
    - `back` is true if only the reply is dropped.
    - `at_source` is true if the drop happens at the endpoint that opens the connection.
    """

    reaches: bool
    why: Why
    entity: str = ""
    rule: int = 0
    back: bool = False
    at_source: bool = False


@dataclass(frozen=True, slots=True)
class EndpointClass:
    """A group of endpoints that routing and ACLs treat identically.

    The endpoints are listed in the order of the topology file.
    """

    members: tuple[PlacedEndpoint, ...]

    @property
    def first(self) -> PlacedEndpoint:
        return self.members[0]


class ExpectedMatrix:
    """A matrix that says which endpoints should reach each other according to the topology.

    Results are computed on demand and cached. Endpoints with identical routing and ACLs share their results.
    """

    def __init__(self, topology: Topology, traffic: Iterable[Traffic] | None = None) -> None:
        self.topology = topology
        self.traffic = list_traffic_classes(topology) if traffic is None else tuple(traffic)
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
        self._peer_bits = {
            placed.end: {v: self._rulings.bits(v, number) for v, number in placed.addresses.items()}
            for placed in self.endpoints.values()
        }
        self._outside = map_nat_addresses(topology)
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
        """Map each endpoint to a group number. Endpoints in a group have the same routing and ACLs."""
        return {
            endpoint.end: number for number, group in enumerate(self.classes) for endpoint in group.members
        }

    def _prefixes(self) -> Prefixes:
        """Return all prefixes that affect routing: the destination subnets and the next-hop addresses."""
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
        for version, first, length in {*subnets, *((v, number, ADDRESS_BITS[v]) for v, number in hops)}:
            prefixes.put(version, first, length)
        return prefixes

    def _key(self, endpoint: PlacedEndpoint, prefixes: Prefixes) -> object:
        all_prefixes = frozenset(
            (v, *prefix) for v, number in endpoint.all for prefix in prefixes.find(v, number)
        )
        primary_prefixes = tuple(
            (v, frozenset(prefixes.find(v, number))) for v, number in sorted(endpoint.addresses.items())
        )
        return (
            endpoint.network, endpoint.part, endpoint.entries, endpoint.acls, endpoint.routes,
            endpoint.checked, endpoint.dhcp_server, all_prefixes, primary_prefixes,
            tuple(sorted(self._peer_bits[endpoint.end].items())), self._nat_identity(endpoint),
        )  # fmt: skip

    def _nat_identity(self, endpoint: PlacedEndpoint) -> tuple[str, int]:
        """Return an endpoint's external NAT network, and a bit mask for its external IP address.

        Each bit stands for an address or prefix that ACL rules refer to. A bit is set if the external address
        matches.
        """
        network, address = self._outside.get(endpoint.end, ("", 0))
        return network, self._rulings.bits(4, address) if address else 0

    def leaves(self, source: str, to: str) -> bool:
        """Check whether the source is behind NAT and the destination is in the NAT's outside network."""
        return self._outside.get(source, ("", 0))[0] == self.endpoints[to].network

    def verdicts(self, source: str, to: str) -> tuple[Verdict, ...]:
        """Predict for each kind of traffic whether it passes between two endpoints.

        Raise KeyError for an unknown endpoint.
        """
        a, b = self.class_of[source], self.class_of[to]
        if (a, b) not in self._verdicts:
            self._verdicts[a, b] = self._pair(self.endpoints[source], self.endpoints[to])
        return self._verdicts[a, b]

    def of_classes(self, source: int, to: int) -> tuple[Verdict, ...] | None:
        """Predict which kinds of traffic can pass from one group of endpoints to another.

        Return None if all the endpoints belong to the same node, such as one VM.
        """
        pair = next(self.pairs_of(source, to), None)
        return None if pair is None else self.verdicts(*pair)

    def pairs_of(self, source: int, to: int) -> Iterator[tuple[str, str]]:
        """Yield each (source, destination) pair of endpoints between two endpoint groups.

        Two interfaces of the same node are skipped, because their traffic never reaches a switch.
        """
        for a in self.classes[source].members:
            for b in self.classes[to].members:
                if a.node != b.node:
                    yield a.end, b.end

    def count(self, source: int, to: int) -> int:
        """Count the (source, destination) pairs between two groups of endpoints.

        Two interfaces of the same node, such as one VM, do not count as a pair.
        """
        nodes: dict[str, int] = {}
        for endpoint in self.classes[source].members:
            nodes[endpoint.node] = nodes.get(endpoint.node, 0) + 1
        same_node_pairs = sum(nodes.get(endpoint.node, 0) for endpoint in self.classes[to].members)
        return len(self.classes[source].members) * len(self.classes[to].members) - same_node_pairs

    def pairs(self) -> Iterator[tuple[str, str]]:
        """Yield every ordered pair of endpoints that belong to different nodes."""
        for a in self.endpoints.values():
            for b in self.endpoints.values():
                if a.node != b.node:
                    yield a.end, b.end

    def by_gateway(self, source: str, to: str, version: int) -> bool:
        """Check whether the source uses its network's gateway as the next hop to the destination."""
        a, b = self.endpoints[source], self.endpoints[to]
        hop = _next_hop(a, (version, b.addresses[version]))
        router = self._router_of.get(a.network)
        return router is not None and hop in router.gateways and self.has_gateway(a.network, version)

    def has_gateway(self, network: str, version: int) -> bool:
        """Check whether a router accepts packets of this IP version from the network."""
        router = self._router_of.get(network)
        return router is not None and (network, version) in router.entered

    def _pair(self, a: PlacedEndpoint, b: PlacedEndpoint) -> tuple[Verdict, ...]:
        paths = {v: self._ways(a, b, v) for v in {traffic.version for traffic in self.traffic}}
        return tuple(paths[traffic.version] or self._evaluate_acls(a, b, traffic) for traffic in self.traffic)

    def _ways(self, a: PlacedEndpoint, b: PlacedEndpoint, version: int) -> Verdict | None:
        """Check that two endpoints have a path in both directions. Return the failure, or None."""
        if not version:
            return self._check_layer2_path(a, b)
        if version not in a.addresses or version not in b.addresses:
            return Verdict(False, Why.ADDRESS)
        if version == 4 and self.leaves(a.end, b.end):
            return self._check_nat_path(a, b)
        forward = self._check_path(a, b, version)
        if forward is not None:
            return forward
        reverse = self._check_path(b, a, version)
        return None if reverse is None else reverse._replace(back=True, at_source=not reverse.at_source)

    def _check_nat_path(self, a: PlacedEndpoint, b: PlacedEndpoint) -> Verdict | None:
        """Return why endpoint `a` has no route through NAT to endpoint `b`, or None if it has a route.

        The return path is not checked, because `b` replies to a NAT address in its own network.
        """
        router = self._router_of[a.network]
        hop = _next_hop(a, (4, b.addresses[4]))
        if hop is None:
            return Verdict(False, Why.ROUTE, at_source=True)
        if hop not in router.gateways:
            return Verdict(False, Why.NEXT_HOP, at_source=True)
        routes = self.topology.routers[router.name].routes
        prefixes = (*self._outer_subnets[router.name], *(Subnet.of(route.to) for route in routes))
        has_route = any(prefix.holds((4, b.addresses[4])) for prefix in prefixes)
        return None if has_route else Verdict(False, Why.ROUTER, f"routers/{router.name}")

    def _check_layer2_path(self, a: PlacedEndpoint, b: PlacedEndpoint) -> Verdict | None:
        if a.network != b.network:
            return self._isolation_verdict(a, b)
        return None if a.part == b.part and a.part >= 0 else Verdict(False, Why.CUT)

    def _isolation_verdict(self, a: PlacedEndpoint, b: PlacedEndpoint) -> Verdict:
        return Verdict(False, Why.NETWORK if a.tenant == b.tenant else Why.TENANT)

    def _check_path(self, a: PlacedEndpoint, b: PlacedEndpoint, version: int) -> Verdict | None:
        """Check the one-way path from endpoint `a` to endpoint `b`. Return the failure, or None."""
        address = version, b.addresses[version]
        router = self._router_of.get(a.network)
        same_router = router is not None and router is self._router_of.get(b.network)
        if a.network != b.network and not same_router:
            return self._isolation_verdict(a, b)
        hop = _next_hop(a, address)
        if hop is None:
            return Verdict(False, Why.ROUTE, at_source=True)
        if router is not None and hop in router.gateways and self.has_gateway(a.network, version):
            return self._routed(router, a, b, address)
        if a.network != b.network and hop == address:
            return self._isolation_verdict(a, b)
        if a.network != b.network or hop not in b.all:
            return Verdict(False, Why.NEXT_HOP, at_source=True)
        return None if a.part == b.part and a.part >= 0 else Verdict(False, Why.CUT)

    def _routed(
        self, router: RoutingTable, a: PlacedEndpoint, b: PlacedEndpoint, address: tuple[int, int]
    ) -> Verdict | None:
        matching_routes = [route for route in router.ways if route.to.holds(address)]
        no_route = Verdict(False, Why.ROUTER, f"routers/{router.name}")
        if not matching_routes or a.part < 0:
            return no_route if a.part >= 0 else Verdict(False, Why.CUT)
        best = max(matching_routes, key=lambda route: route.to.length)
        hop = address if best.via is None else best.via
        if best.network != b.network or hop not in b.all:
            return no_route
        return None if (b.network, b.part) in a.entries else Verdict(False, Why.CUT)

    def _evaluate_acls(self, a: PlacedEndpoint, b: PlacedEndpoint, traffic: Traffic) -> Verdict:
        """Evaluate the ACLs of both endpoints for a packet and for its reply.

        If the traffic is allowed, the result names the last ACL rule that allowed the packet.
        """
        if dhcp_verdict := _check_rogue_dhcp(a, b, traffic):
            return dhcp_verdict
        rulings, version = self._rulings, traffic.version
        source_bits, target_bits = (
            self._peer_bits[a.end].get(version, 0),
            self._peer_bits[b.end].get(version, 0),
        )
        if version == 4 and self.leaves(a.end, b.end):
            source_bits = self._nat_identity(a)[1]
        outbound = rulings.opens(a.acls, traffic, inward=False, peer=target_bits)
        if not outbound.passes:
            return _denial_verdict(outbound, at_source=True)
        inbound = rulings.opens(b.acls, traffic, inward=True, peer=source_bits)
        if not inbound.passes:
            return _denial_verdict(inbound)
        last = inbound if inbound.rule else outbound
        allowed = Verdict(True, Why.REACHES, f"acls/{last.acl}" if last.rule else "", last.rule)
        if not version:
            return allowed
        reply_outbound = rulings.answers(
            b.acls, traffic, inward=False, peer=source_bits, tracked=inbound.tracked
        )
        if not reply_outbound.passes:
            return _denial_verdict(reply_outbound, is_reply=True)
        reply_inbound = rulings.answers(
            a.acls, traffic, inward=True, peer=target_bits, tracked=outbound.tracked
        )
        return (
            allowed if reply_inbound.passes else _denial_verdict(reply_inbound, is_reply=True, at_source=True)
        )


def _next_hop(a: PlacedEndpoint, address: Address) -> Address | None:
    """Look up an address in an endpoint's routing table, and return the next hop or None.

    For a directly connected destination, the result is the address itself.
    """
    matching_routes = [route for route in a.routes if route.to.holds(address)]
    if not matching_routes:
        return None
    best = max(matching_routes, key=lambda route: (route.to.length, route.via is None))
    return best.via or address


def _denial_verdict(ruling: Ruling, *, is_reply: bool = False, at_source: bool = False) -> Verdict:
    reason = Why.RULE if ruling.rule else Why.NO_RULE
    entity = f"acls/{ruling.acl}" if ruling.rule else ""
    return Verdict(False, reason, entity, ruling.rule, is_reply, at_source)


def _check_rogue_dhcp(a: PlacedEndpoint, b: PlacedEndpoint, traffic: Traffic) -> Verdict | None:
    """Check whether the protection against rogue DHCP servers drops a packet or its reply.

    Return the reason for the drop, or None if the traffic passes.
    """
    if traffic.protocol != UDP or not traffic.version:
        return None
    server, client = DHCP_PORTS[traffic.version]
    if a.checked and not a.dhcp_server and (traffic.port == client or server == SOURCE_PORT):
        return Verdict(False, Why.SECURITY, at_source=True)
    if b.checked and not b.dhcp_server and (traffic.port == server or client == SOURCE_PORT):
        return Verdict(False, Why.SECURITY, back=True)
    return None


def deciding_entity(verdict: Verdict, source: PlacedEndpoint, to: PlacedEndpoint) -> str:
    """Return the topology object that allows or blocks a packet, such as 'acls/web'."""
    if verdict.entity:
        return verdict.entity
    end = source if verdict.at_source else to
    if verdict.why in (Why.TENANT, Why.NETWORK):
        return f"networks/{to.network}"
    return "" if verdict.reaches else f"interfaces/{end.end}"


def explain_verdict(verdict: Verdict, source: PlacedEndpoint, to: PlacedEndpoint) -> str:
    """Explain a verdict in a few words, such as 'rule 3 of ACL web denies the packet'."""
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


def select_endpoints(implied: ExpectedMatrix, text: str | None) -> list[str]:
    """Return the endpoints that match a name, or raise NotFound if there are none.

    The name can refer to an endpoint, a node, a network, a tenant or a VM (`NETWORK/DOMAIN`).
    """
    ends = implied.endpoints
    if text is None:
        return list(ends)
    if parse_reference(text) is not None:
        if vm_endpoints := [end for end in named_ends(implied.topology, text) if end in ends]:
            return vm_endpoints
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
            suggest_name(text, names, "use one of these names:")
            or "to list the endpoints and their links, run: vswitchctl show links",
        )
    return matches
