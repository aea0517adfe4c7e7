"""Find the packets of a way that may pass the rules of both parties, whether or not a reply follows."""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from vswitchctl.reachability.filters import Entry, Filter, Remote
from vswitchctl.reachability.hairpin import list_denials
from vswitchctl.reachability.packet_sets import PacketSet, merge, subtract
from vswitchctl.reachability.parties import Party, Site
from vswitchctl.reachability.ranges import Ranges
from vswitchctl.reachability.ways import Way


class _Opening(NamedTuple):
    """The services that a filter lets through for some addresses of the other side."""

    addresses: Ranges
    bits: int
    services: Ranges


class Passage(NamedTuple):
    """A way, narrowed to packets that pass the same rules. The bits say which peers of the rules match."""

    sender: Party
    receiver: Party
    way: Way
    outbound_bits: int
    inbound_bits: int

    @property
    def needs_lookup(self) -> bool:
        """Check whether the packets pass only after the sender has looked up a DNS name."""
        return bool(self.outbound_bits & self.sender.site.policy.dns_bits)

    def find_rules(self, sent: Ranges) -> list[Entry]:
        """Return the rules that allow some services. The receiver's rule comes first."""
        inbound = self.receiver.inbound.deciding_entry(self.inbound_bits, self.way.after_nat(sent))
        outbound = self.sender.outbound.deciding_entry(self.outbound_bits, sent)
        return [entry for entry in (inbound, outbound) if entry]

    def find_evaded_rules(self, sent: Ranges) -> tuple[Entry | None, Entry | None]:
        """Return the inbound and the outbound rule that would deny the services if they knew both sides."""
        inbound_bits = self.inbound_bits | self.sender.identity
        outbound_bits = self.outbound_bits | self.receiver.identity
        inbound = self.receiver.inbound.deciding_entry(inbound_bits, self.way.after_nat(sent))
        outbound = self.sender.outbound.deciding_entry(outbound_bits, sent)
        return _if_denies(inbound), _if_denies(outbound)


def _if_denies(entry: Entry | None) -> Entry | None:
    return None if entry is None or entry.allows else entry


def passages(sender: Party, receiver: Party, way: Way) -> Iterator[Passage]:
    for part in _without_denied_senders(sender, receiver, way):
        yield from _passing_both_filters(sender, receiver, part)


def _without_denied_senders(sender: Party, receiver: Party, way: Way) -> list[Way]:
    if not way.is_hairpin:
        return [way]
    # An adopted VM still has its MAC address on the link to its host.
    on_link = way.outer_networks[:1] == (sender.port.network,)
    remaining = []
    for remote in sender.as_remote(way.sources, is_sender=True, on_link=on_link):
        denials = list_denials(receiver, way, remote)
        denied = (denial.packets._replace(services=denial.certain) for denial in denials)
        sent = PacketSet(remote.addresses, way.destinations, way.services)
        remaining += subtract([sent], denied, sender.site.work)
    return [way._replace(sources=part.sources, services=part.services) for part in merge(remaining)]


def _passing_both_filters(sender: Party, receiver: Party, way: Way) -> Iterator[Passage]:
    site = sender.site
    admitted = _openings(site, receiver.inbound, as_sources(sender, way), way.after_nat(way.services))
    if not admitted:
        return
    for outbound in _openings(site, sender.outbound, as_destinations(receiver, way), way.services):
        site.work.spend(len(admitted))
        for inbound in admitted:
            services = outbound.services & way.before_nat(inbound.services)
            if not services:
                continue
            part = way._replace(destinations=outbound.addresses, services=services)
            if way.seen:  # The receiver's rules see the source address after NAT.
                part = part._replace(seen=inbound.addresses)
            else:
                part = part._replace(sources=inbound.addresses)
            yield Passage(sender, receiver, part, outbound.bits, inbound.bits)


def as_sources(sender: Party, way: Way) -> list[Remote]:
    """Return how the sender can appear to the receiver's rules."""
    if way.seen:
        return [Remote(way.seen)]
    return sender.as_remote(way.sources, is_sender=True, on_link=not way.entity)


def as_destinations(receiver: Party, way: Way) -> list[Remote]:
    """Return how the receiver can appear to the sender's rules."""
    if way.targets:
        return [Remote(way.destinations)]
    return receiver.as_remote(way.destinations, is_sender=False, on_link=not way.entity)


def _openings(site: Site, rules: Filter, remotes: Sequence[Remote], wanted: Ranges) -> list[_Opening]:
    openings = []
    for remote in remotes:
        for addresses, variants in rules.split(remote):
            site.work.spend(len(variants))
            for bits in variants:
                services = rules.verdicts(bits).allowed & wanted
                if services:
                    openings.append(_Opening(addresses, bits, services))
    return openings
