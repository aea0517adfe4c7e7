"""Judge the sets behind a plan: a packet changes its fate exactly if they contain it."""

from collections.abc import Iterable, Iterator, Sequence
from itertools import product

from tests.support.differential.addresses import HOST_ADDRESS, HOST_ADDRESSES, HOST_IPV6_ADDRESS
from tests.support.differential.changes import Change, Path, Version, find_path, list_changes
from tests.support.differential.draft import Document, list_interfaces
from tests.support.differential.generator import load
from tests.support.differential.layout import (
    INTERNET,
    OFFICE,
    SECOND_NETWORK,
    Place,
    find_bridge,
    find_router,
    is_ipv6,
    is_primary,
    list_entrances,
    list_networks_before,
    list_places,
)
from tests.support.differential.packets import Fates, Packet, list_packets
from tests.support.differential.tally import Tally
from vswitchctl.changes.traffic.difference import Difference
from vswitchctl.changes.traffic.groups import AddressKind, Group
from vswitchctl.changes.traffic.summary import summarize_traffic
from vswitchctl.reachability.addresses import parse_address
from vswitchctl.reachability.ranges import Ranges
from vswitchctl.reachability.services import WHOLE, services

_MISTAKES = ("invents", "misses")

_UNCOMPARED = {SECOND_NETWORK: ("route", "host_address"), OFFICE: ("up-office",), INTERNET: ("host_address",)}
"""The words of the uncompared changes that can decide about each part of the outside."""


def is_beyond_plan(declared: Document, document: Document, change: Change) -> bool:
    """Check whether the plan admits that it does not know the effect, or had to expect the packet anyway."""
    ends = (change.packet.source, change.receiver)
    phrases = " ".join(declared["not_compared"])
    if any(word in phrases for end in ends for word in _UNCOMPARED.get(end.namespace, ())):
        return True
    return any(not is_primary(document, end) and _may_use_any_address(document, end) for end in ends)


def _may_use_any_address(document: Document, place: Place) -> bool:
    has_port_security = list_interfaces(document)[place.namespace].get("port_security", True)
    return not has_port_security or find_bridge(document, place.namespace) in ("linux", "sdn")


class PlanSets:
    """What a plan claims about the tried packets. `declared` is that part of the daemon's plan."""

    def __init__(self, declared: Document, old: Version, new: Document, protocol: str) -> None:
        self._declared = declared
        self._old = old
        self._new = new
        self._protocol = protocol
        summary = summarize_traffic(load(old.document), load(new))
        assert summary.is_complete
        gains = [found for found in summary.differences if found.gained]
        losses = [found for found in summary.differences if not found.gained]
        self._claims = {True: _Claims(new, protocol, gains), False: _Claims(old.document, protocol, losses)}

    def list_waiting(self, fates: Fates) -> set[Place]:
        """Return the senders about which the plan would be wrong, unless further answers arrive."""
        changes = list(list_changes(self._old, Version(self._new, fates)))
        names = {path.source.namespace for _, path, verdict in self._compare(changes) if verdict in _MISTAKES}
        return {place for place in list_places(self._new) if place.namespace in names}

    def judge(self, changes: Sequence[Change], tally: Tally) -> None:
        for gained, path, verdict in self._compare(changes):
            if verdict == "may have":
                tally.leave_undecided("plan")
            else:
                complaint = f"{verdict} the {'gain' if gained else 'loss'} of {path}"
                tally.judge("plan", verdict not in _MISTAKES, complaint)
        unchanged = set(list_packets(self._new, self._protocol)) - {change.packet for change in changes}
        tally.counts["plan answers"] += len(unchanged)

    def _compare(self, changes: Sequence[Change]) -> Iterator[tuple[bool, Path, str]]:
        for gained, claims in self._claims.items():
            real = {change.path: change for change in changes if change.gained == gained}
            for path in claims.certain - real.keys():
                yield gained, path, "invents"
            for path, change in real.items():
                if path in claims.certain:
                    yield gained, path, "has"
                elif (
                    path in claims.possible
                    or claims.has_part_of(change)
                    or is_beyond_plan(self._declared, claims.document, change)
                ):
                    yield gained, path, "may have"
                else:
                    yield gained, path, "misses"


class _Claims:
    """The tried paths that a plan's gains contain in the new version, or its losses in the old one."""

    def __init__(self, document: Document, protocol: str, differences: Sequence[Difference]) -> None:
        self.document = document
        self._protocol = protocol
        self._differences = differences
        self._places = list_places(document)
        self._packets = {place: list[Packet]() for place in self._places}
        for packet in list_packets(document, protocol):
            self._packets[packet.source].append(packet)
        self.certain = set[Path]()
        self.possible = set[Path]()
        for found in differences:
            for path in self._list_paths(found):
                # The plan speaks of the outside behind the host's default route.
                is_aside = SECOND_NETWORK in (path.source.namespace, path.receiver.namespace)
                paths = self.certain if found.is_certain and not is_aside else self.possible
                paths.add(path)

    def _list_paths(self, found: Difference) -> Iterator[Path]:
        senders = self._select(found.sender.group, found.packets.sources, self._places)
        receivers = self._select(found.receiver.group, found.packets.targets, self._places)
        for sender, receiver in product(senders, receivers):
            if sender.namespace == receiver.namespace or (sender.is_outside and receiver.is_outside):
                continue
            is_between_primary = all(is_primary(self.document, end) for end in (sender, receiver))
            if is_between_primary != (found.path.kind is AddressKind.PRIMARY):
                continue
            for packet in self._packets[sender]:
                if self._leads_to(found, packet, receiver) and self._has_service(found, packet):
                    yield find_path(self.document, packet, receiver, found.path.inside_port or packet.port)

    def has_part_of(self, change: Change) -> bool:
        """Check for a difference that stands for the change, although it does not name its packet."""
        differences = [found for found in self._differences if self._has_service(found, change.packet)]
        if any(self._has_way_through_host(found, change) for found in differences):
            return True
        return any(self._has_relayed_part(found, change) for found in differences) or self._is_implied(change)

    def _has_way_through_host(self, found: Difference, change: Change) -> bool:
        """Check for the part of a path that leads to the exit host's address, or comes from that address.

        The file lacks this address, so the plan counts it among those of the outside.
        """
        packet = change.packet
        if packet.destination in (*HOST_ADDRESSES, HOST_IPV6_ADDRESS) and self._joins(
            found, packet.source, Place(INTERNET, packet.destination)
        ):
            return True
        host = Place(INTERNET, HOST_IPV6_ADDRESS if is_ipv6(packet.destination) else HOST_ADDRESS)
        is_entering = self._joins(found, host, change.receiver) and self._leads_to(
            found, packet, change.receiver
        )
        return is_entering and self._leaves_by_exit_host(change)

    def _has_relayed_part(self, found: Difference, change: Change) -> bool:
        """Check for a half of the way on which the office leaves the topology and enters it again.

        The plan counts the office as outside, so it lists each half by itself.
        """
        packet = change.packet
        if packet.source.namespace != OFFICE or not found.sender.group.port.is_uplink:
            return False
        if found.sender.group.port.network == "office":
            return found.receiver.group.port.is_uplink
        is_to_receiver = self._select(found.receiver.group, found.packets.targets, [change.receiver])
        return bool(is_to_receiver) and self._leads_to(found, packet, change.receiver)

    def _is_implied(self, change: Change) -> bool:
        """Check whether a second address shares the change of the first, for which a plan is certain."""
        ends = (change.packet.source, change.receiver)
        if all(is_primary(self.document, end) for end in ends):
            return False
        source, receiver = (end if end.is_outside else Place(end.namespace, "IPv4") for end in ends)
        return change.path._replace(source=source, receiver=receiver) in self.certain | self.possible

    def _leaves_by_exit_host(self, change: Change) -> bool:
        """Check whether the sender's router is behind the host, and the receiver is not."""
        if change.packet.source.namespace in (INTERNET, SECOND_NETWORK) or change.receiver.is_outside:
            return False
        ends = (change.packet.source, change.receiver)
        sending, receiving = (find_router(self.document, end.namespace) for end in ends)
        return "through_host" in sending and "through_host" not in receiving

    def _joins(self, found: Difference, source: Place, target: Place) -> bool:
        has_source = self._select(found.sender.group, found.packets.sources, [source])
        return bool(has_source and self._select(found.receiver.group, found.packets.targets, [target]))

    def _select(self, group: Group, some: Ranges, places: Iterable[Place]) -> list[Place]:
        if group.port.is_uplink:
            behind = (one for one in places if group.port.network in list_networks_before(self.document, one))
            return [place for place in behind if parse_address(place.address) in some]
        members = {station.node for station in group.stations}
        numbered = {station.node for station in group.list_stations(some & group.everyone)}
        own = [place for place in places if place.namespace in members]
        return [place for place in own if self._is_selected(place, numbered, some)]

    def _is_selected(self, place: Place, numbered: set[str], some: Ranges) -> bool:
        if is_primary(self.document, place):
            return place.namespace in numbered
        return parse_address(place.address) in some

    def _has_service(self, found: Difference, packet: Packet) -> bool:
        version = 6 if is_ipv6(packet.destination) else 4
        if self._protocol != "icmp":
            return bool(services(self._protocol, [packet.port], version) & WHOLE & found.packets.services)
        protocol, echo_type = ("icmp", 8) if version == 4 else ("icmpv6", 128)
        return bool(services(protocol, [echo_type], version) & WHOLE & found.packets.services)

    def _leads_to(self, found: Difference, packet: Packet, receiver: Place) -> bool:
        if not found.path.is_inbound:
            return packet.destination == receiver.address
        if is_ipv6(receiver.address) != is_ipv6(packet.destination):
            return False
        if not found.path.through_host:
            return parse_address(packet.destination) in found.path.nat_address
        entrances = (one for one in list_entrances(self.document) if one.address == packet.destination)
        return packet.destination in HOST_ADDRESSES and any(one.has_port(packet.port) for one in entrances)
