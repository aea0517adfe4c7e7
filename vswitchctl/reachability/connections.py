"""Find the connections that certainly work between two parties, with their links, routes and replies.

A *party* is one side of a connection: the endpoints that differ only in their addresses. A *way* has the
packets between two parties that take the same path.
"""

from collections.abc import Iterator
from functools import reduce
from operator import and_
from typing import NamedTuple

from vswitchctl.model.entity_id import Section
from vswitchctl.reachability.addresses import subnets
from vswitchctl.reachability.attachments import Routes
from vswitchctl.reachability.filters import Entry, Filter, Remote
from vswitchctl.reachability.hairpin import Denial, list_denials
from vswitchctl.reachability.outcome import Cause, rule_cause
from vswitchctl.reachability.packet_sets import PacketSet, subtract
from vswitchctl.reachability.parties import Party
from vswitchctl.reachability.ranges import NOTHING, Ranges
from vswitchctl.reachability.services import (
    ALL_ICMP,
    TCP,
    whole_protocols,
)
from vswitchctl.reachability.stations import Station
from vswitchctl.reachability.ways import Way
from vswitchctl.topology.queries.adopted import IsolatedAdopted, RoutedAdopted
from vswitchctl.topology.queries.owned_subnets import subnets_behind


class SideRules(NamedTuple):
    """The rules of one party for a first packet and its reply. `remote` is how they see the other party.

    `denials` has the packets that a receiver denies by their sender before NAT.
    """

    party: Party
    rules: Filter
    reply_rules: Filter
    remote: Remote
    denials: tuple[Denial, ...] = ()


class RoundTrip(NamedTuple):
    """A way between two parties, with the rules that its packets and their replies must pass."""

    way: Way
    at_sender: SideRules
    at_receiver: SideRules

    @classmethod
    def of(cls, sender: Party, receiver: Party, way: Way) -> RoundTrip:
        source = Remote(way.sources, (sender.identity,), sender.port.network)
        destination = Remote(way.destinations, (receiver.identity,), receiver.port.network)
        if not way.entity:
            source = sender.on_own_link(source)
            destination = receiver.on_own_link(destination)
        denials = tuple(list_denials(receiver, way, source))
        # NAT hides who is behind an address.
        if way.seen:
            source = Remote(way.seen)
        if way.targets:
            destination = Remote(way.destinations)
        at_sender = SideRules(sender, sender.outbound, sender.inbound, destination)
        at_receiver = SideRules(receiver, receiver.inbound, receiver.outbound, source, denials)
        return cls(way, at_sender, at_receiver)

    def connections(self) -> Iterator[PacketSet]:
        """Yield the connections that pass all rules, with the services as they are sent."""
        way = self.way
        denials = self.at_receiver.denials
        work = self.at_receiver.party.site.work
        inbound = list(_passing(self.at_receiver, way.after_nat(way.services)))
        for destinations, sent in _passing(self.at_sender, way.services):
            for sources, received in inbound:
                services = sent & way.before_nat(received)
                if services:
                    # With NAT, the rules see outside addresses, so the way supplies the inside ones.
                    real_sources = way.sources if way.seen else sources
                    real_targets = way.targets or destinations
                    passing = PacketSet(real_sources, real_targets, services)
                    denied = (denial.packets._replace(targets=real_targets) for denial in denials)
                    yield from subtract([passing], denied, work)


def is_linked(sender: Party, receiver: Party, way: Way) -> bool:
    """Check whether links connect the two parties with each other, or with the uplinks of a relayed way."""
    if not way.is_relayed:
        return _shared_networks(sender.routes, receiver.routes).issuperset(way.networks)
    attachments = sender.site.attachments
    return all(
        network in _shared_networks(party.routes, attachments[Section.NETWORKS.id(network)].routes)
        for party, network in zip((sender, receiver), way.outer_networks, strict=True)
    )


def _shared_networks(a: Routes, b: Routes) -> set[str]:
    return {network for network, _ in a.segments & b.segments}


def usable_round_trips(sender: Party, receiver: Party, whole: Way, packets: PacketSet) -> Iterator[RoundTrip]:
    """Narrow a way to those of the packets for which both parties have links and routes."""
    if not is_linked(sender, receiver, whole):
        return
    way = _with_routes(sender, receiver, whole.narrowed(packets.sources, packets.targets))
    way = way._replace(services=way.before_nat(packets.services))
    if way.is_empty:
        return
    filters = (receiver.inbound, receiver.outbound)
    if way.seen and any(len(rules.split(Remote(way.seen))) > 1 for rules in filters):
        for part in way.by_pool_address(sender.site.work, samples=False):
            yield RoundTrip.of(sender, receiver, part)
    else:
        yield RoundTrip.of(sender, receiver, way)


def _with_routes(sender: Party, receiver: Party, way: Way) -> Way:
    """Keep the packets for which the sender has a route, and the receiver has a route back."""
    routed = _routed_along(way, sender, receiver) | _sent_through_host(sender, receiver)
    if _is_behind_next_hop(receiver):  # Its replies must pass the port security of that hop.
        routed &= receiver.port.forged
    way = way._replace(destinations=way.destinations & routed)
    if way.returns_inside is not None:
        way = way._replace(sources=way.sources & way.returns_inside)
    answered = _routed_along(way, receiver, sender) | answered_through_host(way, receiver, sender)
    if way.returns is not None:
        answered &= way.returns
    if way.seen is None:  # Without source NAT, the replies go to the sources themselves.
        return way._replace(sources=way.sources & answered)
    if way.seen & answered and way.pool is None and not way.is_certain:
        return way._replace(seen=way.seen & answered)  # The exit host may have any of these addresses.
    unanswered = way.seen - answered
    if unanswered:  # NAT may pick an address to which no reply returns, so no packet is kept.
        return way._replace(sources=NOTHING)
    return way


def _is_behind_next_hop(party: Party) -> bool:
    return bool(party.port.hops) and not party.port.is_uplink and not party.terminal.addresses


def _sent_through_host(sender: Party, receiver: Party) -> Ranges:
    """Return the destinations to which the host forwards the connections of an adopted libvirt network."""
    network = sender.site.topology.networks[sender.port.network]
    is_to_bridge = receiver.port.is_uplink and receiver.port.network == sender.port.network
    if is_to_bridge and network.host_ip and not isinstance(network.adopted, IsolatedAdopted):
        return sender.routes.by_others
    return NOTHING


def answered_through_host(way: Way, receiver: Party, sender: Party) -> Ranges:
    """Return the clients that get the replies which a VM of an adopted libvirt network sends to the host.

    The switch diverts these replies to the router if its NAT has brought the request.
    """
    network = receiver.site.topology.networks[receiver.port.network]
    if way.targets and network.host_ip:
        return receiver.routes.by_others
    return _sent_through_host(receiver, sender) if isinstance(network.adopted, RoutedAdopted) else NOTHING


def _routed_along(way: Way, party: Party, other: Party) -> Ranges:
    """Return the destinations for which a party's routes agree with the way."""
    ways = party.site.ways
    routes = party.routes
    if way.entity:
        # In an outside network, the addresses of NAT are on the link.
        return routes.by_gateway | (routes.on_link & ways.nat_addresses(party.port.network))
    # The way stays on the link, but the gateway may send a packet back to the other party on that link.
    via_gateway = routes.by_gateway
    if not _is_behind_next_hop(other):
        behind = subnets(subnets_behind(party.site.topology, party.port.network))
        via_gateway &= ways.routed_addresses(party.port.network) | behind
    if via_gateway:
        via_gateway &= ways.delivered_to(other.terminal, ways.origin_of(party.port))
    return routes.on_link | via_gateway


def _passing(side: SideRules, wanted: Ranges) -> Iterator[tuple[Ranges, Ranges]]:
    """Yield addresses of the other side, with the services whose first packet and reply both pass."""
    party, rules, reply_rules, remote, _ = side
    site = party.site
    for addresses, variants in rules.split(remote):
        site.work.spend(len(variants))
        # A service certainly passes only if it passes in every variant, so the results are intersected.
        verdicts = [rules.verdicts(bits) for bits in variants]
        allowed = reduce(and_, (verdict.allowed for verdict in verdicts), wanted)
        if rules.is_stateful and reply_rules.is_stateful:
            yield addresses, allowed
            continue
        tracked = reduce(and_, (verdict.tracked for verdict in verdicts), allowed)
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
    # The reply to a tracked request passes unless a stateless rule denies it.
    denied_statelessly = verdicts.stateless - verdicts.allowed
    lost_tracked = whole_protocols(whole_protocols(tracked) & replies & denied_statelessly)
    # Without a conntrack entry, a reply looks like a first packet, which is invalid in TCP and ICMP.
    untracked = allowed - tracked
    passing_without_entry = verdicts.allowed - (verdicts.tracked & (TCP | ALL_ICMP))
    lost_untracked = whole_protocols((whole_protocols(untracked) & replies) - passing_without_entry)
    return (tracked - lost_tracked) | (untracked - lost_untracked)


class Drop(NamedTuple):
    """The rules that drop a packet or its reply. `entry` is None if they only lack a rule that allows it."""

    rules: Filter
    entry: Entry | None
    is_reply: bool = False

    @classmethod
    def of(cls, rules: Filter, bits: int, some: Ranges, *, is_reply: bool = False) -> Drop:
        """Return the drop of `some` services for a peer with these bits."""
        entry = rules.deciding_entry(bits, some - rules.verdicts(bits).allowed)
        return cls(rules, None if entry is None or entry.allows else entry, is_reply)

    def describe(self, station: Station) -> Cause:
        """Name the rule that drops the packet, or else the ACL that lacks a rule for it."""
        what = "the reply" if self.is_reply else "the packet"
        if self.entry is not None:
            return rule_cause(self.entry, what)
        acl = self.rules.entries[-1].acl
        return Cause(f"no rule of ACL '{acl}' allows {what} at {station.name}", Section.ACLS.id(acl))


def find_drops(side: SideRules, service: Ranges) -> Iterator[Drop]:
    party, rules, reply_rules, remote, denials = side
    site = party.site
    for denial in denials:
        if denial.received & service:
            yield Drop(denial.rules, denial.entry)
    for bits in _variants(rules, remote):
        verdicts = rules.verdicts(bits)
        if not verdicts.allowed & service:
            yield Drop.of(rules, bits, service)
        if rules.is_stateful and reply_rules.is_stateful:
            continue  # Conntrack passes the reply.
        tracked = verdicts.tracked & service
        for reply_bits in _variants(reply_rules, remote):
            if not _answered(site.replies, reply_rules, reply_bits, service, tracked):
                yield Drop.of(reply_rules, reply_bits, whole_protocols(service) & site.replies, is_reply=True)


def _variants(rules: Filter, remote: Remote) -> Iterator[int]:
    for piece in rules.split(remote):
        yield from piece.variants
