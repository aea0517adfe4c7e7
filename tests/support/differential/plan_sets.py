"""Judge the sets behind a plan: a packet changes its fate exactly if they contain it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from tests.support.differential.generator import HOST_ADDRESS, HOST_IPV6_ADDRESS, Document, load
from tests.support.differential.outside import OUTSIDE
from tests.support.differential.packets import Fate, Fates, Packet, Place, is_ipv6, list_packets, list_places
from tests.support.differential.plan_lines import list_changed_fates
from tests.support.differential.tally import Tally
from vswitchctl.diagnostics.verification.assertions.addresses import parse_address
from vswitchctl.diagnostics.verification.assertions.ranges import Ranges
from vswitchctl.diagnostics.verification.assertions.services import WHOLE, services
from vswitchctl.planning.traffic.difference import Difference
from vswitchctl.planning.traffic.groups import AddressKind, Group
from vswitchctl.planning.traffic.summary import summarize_traffic

Change = tuple[bool, Packet, Place, int]
"""Whether a packet gains or loses a receiver and a port."""


def judge_plan_sets(
    old: Document, new: Document, protocol: str, before: Fates, after: Fates, tally: Tally
) -> None:
    summary = summarize_traffic(load(old), load(new))
    assert summary.is_complete
    packets = {*list_packets(old), *list_packets(new)}
    certain = set[Change]()
    possible = set[Change]()
    for found in summary.differences:
        changes = certain if found.is_certain else possible
        changes.update(_list_claims(found, list_places(new), packets, protocol))
    real = {_change(gained, packet, fate) for gained, packet, fate in list_changed_fates(before, after)}
    for change in real | certain:
        is_possible = change in possible or _needs_host_address(summary.differences, new, change, protocol)
        if is_possible and change not in certain:
            tally.leave_undecided("plan")
        else:
            mistake = "misses" if change in real else "invents"
            tally.judge("plan", change in real and change in certain, f"{mistake} {change}")
    tally.counts["plan answers"] += len(packets - {packet for _, packet, _, _ in real | certain})


def _needs_host_address(
    differences: Sequence[Difference], document: Document, change: Change, protocol: str
) -> bool:
    """Check for the part of a path that leads to the exit host's address, or comes from that address.

    The file lacks this address, so the plan counts it among those of the outside.
    """
    gained, packet, receiver, _ = change
    host = Place(OUTSIDE, HOST_IPV6_ADDRESS if is_ipv6(packet.destination) else HOST_ADDRESS)
    for found in differences:
        if found.gained != gained or not _service(packet, protocol) & found.box.services:
            continue
        if packet.destination == host.address and _joins(found, packet.source, host):
            return True
        is_relayed = packet.source.namespace != OUTSIDE and _leaves_by_exit_host(document, packet, receiver)
        if is_relayed and _joins(found, host, receiver) and _leads_to(found, packet, receiver):
            return True
    return False


def _leaves_by_exit_host(document: Document, packet: Packet, receiver: Place) -> bool:
    """Check whether the sender's router is behind the host, and the receiver is not."""

    def is_behind_host(place: Place) -> bool:
        network = document["nodes"][place.namespace]["interfaces"]["eth0"]["network"]
        return any(
            network in one["networks"] and "through_host" in one for one in document["routers"].values()
        )

    return receiver.namespace != OUTSIDE and is_behind_host(packet.source) and not is_behind_host(receiver)


def _joins(found: Difference, source: Place, target: Place) -> bool:
    has_source = _contains(found.sender.group, found.box.sources, source)
    return has_source and _contains(found.receiver.group, found.box.targets, target)


def _change(gained: bool, packet: Packet, fate: Fate) -> Change:
    return gained, packet, fate.receiver, fate.port


def _list_claims(
    found: Difference, places: Sequence[Place], packets: set[Packet], protocol: str
) -> Iterator[Change]:
    """Yield the changes of the tried packets that a difference contains."""
    if found.path.kind is not AddressKind.PRIMARY:
        return
    senders = {place for place in places if _contains(found.sender.group, found.box.sources, place)}
    receivers = [place for place in places if _contains(found.receiver.group, found.box.targets, place)]
    for packet in packets:
        if packet.source not in senders or not _service(packet, protocol) & found.box.services:
            continue
        for receiver in receivers:
            if receiver.namespace != packet.source.namespace and _leads_to(found, packet, receiver):
                yield found.gained, packet, receiver, found.path.inside_port or packet.port


def _service(packet: Packet, protocol: str) -> Ranges:
    return services(protocol, [packet.port], 6 if is_ipv6(packet.destination) else 4) & WHOLE


def _contains(group: Group, some: Ranges, place: Place) -> bool:
    if group.port.is_uplink:
        return place.namespace == OUTSIDE and parse_address(place.address) in some
    return any(station.node == place.namespace for station in group.list_stations(some & group.everyone))


def _leads_to(found: Difference, packet: Packet, receiver: Place) -> bool:
    if not found.path.is_inbound:
        return packet.destination == receiver.address
    if is_ipv6(receiver.address):
        return False
    if found.path.through_host:
        return packet.destination == HOST_ADDRESS
    return parse_address(packet.destination) in found.path.nat_address
