"""Compute from the topology which endpoints should reach each other, for each kind of traffic.

A destination is reachable if the routes and ACLs let both the packet and its reply pass.

To save time, endpoints with identical routing and ACLs are evaluated as one group. For example, 1,000
endpoints in 20 groups need 400 evaluations instead of a million.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property

from vswitchctl.diagnostics.verification.endpoints import (
    PlacedEndpoint,
    placed_endpoints,
)
from vswitchctl.diagnostics.verification.other_ways import Attempt, OtherWays
from vswitchctl.diagnostics.verification.outside import map_nat_addresses
from vswitchctl.diagnostics.verification.paths import Paths
from vswitchctl.diagnostics.verification.verdicts import Verdict, Why, of_reply
from vswitchctl.errors import NotFound
from vswitchctl.model.entity_id import Section
from vswitchctl.model.ip_protocols import UDP
from vswitchctl.model.topology import Topology
from vswitchctl.topology.queries.acl_verdicts import Prefixes, Ruling, Rulings
from vswitchctl.topology.queries.traffic_classes import SOURCE_PORT, Traffic, Way, list_traffic_classes
from vswitchctl.topology.queries.vm_references import named_ends, parse_reference
from vswitchctl.topology.similar_names import suggest_name

DHCP_PORTS = {4: (67, 68), 6: (547, 546)}
"""This table maps each IP version to the UDP ports of DHCP servers and DHCP clients.

Port security uses these ports to drop the packets of rogue DHCP servers.
"""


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
        self.paths = Paths(topology)
        self.endpoints: Mapping[str, PlacedEndpoint] = {
            placed.end: placed for placed in placed_endpoints(topology)
        }
        self._peer_bits = {
            placed.end: {v: self._rulings.bits(v, number) for v, number in placed.addresses.items()}
            for placed in self.endpoints.values()
        }
        self._outside = map_nat_addresses(topology)
        self._other_ways = OtherWays(topology, self.traffic, self._rulings, self.paths, self._outside)
        self._verdicts: dict[tuple[int, int], tuple[Verdict, ...]] = {}

    @cached_property
    def classes(self) -> tuple[EndpointClass, ...]:
        members_by_key: dict[object, list[PlacedEndpoint]] = {}
        prefixes = self.paths.prefixes(self.endpoints.values())
        for endpoint in self.endpoints.values():
            members_by_key.setdefault(self._key(endpoint, prefixes), []).append(endpoint)
        return tuple(EndpointClass(tuple(members)) for members in members_by_key.values())

    @cached_property
    def class_of(self) -> Mapping[str, int]:
        """Map each endpoint to a group number. Endpoints in a group have the same routing and ACLs."""
        return {
            endpoint.end: number for number, group in enumerate(self.classes) for endpoint in group.members
        }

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
            self._other_ways.key(endpoint),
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
        a = self.class_of[source]
        b = self.class_of[to]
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
        return self.paths.by_gateway(self.endpoints[source], (version, self.endpoints[to].addresses[version]))

    def attempt(self, source: str, to: str, traffic: Traffic) -> Attempt:
        """Return the addresses of the packet that the verdict on a pair is about.

        Raise LookupError if the verdict says that the endpoints have no such addresses.
        """
        a = self.endpoints[source]
        b = self.endpoints[to]
        attempts = list(self._attempts(a, b, traffic))
        return next((one for one in attempts if self._evaluate(a, b, traffic, one).reaches), attempts[0])

    @cached_property
    def direct_twins(self) -> tuple[tuple[int, ...], ...]:
        """Return for each kind of traffic the indexes of the direct kinds that have the same name."""
        direct = defaultdict[str, list[int]](list)
        for index, kind in enumerate(self.traffic):
            if kind.way is Way.DIRECT:
                direct[kind.name].append(index)
        return tuple(tuple(direct[kind.name]) if kind.way else () for kind in self.traffic)

    def _pair(self, a: PlacedEndpoint, b: PlacedEndpoint) -> tuple[Verdict, ...]:
        # The ports matter only for port forwards, so most kinds of traffic share their addresses.
        shared = {(kind.way, kind.version): kind for kind in self.traffic if kind.way is not Way.NAT}
        attempts = {key: list(self._attempts(a, b, kind)) for key, kind in shared.items()}
        verdicts = []
        for kind in self.traffic:
            tried = self._attempts(a, b, kind) if kind.way is Way.NAT else attempts[kind.way, kind.version]
            found = [self._evaluate(a, b, kind, attempt) for attempt in tried] or [
                Verdict(False, Why.ADDRESS)
            ]
            verdicts.append(next((verdict for verdict in found if verdict.reaches), found[0]))
        return tuple(verdicts)

    def _attempts(self, a: PlacedEndpoint, b: PlacedEndpoint, traffic: Traffic) -> Iterator[Attempt]:
        """Yield each combination of addresses with which `a` can try to send this traffic to `b`."""
        version = traffic.version
        if traffic.way:
            yield from self._other_ways.attempts(a, b, traffic)
        elif not version:
            yield Attempt((0, 0), (0, 0), 0, 0, self.paths.check_layer2(a, b), has_reply=False)
        elif version in a.addresses and version in b.addresses:
            source = (version, a.addresses[version])
            target = (version, b.addresses[version])
            source_bits, target_bits = (self._peer_bits[one.end][version] for one in (a, b))
            if version == 4 and self.leaves(a.end, b.end):
                # The reply needs no route, because it goes to a NAT address in the network of `b`.
                source_bits = self._nat_identity(a)[1]
                failure = self.paths.check_nat(a, target)
            else:
                failure = self.paths.check_routes(a, b, version) or of_reply(
                    self.paths.check_routes(b, a, version)
                )
            yield Attempt(source, target, source_bits, target_bits, failure)

    def _evaluate(self, a: PlacedEndpoint, b: PlacedEndpoint, traffic: Traffic, attempt: Attempt) -> Verdict:
        """Evaluate the ACLs of both endpoints for a packet and for its reply.

        If the traffic is allowed, the result names the last ACL rule that allowed the packet.
        """
        sent, received = attempt.ports or (traffic, traffic)
        failure = attempt.failure or _check_rogue_dhcp(a, b, received)
        if failure:
            return failure
        rulings = self._rulings
        source_bits = attempt.source_bits
        target_bits = attempt.target_bits
        outbound = rulings.opens(a.acls, sent, inward=False, peer=target_bits)
        if not outbound.passes:
            return _denial_verdict(outbound, at_source=True)
        inbound = rulings.opens(b.acls, received, inward=True, peer=source_bits)
        if not inbound.passes:
            return _denial_verdict(inbound)
        last = inbound if inbound.rule else outbound
        allowed = Verdict(True, Why.REACHES, Section.ACLS.id(last.acl) if last.rule else "", last.rule)
        if not attempt.has_reply:
            return allowed
        reply_outbound = rulings.answers(
            b.acls, received, inward=False, peer=source_bits, tracked=inbound.tracked
        )
        if not reply_outbound.passes:
            return _denial_verdict(reply_outbound, is_reply=True)
        reply_inbound = rulings.answers(a.acls, sent, inward=True, peer=target_bits, tracked=outbound.tracked)
        return (
            allowed if reply_inbound.passes else _denial_verdict(reply_inbound, is_reply=True, at_source=True)
        )


def _denial_verdict(ruling: Ruling, *, is_reply: bool = False, at_source: bool = False) -> Verdict:
    reason = Why.RULE if ruling.rule else Why.NO_RULE
    entity = Section.ACLS.id(ruling.acl) if ruling.rule else ""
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


def select_endpoints(implied: ExpectedMatrix, text: str | None) -> list[str]:
    """Return the endpoints that match a name, or raise NotFound if there are none.

    The name can refer to an endpoint, a node, a network, a tenant or a VM (`NETWORK/DOMAIN`).
    """
    ends = implied.endpoints
    if text is None:
        return list(ends)
    if parse_reference(text) is not None:
        vm_endpoints = [end for end in named_ends(implied.topology, text) if end in ends]
        if vm_endpoints:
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
