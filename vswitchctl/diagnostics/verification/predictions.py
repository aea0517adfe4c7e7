"""Ask the model of the assertions what happens to the test packets between two endpoints."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import cache, cached_property
from itertools import product
from typing import Final, NamedTuple

from vswitchctl.diagnostics.verification.assertions.addresses import (
    EVERY_ADDRESS,
    ROUTABLE,
    VERSIONS,
    subnets,
)
from vswitchctl.diagnostics.verification.assertions.boxes import Box
from vswitchctl.diagnostics.verification.assertions.connections import (
    End,
    connections,
    find_drops,
    is_linked,
    remotes,
    usable_parts,
)
from vswitchctl.diagnostics.verification.assertions.filters import Filter, Remote
from vswitchctl.diagnostics.verification.assertions.parties import Site
from vswitchctl.diagnostics.verification.assertions.ranges import NOTHING, Ranges
from vswitchctl.diagnostics.verification.assertions.services import (
    DHCP_REPLIES,
    OF_VERSION,
    PINGS,
    WHOLE,
    services,
)
from vswitchctl.diagnostics.verification.assertions.stations import Station, joining_addresses
from vswitchctl.diagnostics.verification.assertions.ways import Way
from vswitchctl.diagnostics.verification.reasons import Verdict, Why
from vswitchctl.model.entity_id import Section
from vswitchctl.topology.queries.routing import router_of
from vswitchctl.topology.queries.traffic_classes import Traffic
from vswitchctl.topology.queries.traffic_classes import Way as Addressing

USABLE_SOURCES: Final = ROUTABLE - subnets(["::/3", "fe00::/7"])
"""The source addresses that routers and receivers accept (RFC 6890)."""

_DHCP_REQUESTS: Final = services("udp", [67], 4) | services("udp", [547], 6)


class Endpoint(NamedTuple):
    """A declared interface, with its roles as the sender and as the receiver of a first packet."""

    end: str
    node: str
    network: str
    tenant: str
    switch: str
    station: Station
    primary: Ranges
    link_local: Ranges
    sender: End
    receiver: End


class Prediction(NamedTuple):
    """A verdict and its packet, which takes `way` and is sent as `service`. Without a way, there is none."""

    verdict: Verdict
    way: Way | None = None
    service: int = 0


@cache
def _services_of(kind: Traffic) -> tuple[Ranges, Ranges]:
    """Return the sample of a kind of traffic, and all its services that accept connections."""
    sample = services(kind.protocol, [kind.port], kind.version) & WHOLE
    pings = services(kind.protocol, (), kind.version) & PINGS & WHOLE
    ports = [f"{max(first, 1)}-{last}" for first, last in kind.ports if last]
    if ports:
        return sample, services(kind.protocol, ports, kind.version) & WHOLE
    return pings or sample, pings or sample


class _Course:
    """A way between two chosen addresses. `failure` says why links and routes do not carry it."""

    def __init__(
        self, site: Site, a: Endpoint, b: Endpoint, way: Way, failure: Verdict | None = None
    ) -> None:
        self.way = way
        self._site = site
        self._failure = failure
        self._a = self._identified(a.sender, way.sources, is_sender=True)
        self._b = self._identified(b.receiver, way.destinations, is_sender=False)
        self._source, self._destination = remotes(self._a, self._b, way)
        self._passing = Ranges.union(box.services for box in connections(site, self._a, self._b, way))

    def _identified(self, end: End, addresses: Ranges, *, is_sender: bool) -> End:
        """Return the end as the rules know it if it uses these addresses and forges no MAC address."""
        found = self._site.as_remote(end.party, addresses, is_sender=is_sender, on_link=not self.way.entity)
        return end._replace(party=end.party._replace(identity=found[0].identities[0]))

    def predict(self, kind: Traffic) -> Prediction | None:
        sample, whole_class = _services_of(kind)
        wanted = self.way.before_nat(whole_class if self.way.targets else sample)
        if not wanted:
            return None
        service = ((wanted & self._passing) or wanted).choose(sample)
        # A packet with a forged source has arrived even if its reply goes astray.
        needs_reply = kind.way is not Addressing.OTHER_ADDRESS
        verdict = self._failure or self._judge(Ranges.one(service), needs_reply=needs_reply)
        if self.way.is_certain:
            return Prediction(verdict._replace(is_relayed=self.way.is_relayed), self.way, service)
        return Prediction(Verdict(False, Why.UNDECIDED), self.way, service) if verdict.reaches else None

    def _judge(self, sent: Ranges, *, needs_reply: bool) -> Verdict:
        received = self.way.after_nat(sent)
        if received & DHCP_REPLIES and not self._a.party.terminal.port.serves_dhcp:
            return Verdict(False, Why.SECURITY, at_source=True)
        if received & _DHCP_REQUESTS and not self._b.party.terminal.port.serves_dhcp:
            return Verdict(False, Why.SECURITY, back=True)
        sides = ((self._b, self._source, received), (self._a, self._destination, sent))
        if not sent & self._passing:
            drops = []
            for end, remote, some in sides:
                drops += [
                    (drop, end is self._a) for drop in find_drops(end, remote, some, self._site.replies)
                ]
            # The packet meets the sender's rules first, and the reply meets them last.
            drops.sort(key=lambda found: (found[0].is_reply, found[0].is_reply == found[1]))
            for (_, entry, is_reply), at_source in drops:
                if needs_reply or not is_reply:
                    verdict = Verdict(False, Why.NO_RULE, back=is_reply, at_source=at_source)
                    return verdict.by_rule(entry) if entry else verdict
        for end, remote, some in sides:
            rules = end.party.filter
            entry = rules.deciding_entry(rules.split(remote)[0].variants[0], some)
            if entry:
                return Verdict(True, Why.REACHES).by_rule(entry)
        return Verdict(True, Why.REACHES)


class Pair:
    """The predictions from one endpoint to another."""

    def __init__(self, site: Site, a: Endpoint, b: Endpoint) -> None:
        self._site = site
        self._a = a
        self._b = b
        self._apart = Verdict(False, Why.NETWORK if a.tenant == b.tenant else Why.TENANT)
        self._courses: dict[tuple[Addressing, int], list[_Course]] = {}

    @cached_property
    def ways(self) -> Sequence[Way]:
        ways = self._site.ways
        if not ways.may_connect(self._a.network, self._b.network):
            return ()
        return list(ways.between(self._a.sender.party.terminal, self._b.receiver.party.terminal))

    def is_linked(self, way: Way) -> bool:
        return is_linked(self._site, self._a.sender, self._b.receiver, way)

    def predict(self, kind: Traffic) -> Prediction:
        """Prefer a packet that arrives, and then a packet that may arrive."""
        if not kind.version:
            return Prediction(self._judge_frame())
        key = kind.way, kind.version
        if key not in self._courses:
            self._courses[key] = list(self._list_courses(*key)) if self.ways else []
        found = list(filter(None, (course.predict(kind) for course in self._courses[key])))
        if found:
            best = max(found, key=lambda one: (one.verdict.reaches, one.verdict.why is Why.UNDECIDED))
            if best.verdict.reaches and best.way and not kind.way and self._replies_by_next_hop(best.way):
                return best._replace(verdict=Verdict(False, Why.UNDECIDED, back=True))
            return best
        source = self._a.primary & VERSIONS[kind.version]
        target = self._b.primary & VERSIONS[kind.version]
        if kind.way or not source or not target:
            return Prediction(Verdict(False, Why.ADDRESS))
        routers = router_of(self._site.topology)
        router = routers.get(self._a.network)
        is_inside = self._a.network == self._b.network or (router and router == routers.get(self._b.network))
        if is_inside or (kind.version == 4 and self._site.ways.leaves_into(self._a.network, self._b.network)):
            return Prediction(self._explain(Way(source, target, NOTHING), exists=False))
        return Prediction(self._apart)

    def _replies_by_next_hop(self, way: Way) -> bool:
        """Check whether a router leaves its IPv6 replies to a neighbour to an outside next hop."""
        if not way.entity or way.seen or way.is_relayed or way.networks != (self._a.network,):
            return False
        replies = self._site.ways.inside(self._b.sender.party.terminal, self._a.sender.party.terminal)
        return not any(reply.destinations & way.sources for reply in replies)

    def _judge_frame(self) -> Verdict:
        if self._a.network != self._b.network:
            return self._apart
        if not self.is_linked(Way(NOTHING, NOTHING, NOTHING, networks=(self._a.network,))):
            return Verdict(False, Why.CUT)
        if self._a.sender.party.filter.entries:
            return Verdict(False, Why.NO_RULE, at_source=True)
        if self._b.receiver.party.filter.entries:
            return Verdict(False, Why.NO_RULE)
        return Verdict(True, Why.REACHES)

    def _list_courses(self, addressing: Addressing, version: int) -> Iterator[_Course]:
        a = self._a
        b = self._b
        for way in self.ways:
            if not way.services & OF_VERSION[version] or bool(way.targets) != (addressing is Addressing.NAT):
                continue
            if addressing in (Addressing.DIRECT, Addressing.NAT):
                yield from self._from_primary(way)
            elif not way.is_certain or way.is_relayed or way.seen or (way.entity and a.network == b.network):
                continue
            elif addressing is Addressing.OTHER_ADDRESS:
                yield from self._with_other_addresses(way) if self.is_linked(way) else ()
            elif not way.entity:
                local = way._replace(sources=a.link_local, destinations=b.link_local)
                failure = None if self.is_linked(way) else Verdict(False, Why.CUT)
                yield _Course(self._site, a, b, local, failure)

    def _from_primary(self, way: Way) -> Iterator[_Course]:
        a = self._a
        b = self._b
        box = Box(a.primary, b.station.addresses if way.targets else b.primary, way.after_nat(way.services))
        destinations = way.destinations & (EVERY_ADDRESS if way.targets else box.targets)
        way = way._replace(sources=way.sources & box.sources, destinations=destinations)
        if not way.sources or not destinations or (way.targets and not way.targets & box.targets):
            return
        usable = list(usable_parts(self._site, a.sender, b.receiver, way, box))
        for part in usable:
            yield _Course(self._site, a, b, part)
        if not usable and way.is_certain:
            yield _Course(self._site, a, b, way, self._explain(way, exists=True))

    def _with_other_addresses(self, way: Way) -> Iterator[_Course]:
        """Yield a course for each further source and destination that the rules tell apart."""
        a = self._a
        b = self._b
        # The verdict on an address that a joining VM could get depends on the VMs that exist.
        usable = USABLE_SOURCES - Ranges.union(joining_addresses(self._site.topology).values())
        sources = way.sources & (a.station.addresses | usable)
        targets = way.destinations & b.station.addresses
        for senders, receivers in (
            (sources - a.primary, targets),
            (sources & a.primary, targets - b.primary),
        ):
            chosen = _choose_addresses(b.receiver.party.filter, senders, a.station.addresses)
            for source, target in product(
                chosen, _choose_addresses(a.sender.party.filter, receivers, targets)
            ):
                yield _Course(self._site, a, b, way._replace(sources=source, destinations=target))

    def _explain(self, way: Way, *, exists: bool) -> Verdict:
        """Name the link or the route that the packet or its reply lacks."""
        why = self._check_route(self._a, way.destinations)
        if why:
            return Verdict(False, why, at_source=True)
        if exists and not self.is_linked(way):
            return Verdict(False, Why.CUT)
        why = self._check_route(self._b, way.seen or way.sources) if exists else None
        if why:
            return Verdict(False, why, back=True)
        routers = router_of(self._site.topology)
        names = [routers[end.network] for end in (self._a, self._b) if end.network in routers]
        if not names:
            return Verdict(False, Why.NEXT_HOP, at_source=True)
        is_reply = exists and bool(way.entity)
        return Verdict(False, Why.ROUTER, Section.ROUTERS.id(names[-1 if is_reply else 0]), back=is_reply)

    def _check_route(self, endpoint: Endpoint, addresses: Ranges) -> Why | None:
        routes = endpoint.sender.routes
        is_local = self._a.network == self._b.network or addresses & self._site.ways.nat_addresses(
            endpoint.network
        )
        if addresses & routes.by_gateway or (is_local and addresses & routes.on_link):
            return None
        return Why.NEXT_HOP if addresses & routes.by_others else Why.ROUTE


def _choose_addresses(rules: Filter, addresses: Ranges, preferred: Ranges) -> Iterator[Ranges]:
    for piece in rules.split(Remote(addresses)):
        yield Ranges.one(choose_host(piece.addresses, preferred))


def choose_host(addresses: Ranges, *preferred: Ranges) -> int:
    """Return a preferred address, or else the second one, which is a host's even in a subnet."""
    return addresses.choose(*preferred, Ranges.one(addresses.edges[0] + 1))
