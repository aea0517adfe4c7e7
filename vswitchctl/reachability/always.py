"""Search for a connection that breaks an assertion under `always`.

The asserted connections form a packet set. Each way covers a part of it, and whatever remains uncovered
breaks the assertion.

A station is an interface or an uplink, and a party is a group of stations that behave alike. A way is a
path between two parties.
"""

from collections.abc import Hashable, Iterable, Iterator, Sequence
from itertools import chain, product, tee
from typing import Final, NamedTuple

from vswitchctl.model.document.assertions import Assertion, Selector
from vswitchctl.model.entity_id import Section
from vswitchctl.reachability.addresses import EVERY_ADDRESS, VERSIONS, subnets
from vswitchctl.reachability.attachments import attachment_of
from vswitchctl.reachability.connections import RoundTrip, find_drops, usable_round_trips
from vswitchctl.reachability.deep_paths import check_depth
from vswitchctl.reachability.doubts import Doubt, list_doubts
from vswitchctl.reachability.lossy_links import check_total_loss
from vswitchctl.reachability.next_hops import find_hop_of_endpoints, list_systems_behind
from vswitchctl.reachability.outcome import (
    HOLDS,
    NO_PAIR,
    Cause,
    Example,
    Outcome,
    bypassed,
    choose_address,
    selects_nothing,
    stand_in_remedy,
)
from vswitchctl.reachability.outside import (
    OUTSIDE,
    internet,
    undeclared_addresses,
)
from vswitchctl.reachability.packet_sets import PacketSet, subtract
from vswitchctl.reachability.parties import Party, Site, find_pair
from vswitchctl.reachability.ranges import NOTHING, Ranges
from vswitchctl.reachability.services import (
    EVERYDAY,
    OF_VERSION,
    Packet,
    choose_service,
)
from vswitchctl.reachability.stations import Label, Station
from vswitchctl.topology.queries.through_host import UNIQUE_LOCAL
from vswitchctl.topology.similar_names import list_some

_UNIQUE_LOCAL: Final = subnets([UNIQUE_LOCAL])


class _Side(NamedTuple):
    """The selected addresses of one party, or of the outside, which may use any of its parties."""

    addresses: Ranges
    parties: Sequence[Party]
    is_outside: bool = False
    is_internet: bool = False


def check_always(site: Site, assertion: Assertion, wanted: Ranges) -> Outcome:
    sending_stations, outer_senders = _select(site, assertion.senders)
    receiving_stations, outer_receivers = _select(site, assertion.receivers)
    outer_stations = chain.from_iterable(map(_all_members, (*outer_senders, *outer_receivers)))
    for station in chain(sending_stations, receiving_stations, outer_stations):
        if station.bypasses:
            return bypassed(station)
        if station.controlled_bridge:
            return _up_to_controller(station)
    senders = list(_group_into_sides(site, sending_stations, outer_senders, "out"))
    receivers = list(_group_into_sides(site, receiving_stations, outer_receivers, "in"))
    if not senders or not receivers:
        empty_key = "from" if not senders else "to"
        return selects_nothing(empty_key)
    return _check_sides(site, senders, receivers, wanted)


def _check_sides(site: Site, senders: Sequence[_Side], receivers: Sequence[_Side], wanted: Ranges) -> Outcome:
    is_checked = False
    forwarders = set[str]()
    doubts: list[Iterator[Outcome]] = []  # These are only calculated if nothing is broken.
    for sender, receiver in product(senders, receivers):
        site.work.spend()
        pair = find_pair(_all_members(sender), _all_members(receiver))
        if pair is None or (sender.is_outside and receiver.is_outside):
            continue
        is_checked = True
        packet_sets = _asserted_packets(site, sender, receiver, wanted)
        if not packet_sets:
            return _without_common_version(pair)
        for packets in packet_sets:
            trips, same_trips = tee(_list_round_trips(site, sender, receiver, packets))
            broken = next(_failures(site, sender, receiver, packets, trips), None)
            if broken:
                return broken
            if sender.is_outside or receiver.is_outside:
                forwarders.update(_list_used_forwarders(site, sender, receiver, packets))
                is_internet = sender.is_internet or receiver.is_internet
                doubts.append(_doubts(site, packets, same_trips, is_internet=is_internet))
    if not is_checked:
        return NO_PAIR
    all_senders = chain.from_iterable(map(_all_members, senders))
    all_receivers = chain.from_iterable(map(_all_members, receivers))
    too_deep = check_depth(site, all_senders, all_receivers)
    all_lost = check_total_loss(site.topology, chain.from_iterable(map(_all_members, (*senders, *receivers))))
    return all_lost or too_deep or next(chain.from_iterable(doubts), _holding(forwarders))


def _list_used_forwarders(site: Site, sender: _Side, receiver: _Side, packets: PacketSet) -> Iterator[str]:
    """Yield the next hops and TUN nodes through which some of the connections pass."""
    for party in (sender if sender.is_outside else receiver).parties:
        if not party.port.is_uplink:
            alone = [
                side._replace(parties=[party]) if side.is_outside else side for side in (sender, receiver)
            ]
            if any(_arriving(_list_round_trips(site, alone[0], alone[1], packets))):
                yield party.members[0].name


def _holding(forwarders: set[str]) -> Outcome:
    if not forwarders:
        return HOLDS
    verb = "forwards" if len(forwarders) == 1 else "forward"
    return Outcome("holds", assumption=f"{list_some(sorted(forwarders))} {verb} it")


def _up_to_controller(station: Station) -> Outcome:
    text = f"the controller of bridge {station.controlled_bridge} decides what {station.name} can reach"
    return Outcome(
        "undecided", "its traffic is unknown", (Cause(text, station.entity),), "select only other interfaces"
    )


def _without_common_version(pair: tuple[Station, Station]) -> Outcome:
    sending, receiving = pair
    for station in pair:
        if not station.port.has_address and not station.port.is_uplink:
            cause = Cause(f"the file does not say which addresses {station.name} has", station.entity)
            return Outcome("undecided", "its traffic is unknown", (cause,), "give that interface an 'ip'")
    cause = Cause("they have no addresses of a common IP version for this traffic", receiving.entity)
    summary = f"{sending.name} cannot reach {receiving.name}"
    return Outcome("broken", summary, (cause,), "give both an address, or change the assertion")


def _doubts(
    site: Site, packets: PacketSet, trips: Iterable[RoundTrip], *, is_internet: bool
) -> Iterator[Outcome]:
    """Yield the reasons why the outside may break connections that the round trips carry in the model."""
    doubts: list[Doubt] = []
    undoubted: list[PacketSet] = []
    for trip in trips:
        of_trip = list(list_doubts(trip, is_internet=is_internet))
        doubts += of_trip
        undoubted += subtract(_arriving([trip]), [doubt.connections for doubt in of_trip], site.work)
    uncovered = subtract([packets], undoubted, site.work)
    for doubt in doubts:
        if subtract(uncovered, [doubt.connections], site.work) != uncovered:
            yield doubt.outcome


def _select(site: Site, selector: Selector) -> tuple[dict[Station, Ranges], list[_Side]]:
    """Return the selected endpoints with their selected addresses, and the selected part of the outside."""
    labels, addresses = site.resolve(selector)
    return _select_endpoints(site, labels, addresses), list(_select_outside(site, labels, addresses))


def _select_endpoints(site: Site, labels: Sequence[Label], addresses: Ranges) -> dict[Station, Ranges]:
    """Return the selected addresses of each endpoint. A name selects only the primary addresses."""
    selects_everything = addresses == EVERY_ADDRESS
    named = []
    for label in labels:
        if label != OUTSIDE:
            named += _stations_with_label(site, label)
    if selects_everything:
        named = [station for station in site.stations if _is_endpoint(station)]
    stations = {}
    vm_names = {label for label in labels if label[0] == "interface"}
    for station in named:
        primary = attachment_of(station, site.attachments).primary & station.addresses
        stations[station] = (
            primary if vm_names.isdisjoint(station.labels) else _prefer_assigned(station, primary)
        )
    if addresses and not selects_everything:
        site.work.spend(len(site.stations) // 8)
        for station in site.stations:
            selected = station.addresses & addresses
            if selected:
                stations[station] = stations.get(station, NOTHING) | selected
    return stations


def _prefer_assigned(station: Station, primary: Ranges) -> Ranges:
    """Replace the addresses that a future VM could get with its assigned ones, in each IP version."""
    return Ranges.union((station.assigned & version) or (primary & version) for version in VERSIONS.values())


def _select_outside(site: Site, labels: Sequence[Label], addresses: Ranges) -> Iterator[_Side]:
    """Yield the undeclared systems. Those behind a future VM have a side for each of its port groups."""
    is_internet = OUTSIDE in labels or addresses == EVERY_ADDRESS
    outer = internet(site.topology) if is_internet else addresses & undeclared_addresses(site.topology)
    if not outer or (addresses == EVERY_ADDRESS and not site.uplinks):
        return
    behind = list(list_systems_behind(site, outer))
    future = [found for found in behind if found.party.members[0].is_stand_in]
    declared = [found for found in behind if not found.party.members[0].is_stand_in]
    parties = [*site.merge(site.uplinks, "in"), *(found.party for found in declared)]
    if not site.uplinks:
        outer = Ranges.union(found.addresses for found in declared)
    outer -= Ranges.union(found.addresses for found in future)
    if outer:
        yield _Side(outer, parties, is_outside=True, is_internet=is_internet)
    for found in future:
        yield _Side(found.addresses, [found.party, *parties], is_outside=True, is_internet=is_internet)


def _is_endpoint(station: Station) -> bool:
    """Leave out uplinks, and the VLANs of a trunk that have no address, because a VM need not use them."""
    return not station.port.is_uplink and bool(station.addresses or not station.trunk_labels)


def _stations_with_label(site: Site, label: Label) -> list[Station]:
    found = [station for station in site.labelled(label) if label in station.labels]
    # The name of a declared VM means that VM, and not another VM that might take the same name.
    kind, _ = label
    declared = [station for station in found if kind == "interface" and not station.is_stand_in]
    return declared or list(filter(_is_endpoint, found))


def _group_into_sides(
    site: Site, stations: dict[Station, Ranges], outside: Iterable[_Side], direction: str
) -> Iterator[_Side]:
    """Yield one side for each group of stations that behave alike, and then the outside."""
    reply_direction = "in" if direction == "out" else "out"

    def distinguish(station: Station) -> Hashable:
        """Return what the stations of a group must share: routes, IP versions and the filter for replies."""
        request_filter = site.policy.filter(station.acls, direction)
        reply_filter = site.policy.filter(station.acls, reply_direction)
        # If both filters are stateful, conntrack admits every reply, so the reply filter does not matter.
        is_stateful = request_filter.is_stateful and reply_filter.is_stateful
        versions = tuple(bool(stations[station] & of_version) for of_version in VERSIONS.values())
        return (
            attachment_of(station, site.attachments).routes,
            versions,
            None if is_stateful else reply_filter,
        )

    for party in site.merge(stations, direction, distinguish=distinguish):
        yield _Side(Ranges.union({stations[member] for member in party.members}), [party])
    yield from outside


def _all_members(side: _Side) -> Iterator[Station]:
    return (member for party in side.parties for member in party.members)


def _members(side: _Side, addresses: Ranges) -> Iterator[Station]:
    """Yield the stations of a side that can use one of the addresses. The outside can use any."""
    if side.is_outside or addresses == EVERY_ADDRESS:  # The latter also selects those without an address.
        return _all_members(side)
    return (member for member in _all_members(side) if member.addresses & addresses)


def _asserted_packets(site: Site, sender: _Side, receiver: _Side, wanted: Ranges) -> list[PacketSet]:
    """Return the asserted connections of each IP version that both sides have."""
    packet_sets = [
        PacketSet(
            sender.addresses & of_version, receiver.addresses & of_version, wanted & OF_VERSION[version]
        )
        for version, of_version in VERSIONS.items()
    ]
    # A packet set is empty if one of its three sets is.
    packet_sets = [packets for packets in packet_sets if all(packets)]
    if len(packet_sets) > 1 and (sender.is_internet or receiver.is_internet):
        ipv4, ipv6 = packet_sets
        return [ipv4, *_narrow_unique_local(site, sender, receiver, ipv6)]
    return packet_sets


def _narrow_unique_local(site: Site, sender: _Side, receiver: _Side, packets: PacketSet) -> list[PacketSet]:
    """Keep the connections of a unique local address only as far as NAT or a route takes them outside.

    Such an address does not exist on the internet, so a site that publishes nothing in IPv6 lacks nothing.
    """
    sources, targets, services = packets
    kept = [PacketSet(sources - _UNIQUE_LOCAL, targets - _UNIQUE_LOCAL, services)]
    for way, _, _ in _list_round_trips(site, sender, receiver, packets):
        arriving = way.targets or way.destinations
        if (way.sources | arriving) & _UNIQUE_LOCAL:
            inside = packets._replace(services=way.after_nat(way.services))
            if sender.is_internet:
                kept.append(inside._replace(targets=arriving))
            else:
                kept.append(inside._replace(sources=way.sources))
    return [some for some in kept if all(some)]


def _failures(
    site: Site, sender: _Side, receiver: _Side, packets: PacketSet, trips: Iterable[RoundTrip]
) -> Iterator[Outcome]:
    """Yield an outcome for each part of the asserted connections that none of the round trips carries."""
    for sources, targets, services in subtract([packets], _arriving(trips), site.work):
        failing_pair = find_pair(_members(sender, sources), _members(receiver, targets))
        if failing_pair:
            failing_sender, failing_receiver = failing_pair
            source = choose_address(site.topology, failing_sender, sources)
            target = choose_address(site.topology, failing_receiver, targets, source)
            connection = PacketSet(
                Ranges.one(source), Ranges.one(target), Ranges.one(choose_service(services))
            )
            yield _failure(site, sender, receiver, failing_pair, connection)


def _list_round_trips(
    site: Site, senders: _Side, receivers: _Side, packets: PacketSet, *, relayed: bool = False
) -> Iterator[RoundTrip]:
    """Yield the round trips for some packets: the certain ones, or with `relayed` the relayed ones."""
    translatable = packets._replace(services=packets.services & EVERYDAY)
    for sender, receiver in product(senders.parties, receivers.parties):
        # An exit host sends a packet for the outside on by itself, and not through another router's exit.
        find_ways = site.ways.inside if receiver.port.is_uplink else site.ways.between
        for way in find_ways(sender.terminal, receiver.terminal):
            is_wanted = way.is_relayed if relayed else way.is_certain
            if is_wanted:
                uses_nat = bool(way.seen or way.targets)
                yield from usable_round_trips(sender, receiver, way, translatable if uses_nat else packets)


def _arriving(trips: Iterable[RoundTrip]) -> Iterator[PacketSet]:
    for trip in trips:
        for packets in trip.connections():
            yield packets._replace(services=trip.way.after_nat(packets.services))


def _failure(
    site: Site, sender: _Side, receiver: _Side, pair: tuple[Station, Station], packets: PacketSet
) -> Outcome:
    """Explain why no certain way carries a connection."""
    if not receiver.is_outside:
        relayed = _list_round_trips(site, sender, receiver, packets, relayed=True)
        if sender.is_outside:  # It needs a relay only if it is behind a router, through which it leaves.
            relayed = (trip for trip in relayed if trip.way.returns_inside is not None)
        if not subtract([packets], _arriving(relayed), site.work):
            return _depends_on_outside(pair)
    if sender.is_outside or receiver.is_outside:
        inner, address = (pair[1], packets.sources) if sender.is_outside else (pair[0], packets.targets)
        hop = find_hop_of_endpoints(site, inner.port.network, address)
        if hop and not any(_list_round_trips(site, sender, receiver, packets)):
            return _depends_on_own_route(inner, hop)
    return _broken(site, sender, receiver, pair, packets)


def _depends_on_own_route(endpoint: Station, hop: Station) -> Outcome:
    return Outcome(
        "undecided",
        f"the connection works only if {endpoint.name} has its own route through {hop.name}",
        remedy="give the router that route, or test the path with 'vswitchctl trace' instead",
    )


def _depends_on_outside(pair: tuple[Station, Station]) -> Outcome:
    sending, receiving = pair
    return Outcome(
        "undecided",
        f"{sending.name} reaches {receiving.name} only if an outside system sends the packet back in",
        remedy="assert the paths to and from 'outside' instead",
    )


def _example_on_trip(asserted: Example, trip: RoundTrip, sender: _Side, receiver: _Side) -> Example:
    """Describe an asserted packet as it travels on a round trip, with its uplinks and NAT."""
    way, at_sender, at_receiver = trip
    source = asserted.source
    seen_source = way.pool.paired_address(source) if way.pool else (way.seen or way.sources).edges[0]
    uses_nat = bool(way.seen or way.targets)
    return Example(
        sender=at_sender.party.members[0] if sender.is_outside else asserted.sender,
        receiver=at_receiver.party.members[0] if receiver.is_outside else asserted.receiver,
        source=source,
        destination=way.destinations.edges[0],
        packet=Packet.of(way.services.edges[0]),
        arrives_as=(seen_source, asserted.destination, asserted.packet.port) if uses_nat else None,
        is_to_exit_host=way.is_on_host,
    )


def _broken(
    site: Site, sender: _Side, receiver: _Side, pair: tuple[Station, Station], packets: PacketSet
) -> Outcome:
    """Report the single connection in `packets` as broken, with any ACL rule that drops it."""
    source, target, service = (ranges.edges[0] for ranges in packets)
    sending, receiving = pair
    example = Example(sending, receiving, source, target, Packet.of(service))
    cause = Cause(
        "no link, route or NAT carries both the packet and its reply",
        Section.NETWORKS.id(receiving.port.network),
    )
    remedy = "connect the two, or change the assertion"
    trip = next(_list_round_trips(site, sender, receiver, packets), None)
    if trip is not None:
        example = _example_on_trip(example, trip, sender, receiver)
        sent = Ranges.one(trip.way.services.edges[0])
        causes = [drop.describe(example.sender) for drop in find_drops(trip.at_sender, sent)]
        causes += [drop.describe(example.receiver) for drop in find_drops(trip.at_receiver, packets.services)]
        if causes:
            cause = causes[0]
        advice = stand_in_remedy(site.topology, example)
        remedy = f"allow the connection in the ACLs, or change the assertion{advice}"
    if source in VERSIONS[6] and (sender.is_internet or receiver.is_internet):
        remedy += ". To assert only IPv4, select the endpoints with the 'cidr' of their IPv4 addresses"
    return Outcome(
        "broken",
        f"{example.sender.name} cannot reach {example.receiver.name} with {example.text}",
        (cause,),
        remedy,
        example,
    )
