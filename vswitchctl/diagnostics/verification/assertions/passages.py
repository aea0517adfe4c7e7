"""Find the packets of a way that may pass the rules of both parties, whether or not a reply follows."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from vswitchctl.diagnostics.verification.assertions.filters import Filter, Remote
from vswitchctl.diagnostics.verification.assertions.parties import Party, Site
from vswitchctl.diagnostics.verification.assertions.ranges import Ranges
from vswitchctl.diagnostics.verification.assertions.ways import Way


class Opening(NamedTuple):
    """The services that a filter lets through for some addresses of the other side."""

    addresses: Ranges
    bits: int
    services: Ranges


class Passage(NamedTuple):
    """An opening of the sender, one of the receiver, and the services, as they are sent, that pass both."""

    out: Opening
    into: Opening
    services: Ranges


def passages(site: Site, sender: Party, receiver: Party, way: Way) -> Iterator[Passage]:
    inbound = _openings(site, receiver.filter, as_sources(site, sender, way), way.after_nat(way.services))
    if not inbound:
        return
    for out in _openings(site, sender.filter, as_destinations(site, receiver, way), way.services):
        site.work.spend(len(inbound))
        for into in inbound:
            services = out.services & way.before_nat(into.services)
            if services:
                yield Passage(out, into, services)


def as_sources(site: Site, sender: Party, way: Way) -> list[Remote]:
    """Return how the sender can appear to the receiver's rules."""
    if way.seen:
        return [Remote(way.seen)]
    return site.as_remote(sender, way.sources, is_sender=True, on_link=not way.entity)


def as_destinations(site: Site, receiver: Party, way: Way) -> list[Remote]:
    """Return how the receiver can appear to the sender's rules."""
    if way.targets:
        return [Remote(way.destinations)]
    return site.as_remote(receiver, way.destinations, is_sender=False, on_link=not way.entity)


def _openings(site: Site, rules: Filter, remotes: Sequence[Remote], wanted: Ranges) -> list[Opening]:
    openings = []
    for remote in remotes:
        for addresses, variants in rules.split(remote):
            site.work.spend(len(variants))
            for bits in variants:
                services = rules.verdicts(bits).allowed & wanted
                if services:
                    openings.append(Opening(addresses, bits, services))
    return openings
