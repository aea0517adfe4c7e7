"""Find the traffic from one group to another in one version of the topology."""

from collections import defaultdict
from collections.abc import Iterator
from itertools import product
from typing import Final, NamedTuple

from vswitchctl.changes.traffic.groups import AddressKind, Group, GroupState
from vswitchctl.reachability.connections import is_linked, usable_round_trips
from vswitchctl.reachability.outside import exit_only_addresses
from vswitchctl.reachability.packet_sets import PacketSet
from vswitchctl.reachability.passages import passages
from vswitchctl.reachability.ranges import NOTHING, Ranges
from vswitchctl.reachability.services import DHCP_REPLIES, EVERY_SERVICE, FILTERED
from vswitchctl.reachability.ways import Way

NON_IP: Final = Ranges.one(EVERY_SERVICE.edges[-1] + 1)
"""The service of the frames that carry neither IP nor ARP. Any rule drops them."""


class Path(NamedTuple):
    """The properties in which packets between the same endpoints differ.

    - `nat_address` has the outside addresses of the receiver if `is_inbound`, and else those of the sender.
    - `inside_port` is the port to which a forward translates the packets, or 0.
    - `is_relayed` is true if the packets leave the topology and enter it again.
    """

    kind: AddressKind = AddressKind.PRIMARY
    nat_address: Ranges = NOTHING
    is_inbound: bool = False
    inside_port: int = 0
    through_host: bool = False
    is_relayed: bool = False


Traffic = defaultdict[Path, list[PacketSet]]
"""The packets on each path. The packet sets have IDs (see `groups.py`), and the services before NAT."""


class Reach(NamedTuple):
    """The traffic from one group to another.

    - `certain` has the connections that certainly work.
    - `relayed` has the connections that work if the outside relays them.
    - `possible` has all packets that may arrive.
    """

    certain: Traffic
    relayed: Traffic
    possible: Traffic


class Side(NamedTuple):
    """A group as one side of a pair. `hidden` has the addresses that do not count as outside there."""

    group: Group
    hidden: Ranges


def list_ways(a: GroupState, b: GroupState) -> Iterator[Way]:
    """Yield the ways between two groups in one version.

    The outside needs no relay, because it is behind every uplink.
    """
    ways = a.site.ways
    find = ways.inside if a.port.is_uplink or b.port.is_uplink else ways.between
    has_known_links = all(state.is_attached and not state.members[0].is_stand_in for state in (a, b))
    for way in find(a.terminal, b.terminal):
        # A way has an entity if it leads through a router, and none if it stays on the link.
        if way.entity or not has_known_links or is_linked(a, b, way):
            yield way


def find_path(a: GroupState, way: Way) -> Path:
    """Return the path of the packets that the sender `a` sends along a way."""
    if way.targets:  # The way has destination NAT.
        return Path(
            nat_address=NOTHING if way.is_relayed and way.is_on_host else way.destinations,
            is_inbound=True,
            inside_port=way.port,
            through_host=way.is_on_host,
            is_relayed=way.is_relayed,
        )
    if way.is_relayed or not way.entity:
        return Path(is_relayed=way.is_relayed)
    topology = a.site.topology
    sources_after_nat = way.seen or way.sources
    is_masqueraded = not (sources_after_nat - exit_only_addresses(topology))
    is_leaving = len(way.networks) == 1 and way.returns is None
    return Path(nat_address=way.seen or NOTHING, through_host=is_leaving and is_masqueraded)


def find_reach(sender: Side, a: GroupState | None, receiver: Side, b: GroupState | None) -> Reach:
    """Return the traffic between the states that two groups have in the same version."""
    reach = Reach(defaultdict(list), defaultdict(list), defaultdict(list))
    if a is None or b is None or not b.admitted_sources & a.possible_sources:
        return reach
    services = FILTERED if a.port.serves_dhcp else _WITHOUT_DHCP_REPLIES
    for whole in list_ways(a, b):
        a.site.work.spend(4)
        way = whole._replace(services=whole.services & services)
        if not way.services:
            continue
        path = find_path(a, way)
        # These three entries follow the order of the fields of `Reach`.
        found = (
            _list_connections(a, b, way) if way.is_certain else (),
            _list_connections(a, b, way) if way.is_relayed and not way.is_certain else (),
            _list_possible(a, b, way),
        )
        for traffic, packet_sets in zip(reach, found, strict=True):
            for packets in packet_sets:
                a.site.work.spend(2)
                sources = sender.group.ids_of(a, packets.sources, sender.hidden)
                targets = receiver.group.ids_of(b, packets.targets, receiver.hidden)
                for (source_kind, senders), (target_kind, receivers) in product(sources, targets):
                    if source_kind is not AddressKind.MULTICAST:  # No receiver accepts such a source.
                        by_id = PacketSet(senders, receivers, packets.services)
                        _add(traffic, path._replace(kind=max(source_kind, target_kind)), way, by_id)
        is_between_endpoints = sender.group.is_endpoint and receiver.group.is_endpoint
        if not way.entity and is_between_endpoints and _passes_frames(a, b):
            reach.certain[Path()].append(PacketSet(sender.group.everyone, receiver.group.everyone, NON_IP))
    return reach


_WITHOUT_DHCP_REPLIES: Final = FILTERED - DHCP_REPLIES


def _add(traffic: Traffic, path: Path, way: Way, packets: PacketSet) -> None:
    """Add a packet set. A port that a forward translates to itself counts as untranslated."""
    kept = packets.services & way.after_nat(way.services)
    if kept:
        traffic[path._replace(inside_port=0)].append(packets._replace(services=kept))
    translated = packets.services - kept
    if translated:
        traffic[path].append(packets._replace(services=translated))


def _list_connections(a: GroupState, b: GroupState, way: Way) -> Iterator[PacketSet]:
    wanted = PacketSet(a.primary, b.primary, way.after_nat(way.services))
    for trip in usable_round_trips(a, b, way, wanted):
        yield from trip.connections()


def _list_possible(a: GroupState, b: GroupState, way: Way) -> Iterator[PacketSet]:
    for passage in passages(a, b, way):
        if not passage.needs_lookup:  # `dns_names` compares what a lookup opens.
            part = passage.way
            yield PacketSet(part.sources, part.targets or part.destinations, part.services)


def _passes_frames(a: GroupState, b: GroupState) -> bool:
    has_rules = a.outbound.entries or b.inbound.entries
    return a.is_attached and b.is_attached and not has_rules
