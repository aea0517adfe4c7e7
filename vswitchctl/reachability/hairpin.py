"""Find the packets that a receiver denies by their real sender, although NAT hides that sender."""

from collections.abc import Iterator
from functools import reduce
from operator import and_
from typing import NamedTuple

from vswitchctl.reachability.filters import Entry, Filter, Remote
from vswitchctl.reachability.packet_sets import PacketSet
from vswitchctl.reachability.parties import Party
from vswitchctl.reachability.ranges import Ranges
from vswitchctl.reachability.ways import Way


class Denial(NamedTuple):
    """The packets of a way that one rule may deny, as they are sent.

    `certain` has the services that some rule denies whichever VMs exist, and `received` has all of the
    services after NAT.
    """

    rules: Filter
    entry: Entry
    packets: PacketSet
    certain: Ranges
    received: Ranges


def list_denials(receiver: Party, way: Way, sender: Remote) -> Iterator[Denial]:
    for rules, to_target in _list_filters(receiver, way):
        for sources, variants in rules.split(sender):
            by_variant = [dict(rules.denials_by_name(bits)) for bits in variants]
            always = reduce(and_, (Ranges.union(denied.values()) for denied in by_variant))
            for denied in by_variant:
                for entry, services in denied.items():
                    sent = to_target.before_nat(services)
                    if sent:
                        packets = PacketSet(sources, way.destinations, sent)
                        certain = to_target.before_nat(services & always)
                        yield Denial(rules, entry, packets, certain, way.after_nat(sent))


def _list_filters(receiver: Party, way: Way) -> Iterator[tuple[Filter, Way]]:
    """Yield the filter of each target with the way to it, because the denial of any target counts."""
    if not way.is_hairpin:
        return
    site = receiver.site
    targets = [(receiver.inbound, way.port)]
    site.work.spend(len(way.receivers) // 8)
    for end, port in way.receivers:
        for station in site.labelled(("interface", end)):
            if station.name == end:
                targets.append((site.policy.filter(station.acls, "in"), port))
    for rules, port in dict.fromkeys(targets):
        if rules.denies_peers:
            yield rules, way._replace(port=port)
