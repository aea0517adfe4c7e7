"""Verify tenant isolation: no packet of one tenant reaches another, unless a router connects them."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from itertools import product
from operator import attrgetter
from typing import Literal

from vswitchctl.diagnostics.tracing.packet import Packet
from vswitchctl.diagnostics.tracing.verdict import Judge
from vswitchctl.diagnostics.tracing.walk import Walk
from vswitchctl.diagnostics.verification.endpoint import Endpoint
from vswitchctl.diagnostics.verification.expectations import Expectations
from vswitchctl.diagnostics.verification.view import line_of
from vswitchctl.model.document.nodes import only_network
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.verify import CounterexampleView, IsolationView
from vswitchctl.pipeline.trace_text import flow_text
from vswitchctl.reachability.connections import is_linked
from vswitchctl.reachability.passages import passages
from vswitchctl.runtime.grouping import group_by
from vswitchctl.topology.queries.mirrors import MirrorSource, group_cross_tenant_mirrors
from vswitchctl.topology.queries.routing import networks_of, router_of
from vswitchctl.topology.queries.sflow import find_collecting_endpoints

TenantPair = tuple[str, str]

UNDECIDED_WAY = "it is undecided whether an outside system passes packets between their routers or uplinks"


def count_tenant_pairs(expectations: Expectations, sources: Sequence[str], targets: Sequence[str]) -> int:
    senders, receivers = _select_tenants(expectations, sources, targets)
    return len(senders) * len(receivers) - len(set(senders).intersection(receivers))


def _select_tenants(
    expectations: Expectations, sources: Sequence[str], targets: Sequence[str]
) -> tuple[list[str], list[str]]:
    """Return the sending and the receiving tenants. A test of some endpoints covers only their tenants."""
    tenants = list(expectations.topology.tenants)
    if len(sources) == len(targets) == len(expectations.endpoints):
        return tenants, tenants
    senders = {expectations.endpoints[end].tenant for end in sources}
    receivers = {expectations.endpoints[end].tenant for end in targets}
    return [name for name in tenants if name in senders], [name for name in tenants if name in receivers]


@dataclass
class _OuterWays:
    """The ways between two tenants through the outside of a router.

    `routers` has the routers of the certain ways, and is None if there is no such way.
    """

    routers: set[str] | None = None
    has_undecided: bool = False


@dataclass
class Isolation:
    """Checks every packet that the `verify` command traces for leaks between tenants."""

    stored: Stored
    expectations: Expectations
    judge: Judge
    _traced_counts: dict[str, int] = field(default_factory=dict)
    _incomplete_counts: dict[str, int] = field(default_factory=dict)
    _tested_endpoints: dict[TenantPair, set[tuple[str, str]]] = field(default_factory=dict)
    _counterexamples: dict[TenantPair, CounterexampleView] = field(default_factory=dict)
    _reported_pairs: list[TenantPair] = field(default_factory=list)
    _outer_ways: dict[frozenset[str], _OuterWays] = field(default_factory=dict)

    def begin(self, sources: Sequence[str], targets: Sequence[str]) -> None:
        """Select the pairs of tenants for the isolation report."""
        senders, receivers = _select_tenants(self.expectations, sources, targets)
        self._reported_pairs = [(a, b) for a, b in product(senders, receivers) if a != b]

    def note(self, source: str, to: str | None, packet: Packet, walk: Walk) -> None:
        """Count a traced packet, and record a counterexample if the packet breaks tenant isolation.

        `to` is the endpoint to which the packet was addressed.
        """
        sender = self.expectations.endpoints[source]
        self._traced_counts[sender.tenant] = self._traced_counts.get(sender.tenant, 0) + 1
        if (
            to is not None
            and to in self.expectations.endpoints
            and self.expectations.endpoints[to].tenant != sender.tenant
        ):
            pair = sender.tenant, self.expectations.endpoints[to].tenant
            self._tested_endpoints.setdefault(pair, set()).add((source, to))
        for reached in sorted(walk.reached):
            network = self._network(reached)
            if network is None:
                continue
            reached_tenant = self.stored.topology.networks[network].tenant
            pair = sender.tenant, reached_tenant
            if reached_tenant == sender.tenant or self._share_router(sender.network, network):
                continue
            if not self._is_declared_nat_path(pair, walk):
                self._counterexamples.setdefault(pair, self._counterexample(source, reached, packet, walk))

    def _is_declared_nat_path(self, pair: TenantPair, walk: Walk) -> bool:
        """Check whether a packet passed NAT between tenants that the outside of a router surely connects."""
        return bool(walk.translations) and self._find_outer_ways(*pair).routers is not None

    def lose(self, source: str) -> None:
        """Record that a packet could not be traced to its end."""
        tenant = self.expectations.endpoints[source].tenant
        self._incomplete_counts[tenant] = self._incomplete_counts.get(tenant, 0) + 1

    def _network(self, end: str) -> str | None:
        """Return the network of an endpoint or of a switch without our flows, or else None."""
        if end in self.expectations.endpoints:
            return self.expectations.endpoints[end].network
        return only_network(self.stored.topology.nodes.get(end))

    def _share_router(self, network: str, other_network: str) -> bool:
        routers = self.stored.topology.routers.values()
        return any({network, other_network} <= set(networks_of(router)) for router in routers)

    @cached_property
    def _tenants_of_routers(self) -> Mapping[str, set[str]]:
        topology = self.stored.topology
        return {
            name: {topology.networks[network].tenant for network in networks_of(router)}
            for name, router in topology.routers.items()
        }

    @cached_property
    def _representatives(self) -> Mapping[str, list[Endpoint]]:
        """Return one endpoint of each class, by tenant."""
        return group_by((members[0] for members in self.expectations.classes), attrgetter("tenant"))

    def _find_outer_ways(self, tenant: str, other_tenant: str) -> _OuterWays:
        """Return how a packet of either tenant may reach the other, to which its reply then goes back."""
        key = frozenset((tenant, other_tenant))
        if key not in self._outer_ways:
            found = _OuterWays()
            ours, theirs = (self._representatives.get(name, ()) for name in (tenant, other_tenant))
            for a, b in (*product(ours, theirs), *product(theirs, ours)):
                self._add_outer_ways(a, b, found)
            self._outer_ways[key] = found
        return self._outer_ways[key]

    def _add_outer_ways(self, a: Endpoint, b: Endpoint, found: _OuterWays) -> None:
        routers = router_of(self.stored.topology)
        names = {routers[end.network] for end in (a, b) if end.network in routers}
        if found.routers is not None and names <= found.routers:
            return
        # If the file gives a sender no way off its LAN, the assumption about uplinks covers the rest.
        routes = a.party.routes
        may_leave = a.network in routers or routes.by_gateway or routes.by_others
        for way in self.expectations.pair(a.end, b.end).ways:
            passes_outside = may_leave if way.is_relayed else way.targets
            if not passes_outside or not is_linked(a.party, b.party, way):
                continue
            if not any(passages(a.party, b.party, way)):
                continue
            if way.is_certain:
                found.routers = names.union(found.routers or ())
            else:
                found.has_undecided = True

    def _counterexample(self, source: str, reached: str, packet: Packet, walk: Walk) -> CounterexampleView:
        path = [walk.steps[number] for number in walk.way_to(walk.reached[reached])]
        foreign = next(
            (step for step in path if step.priority is not None and self.judge.owner(step) is None), None
        )
        if foreign is None:
            sentence = f"a packet from {source} reaches {reached}"
        else:
            sentence = (
                f"a packet from {source} reaches {reached}, through a flow on bridge {foreign.bridge} that "
                "vswitchctl did not install"
            )
        return CounterexampleView(
            source=source,
            reached=reached,
            packet=flow_text(packet.fields),
            sentence=sentence,
            hops=tuple(map(self.judge.hop, path)),
        )

    def views(self, exposed: int = 0, unknown: str = "") -> tuple[IsolationView, ...]:
        """Report for each pair of tenants whether they are isolated from each other.

        `exposed` is the number of security problems on the hosts, such as missing packet filters. `unknown`
        names something that could not be examined. Isolation counts as proven only if there is neither.
        """
        mirrors = group_cross_tenant_mirrors(self.stored.topology)
        collectors = list(find_collecting_endpoints(self.stored.topology))
        views = []
        for pair in self._reported_pairs:
            _, receiving_tenant = pair
            copies = [
                *map(self._describe_mirror, mirrors.get(pair, ())),
                *(f"{end} is an sFlow collector" for end, tenant in collectors if tenant == receiving_tenant),
            ]
            views.append(self._view(*pair, exposed, copies, unknown))
        return tuple(views)

    def _describe_mirror(self, source: MirrorSource) -> str:
        line = line_of(self.stored, source.entity)
        return f"{source.summary} ({line})" if line else source.summary

    def _view(
        self, tenant: str, other_tenant: str, exposed: int, copies: Sequence[str] = (), unknown: str = ""
    ) -> IsolationView:
        pair = {tenant, other_tenant}
        routers = [name for name, tenants in self._tenants_of_routers.items() if pair <= tenants]
        outer = self._find_outer_ways(tenant, other_tenant)
        routers = routers or sorted(outer.routers or ())
        if outer.has_undecided:
            unknown = unknown or UNDECIDED_WAY
        counterexample = self._counterexamples.get((tenant, other_tenant))
        has_endpoints = tenant in self._representatives
        traced = self._traced_counts.get(tenant, 0)
        incomplete = self._incomplete_counts.get(tenant, 0)
        is_proven = (traced or not has_endpoints) and not (incomplete or exposed or unknown)
        status: Literal["holds", "declared", "false", "unproven"]
        if counterexample:
            status = "false"
        # A mirror permits only copies, so the isolation of all other traffic still needs proof.
        elif routers or (copies and is_proven):
            status = "declared"
        elif is_proven:
            status = "holds"
        else:
            status = "unproven"
        return IsolationView(
            tenant=tenant,
            other=other_tenant,
            status=status,
            reason=unknown if status == "unproven" else "",
            routers=tuple(routers),
            line=line_of(self.stored, Section.ROUTERS.id(routers[0])) if routers else None,
            mirrors=tuple(copies),
            traces=traced,
            pairs=len(self._tested_endpoints.get((tenant, other_tenant), ())),
            lost=incomplete,
            counterexample=counterexample,
            exposed=exposed,
        )
