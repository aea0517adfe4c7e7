"""Find the connections that certainly work between two parties, with their links, routes and replies."""

from __future__ import annotations

from collections.abc import Iterator
from functools import reduce
from operator import and_
from typing import NamedTuple

from vswitchctl.diagnostics.verification.assertions.addresses import EVERY_ADDRESS
from vswitchctl.diagnostics.verification.assertions.attachments import Routes, list_attachments
from vswitchctl.diagnostics.verification.assertions.boxes import Box
from vswitchctl.diagnostics.verification.assertions.filters import Entry, Filter, Remote
from vswitchctl.diagnostics.verification.assertions.outcome import Cause, rule_cause
from vswitchctl.diagnostics.verification.assertions.parties import Party, Site
from vswitchctl.diagnostics.verification.assertions.ranges import NOTHING, Ranges
from vswitchctl.diagnostics.verification.assertions.services import (
    ALL_ICMP,
    EVERY_SERVICE,
    TCP,
    reply_services,
    whole_protocols,
)
from vswitchctl.diagnostics.verification.assertions.stations import Station
from vswitchctl.diagnostics.verification.assertions.ways import Way
from vswitchctl.model.entity_id import Section


class End(NamedTuple):
    """One party with its routes. `reply_filter` has its rules for the other direction."""

    party: Party
    routes: Routes
    reply_filter: Filter


def is_linked(site: Site, a: End, b: End, way: Way) -> bool:
    """Check whether links connect the two ends with each other, or with the uplinks of a relayed way."""
    if not way.is_relayed:
        return _shared_networks(a.routes, b.routes).issuperset(way.networks)
    known = list_attachments(site.topology)
    return all(
        network in _shared_networks(end.routes, known[Section.NETWORKS.id(network)].routes)
        for end, network in zip((a, b), way.outer_networks, strict=True)
    )


def _shared_networks(a: Routes, b: Routes) -> set[str]:
    return {network for network, _ in a.segments & b.segments}


def usable_parts(site: Site, a: End, b: End, whole: Way, box: Box) -> Iterator[Way]:
    """Narrow a way to the packets of the box for which both ends have links and routes."""
    if not is_linked(site, a, b, whole):
        return
    way = _narrowed(site, a, b, whole, box)
    if not way.sources or not way.destinations or not way.services or way.targets == NOTHING:
        return
    filters = (b.party.filter, b.reply_filter)
    if way.seen and any(len(rules.split(Remote(way.seen))) > 1 for rules in filters):
        yield from way.by_pool_address(site.work, samples=False)
    else:
        yield way


def _narrowed(site: Site, a: End, b: End, way: Way, box: Box) -> Way:
    def sent_by(end: End, other: End) -> Ranges:
        """Return the destinations for which a station's routes agree with the way."""
        network = end.party.terminal.port.network
        if not way.entity:
            returned = end.routes.by_gateway & site.ways.routed_addresses(network)
            return end.routes.on_link | (returned and returned & site.ways.delivered_to(other.party.terminal))
        # In an outside network, the addresses of NAT are on the link.
        return end.routes.by_gateway | end.routes.on_link & site.ways.nat_addresses(network)

    answered = sent_by(b, a) & (EVERY_ADDRESS if way.returns is None else way.returns)
    sources = way.sources & box.sources
    seen = way.seen
    if seen is None:
        sources &= answered
    elif seen & answered and way.pool is None and not way.is_certain:
        seen &= answered  # The exit host may have any of these addresses.
    elif seen - answered:
        sources = NOTHING
    return way._replace(
        sources=sources,
        seen=seen,
        destinations=way.destinations & sent_by(a, b) & (EVERY_ADDRESS if way.targets else box.targets),
        targets=way.targets and way.targets & box.targets,
        services=way.before_nat(box.services),
    )


def remotes(a: End, b: End, way: Way) -> tuple[Remote, Remote]:
    """Return the sender as the receiver's rules see it, and the receiver as the sender's rules see it."""
    source = Remote(way.sources, (a.party.identity,), a.party.terminal.port.network)
    destination = Remote(way.destinations, (b.party.identity,), b.party.terminal.port.network)
    if way.seen:
        source = Remote(way.seen)
    if way.targets:
        destination = Remote(way.destinations)
    return source, destination


def connections(site: Site, a: End, b: End, way: Way) -> Iterator[Box]:
    """Yield the connections of a usable way that pass all rules, with the services as they are sent."""
    source, destination = remotes(a, b, way)
    inbound = list(_passing(site, b, source, way.after_nat(way.services)))
    for destinations, sent in _passing(site, a, destination, way.services):
        for sources, received in inbound:
            services = sent & way.before_nat(received)
            if services:
                yield Box(way.sources if way.seen else sources, way.targets or destinations, services)


def _passing(site: Site, end: End, remote: Remote, wanted: Ranges) -> Iterator[tuple[Ranges, Ranges]]:
    """Yield addresses of the other side, with the services whose first packet and reply both pass an end."""
    rules = end.party.filter
    reply_rules = end.reply_filter
    for addresses, variants in rules.split(remote):
        site.work.spend(len(variants))
        verdicts = [rules.verdicts(bits) for bits in variants]
        allowed = reduce(and_, (one.allowed for one in verdicts), wanted)
        if rules.is_stateful and reply_rules.is_stateful:
            yield addresses, allowed
            continue
        tracked = reduce(and_, (one.tracked for one in verdicts), allowed)
        for part, reply_variants in reply_rules.split(remote._replace(addresses=addresses)):
            site.work.spend(4 * len(reply_variants))
            answered = (
                _answered(site.replies, reply_rules, bits, allowed, tracked) for bits in reply_variants
            )
            yield part, reduce(and_, answered)


def _answered(replies: Ranges, rules: Filter, bits: int, allowed: Ranges, tracked: Ranges) -> Ranges:
    """Return those of the allowed services whose replies pass the rules of the other direction."""
    if not rules.entries:
        return allowed
    verdicts = rules.verdicts(bits)
    denied = verdicts.stateless - verdicts.allowed
    # Without a conntrack entry, a reply looks like a first packet, which is invalid in TCP and ICMP.
    untracked = verdicts.allowed - (verdicts.tracked & (TCP | ALL_ICMP))
    lost_tracked = whole_protocols(reply_services(tracked) & replies & denied)
    lost_untracked = whole_protocols((reply_services(allowed - tracked) & replies) - untracked)
    return (tracked - lost_tracked) | (allowed - tracked - lost_untracked)


class Drop(NamedTuple):
    """The rules that drop a packet or its reply. `entry` is None if they only lack a rule that allows it."""

    rules: Filter
    entry: Entry | None
    is_reply: bool = False

    @classmethod
    def of(cls, rules: Filter, bits: int, some: Ranges, *, is_reply: bool = False) -> Drop:
        entry = rules.deciding_entry(bits, some - rules.verdicts(bits).allowed)
        return cls(rules, None if entry is None or entry.allows else entry, is_reply)


def find_drops(end: End, remote: Remote, service: Ranges, replies: Ranges = EVERY_SERVICE) -> Iterator[Drop]:
    rules = end.party.filter
    reply_rules = end.reply_filter
    for bits in _variants(rules, remote):
        verdicts = rules.verdicts(bits)
        if not verdicts.allowed & service:
            yield Drop.of(rules, bits, service)
        for back in _variants(reply_rules, remote):
            if not _answered(replies, reply_rules, back, service, verdicts.tracked & service):
                yield Drop.of(reply_rules, back, reply_services(service) & replies, is_reply=True)


def _variants(rules: Filter, remote: Remote) -> Iterator[int]:
    for piece in rules.split(remote):
        yield from piece.variants


def denials(end: End, station: Station, remote: Remote, service: Ranges) -> Iterator[Cause]:
    """Yield the reasons why one end drops a packet or its reply."""
    for drop in find_drops(end, remote, service):
        yield _cause(drop, station, "the reply" if drop.is_reply else "the packet")


def denial(rules: Filter, bits: int, some: Ranges, station: Station, what: str) -> Cause:
    return _cause(Drop.of(rules, bits, some), station, what)


def _cause(drop: Drop, station: Station, what: str) -> Cause:
    """Name the rule that drops some services, or else the ACL that lacks a rule for them."""
    if drop.entry is not None:
        return rule_cause(drop.entry, what)
    acl = drop.rules.entries[-1].acl
    return Cause(f"no rule of ACL '{acl}' allows {what} at {station.name}", Section.ACLS.id(acl))
