"""Search for a packet that breaks an assertion under `never`.

A *station* is anything that sends or receives packets, a *party* is a group of stations that behave alike,
and a *way* is a set of packets that take the same path.
"""

from collections.abc import Callable, Iterator, Sequence
from functools import cache
from itertools import chain

from vswitchctl.model.document.assertions import Assertion, Selector
from vswitchctl.model.entity_id import split_entity
from vswitchctl.reachability.addresses import (
    EVERY_ADDRESS,
    LINK_LOCAL,
    VERSIONS,
    subnets,
)
from vswitchctl.reachability.filters import Remote
from vswitchctl.reachability.outcome import (
    HOLDS,
    NO_PAIR,
    Cause,
    Example,
    Outcome,
    bypassed,
    choose_address,
    rule_cause,
    selects_nothing,
    stand_in_remedy,
)
from vswitchctl.reachability.outside import EXAMPLES, OUTSIDE
from vswitchctl.reachability.parties import Party, Site, find_pair
from vswitchctl.reachability.passages import Passage, passages
from vswitchctl.reachability.ranges import Ranges
from vswitchctl.reachability.services import DHCP_REPLIES, Packet, choose_service
from vswitchctl.reachability.stations import Station
from vswitchctl.reachability.tenants import Tenants
from vswitchctl.reachability.ways import Way
from vswitchctl.topology.queries.dns_names import forbids_outside_dns, network_resolvers
from vswitchctl.topology.queries.forwarding_endpoints import find_controller, find_forwarder
from vswitchctl.topology.similar_names import list_some

_NO_COMMON_VERSION = Outcome(
    "undecided", "'from' and 'to' have different IP versions", remedy="correct 'from' or 'to'"
)


def check_never(site: Site, assertion: Assertion, wanted: Ranges) -> Outcome:
    senders = list(_select(site, assertion.senders, "out"))
    receivers = list(_select(site, assertion.receivers, "in"))
    if assertion.receivers.other_tenants:
        return _check_isolation(site, assertion, senders, receivers, wanted)
    if not senders or not receivers:
        empty_key = "from" if not senders else "to"
        return selects_nothing(empty_key)
    sending_stations = [member for party in senders for member in party.members]
    receiving_stations = [member for party in receivers for member in party.members]
    if find_pair(sending_stations, receiving_stations) is None:
        return NO_PAIR
    if _ip_versions(senders).isdisjoint(_ip_versions(receivers)):
        return _NO_COMMON_VERSION
    for sender, receiver in _suspects(site, senders, receivers, wanted):
        broken = next(_violations(site, sender, receiver, wanted), None)
        if broken:
            return broken
    return _holding(site, assertion, senders, receivers)


def _check_isolation(
    site: Site, assertion: Assertion, senders: list[Party], receivers: list[Party], wanted: Ranges
) -> Outcome:
    """Check an assertion with `to: other_tenants`. It also holds while there is no other tenant yet."""
    tenants = Tenants(site, except_public=assertion.except_public)
    senders = tenants.select_members(senders)
    receivers = tenants.select_members(receivers)
    if not senders and assertion.senders != Selector():
        return selects_nothing("from")
    for sender, receiver in tenants.list_pairs(senders, receivers, wanted):
        broken = next(_violations(site, sender, receiver, wanted, tenants.narrow), None)
        if broken:
            return broken._replace(summary=f"{tenants.describe(sender, receiver)}: {broken.summary}")
    return _holding(site, assertion, senders, receivers)


def _holding(
    site: Site, assertion: Assertion, senders: Sequence[Party], receivers: Sequence[Party]
) -> Outcome:
    """Return the outcome if no switch passes the traffic, and name what else might."""
    for party in chain(senders, receivers):
        for station in party.members:
            if station.bypasses:
                return bypassed(station)
    sources = {party.port.network for party in senders}
    targets = {party.port.network for party in receivers}
    assumptions = []
    if bridge := find_controller(site.topology, sources, targets):
        assumptions.append(f"the controller of bridge {bridge} does not redirect or rewrite it")
    if forwarder := find_forwarder(site.topology, sources, targets):
        assumptions.append(f"{forwarder} and other endpoints do not forward it")
    forbids_dns = forbids_outside_dns(site.topology, assertion)
    if forbids_dns and (networks := _find_forwarding_networks(site, senders)):
        assumptions.append(f"no data leaves in the DNS queries that are forwarded for {list_some(networks)}")
    return Outcome("holds", assumption=", and that ".join(assumptions)) if assumptions else HOLDS


def _find_forwarding_networks(site: Site, senders: Sequence[Party]) -> list[str]:
    networks = {party.port.network for party in senders if not party.port.is_uplink}
    return sorted(name for name in networks if network_resolvers(site.topology).get(name))


def _ip_versions(parties: Sequence[Party]) -> set[int]:
    """Return the IP versions of the selected addresses."""
    versions = set()
    for version, addresses in VERSIONS.items():
        if any(party.limit & addresses for party in parties):
            versions.add(version)
    return versions


def _suspects(
    site: Site, senders: Sequence[Party], receivers: Sequence[Party], wanted: Ranges
) -> Iterator[tuple[Party, Party]]:
    """Yield the pairs of parties, except those whose networks or rules obviously let nothing through."""
    by_network: dict[str, list[tuple[Party, Ranges]]] = {}
    for receiver in receivers:
        admitted = receiver.inbound.possible_peers(wanted)
        if admitted:
            by_network.setdefault(receiver.port.network, []).append((receiver, admitted))
    sent = wanted | site.ways.forwarded_services  # A port forward can turn another port into a wanted one.
    for sender in senders:
        if not by_network or not sender.outbound.possible & sent:
            continue
        sources = site.ways.possible_sources(sender.terminal)
        site.work.spend(1 + len(by_network) // 8)
        for network, candidates in by_network.items():
            if not site.ways.may_connect(sender.port.network, network):
                continue
            site.work.spend(len(candidates) // 8)
            for receiver, admitted in candidates:
                if admitted & sources:
                    yield sender, receiver


def _select(site: Site, selector: Selector, direction: str) -> Iterator[Party]:
    """Yield the parties that a selector names, as senders for 'out' and as receivers for 'in'."""
    labels, addresses = site.resolve(selector)
    if selector.other_tenants:  # Which of these networks belong to others depends on the sender.
        labels, addresses = [("network", name) for name in site.topology.networks], Ranges()
    stations = [station for label in labels for station in site.labelled(label)]
    # An uplink that receives as a member of a network, and not as `outside`, stands only for its LAN.
    lans: dict[Station, None] = {}
    if direction == "in" and OUTSIDE not in labels:
        lans = dict.fromkeys(station for station in stations if station.port.is_uplink)
    yield from site.merge((station for station in stations if station not in lans), direction)
    for lan in lans:
        # A network includes the systems on its LAN, but not the destinations behind their routers.
        lan_subnets = site.topology.networks[lan.port.network].subnets
        on_lan = (subnets(lan_subnets) | LINK_LOCAL) if lan_subnets else EVERY_ADDRESS
        yield from site.merge([lan], direction, on_lan)
    if addresses:
        site.work.spend(len(site.stations) // 8)
        yield from site.merge(_users_of(site, addresses, direction), direction, addresses)


def _users_of(site: Site, addresses: Ranges, direction: str) -> Iterator[Station]:
    """Yield the stations that can send from one of the addresses, or that packets for them can reach."""

    @cache
    def concerns_whole_network(network: str) -> bool:
        shared = site.ways.outer_addresses(network) | site.ways.multicast_addresses(network)
        of_every_station = (LINK_LOCAL | shared) if direction == "in" else LINK_LOCAL
        return bool(addresses & of_every_station)

    for station in site.stations:
        port = station.port
        additional = port.forged if direction == "out" else port.accepted
        if concerns_whole_network(port.network) or station.addresses & addresses or additional & addresses:
            yield station


def _violations(
    site: Site, sender: Party, receiver: Party, wanted: Ranges, narrow: Callable[[Way], Way] = lambda way: way
) -> Iterator[Outcome]:
    site.work.spend()
    for whole in site.ways.between(sender.terminal, receiver.terminal):
        for way in _selected_parts(narrow(whole), sender, receiver, wanted):
            # If the receiver's rules distinguish the addresses of a NAT pool, each needs a check of its own.
            is_told_apart = way.seen is not None and len(receiver.inbound.split(Remote(way.seen))) > 1
            parts = way.by_pool_address(site.work, samples=True) if is_told_apart else (way,)
            for part in parts:
                yield from _passing(site, sender, receiver, part)


def _selected_parts(way: Way, sender: Party, receiver: Party, wanted: Ranges) -> Iterator[Way]:
    """Narrow a way to the packets that the assertion is about."""
    sources = way.sources & sender.limit
    limit = receiver.limit
    parts = []
    # A selected subnet can match the destination before or after NAT. The first part matches the address
    # and the port as they are sent, and the second part matches them as they arrive.
    is_selected_by_address = limit != EVERY_ADDRESS
    if way.targets is None or is_selected_by_address:
        parts.append(way._replace(destinations=way.destinations & limit, services=way.services & wanted))
    if way.targets and way.targets & limit:
        parts.append(way._replace(targets=way.targets & limit, services=way.before_nat(wanted)))
    for part in parts:
        services = part.services if sender.port.serves_dhcp else part.services - DHCP_REPLIES
        if sources and part.destinations and services:
            yield part._replace(sources=sources, services=services)


def _passing(site: Site, sender: Party, receiver: Party, way: Way) -> Iterator[Outcome]:
    """Yield an outcome if both filters let a packet of the way through."""
    for passage in passages(sender, receiver, way):
        part = passage.way
        sending = _members_using(sender, part.sources)
        receiving = _members_using(receiver, part.targets or part.destinations)
        pair = find_pair(sending, receiving)
        if pair is not None:
            yield _broken(site, _example(site, pair, part), way, list(_explain_rules(passage)))


def _explain_rules(passage: Passage) -> Iterator[Cause]:
    """Name the rules that allow the packet, and say how it passes a rule that denies a joining VM."""
    service = Ranges.one(choose_service(passage.way.services))
    yield from map(rule_cause, passage.find_rules(service))
    inbound, outbound = passage.find_evaded_rules(service)
    sender = passage.sender.members[0]
    if inbound and sender.is_stand_in and sender.port.has_any_mac and not passage.way.seen:
        yield rule_cause(inbound, "the sender, which lacks port security and so can forge its addresses")
    if outbound and passage.receiver.members[0].is_stand_in:
        yield rule_cause(outbound, "the receiver, but the sender can send the packet to another address")


def _members_using(party: Party, addresses: Ranges) -> Iterator[Station]:
    """Yield the members that can use one of the addresses, beginning with those that own one."""
    yield from (member for member in party.members if member.addresses & addresses)
    unowned = addresses - party.terminal.addresses
    # Any member can use an address that is not tied to one of them. The owners may then appear twice.
    if unowned or addresses & (party.port.forged | party.port.accepted):
        yield from party.members


def _example(site: Site, pair: tuple[Station, Station], way: Way) -> Example:
    sender, receiver = pair
    source = choose_address(site.topology, sender, way.sources)
    destination = choose_address(site.topology, receiver, way.destinations, source)
    packet = Packet.of(choose_service(way.services))
    arrives_as = None
    if way.seen or way.targets:
        if way.pool:
            seen = way.pool.paired_address(source)
        else:
            seen = (way.seen or Ranges.one(source)).choose(*EXAMPLES)
        target = choose_address(site.topology, receiver, way.targets or Ranges.one(destination), source)
        target_port = way.port or packet.port
        arrives_as = seen, target, target_port
    return Example(
        sender,
        receiver,
        source,
        destination,
        packet,
        arrives_as,
        is_to_exit_host=way.is_on_host,
        is_relayed=way.is_relayed,
    )


def _is_behind_libvirt(site: Site, station: Station) -> bool:
    network = site.topology.networks.get(station.port.network)
    return station.port.is_uplink and network is not None and network.is_libvirts


def _broken(site: Site, example: Example, way: Way, rules: list[Cause]) -> Outcome:
    """Explain why the example packet arrives. `rules` says what the ACLs do."""
    sender = example.sender
    receiver = example.receiver
    causes = list(rules)
    for station in (receiver, sender):
        if station.is_audited:
            causes.append(Cause(f"{station.name} is in audit mode", station.entity))
    if not causes:
        causes.append(Cause("no ACL filters the packet", receiver.entity))
    genuine_sources = sender.addresses | LINK_LOCAL
    is_forged = example.source not in genuine_sources and not sender.port.is_uplink
    if is_forged:
        causes.append(Cause("port security lets the sender use that source address", sender.entity))
    if way.entity:
        causes.append(Cause(f"router '{split_entity(way.entity).parent}' forwards it", way.entity))
    if example.is_relayed:
        causes.append(Cause("an exit host or a router outside the topology can send it back in"))
    if any(_is_behind_libvirt(site, station) for station in (sender, receiver)):
        causes.append(Cause("libvirt's firewall does not count, as other rules of the host may come first"))
    summary = f"{sender.name} reaches {receiver.name} with {example.text}"
    advice = stand_in_remedy(site.topology, example) if rules else ""
    remedy = f"block the packet with an ACL, or change the assertion{advice}"
    return Outcome("broken", summary, tuple(causes), remedy, example)
