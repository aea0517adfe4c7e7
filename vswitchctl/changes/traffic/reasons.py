"""Explain why the example of a line passes in one version of the topology, and not in the other."""

from collections.abc import Iterator

from vswitchctl.changes.traffic.difference import Difference
from vswitchctl.changes.traffic.dns_names import NameDifference
from vswitchctl.changes.traffic.groups import AddressKind, Group, GroupState
from vswitchctl.changes.traffic.lines import Line
from vswitchctl.changes.traffic.reach import NON_IP, find_path, list_ways
from vswitchctl.reachability.addresses import VERSIONS
from vswitchctl.reachability.connections import Drop, RoundTrip, find_drops
from vswitchctl.reachability.outcome import Cause, rule_cause
from vswitchctl.reachability.passages import as_destinations, as_sources, passages
from vswitchctl.reachability.ranges import Ranges
from vswitchctl.reachability.services import DHCP_REPLIES, Packet, choose_service
from vswitchctl.reachability.stations import Station
from vswitchctl.reachability.ways import Way

_UNFILTERED = Cause("no ACL filters the packet")


def explain(line: Line, *, after: bool) -> Cause:
    """Return the reason for the fate of the line's example before or after the change."""
    found = line.example
    groups = (
        [found.group] if isinstance(found, NameDifference) else [found.sender.group, found.receiver.group]
    )
    states = []
    for group, station in zip(groups, line.stations, strict=True):
        state = group.after if after else group.before
        if state is None and group.port.is_uplink:
            return Cause(f"network '{group.port.network}' has no uplink")
        if state is None:
            return Cause(f"{station.name} does not exist")
        # The station's ACLs may have other names than the equal ones of the rest of its group.
        member = state.members[group.stations.index(station)]
        states.append(GroupState(state.site, [member]))
    passes = found.gained == after  # Gained traffic passes after the change, and lost traffic before it.
    if isinstance(found, NameDifference):
        return _explain_name(found, states[0], passes=passes)
    example = _narrow_to_pair(found, line.stations)
    return _explain_packet(example, line.stations, states[0], states[1], passes=passes)


def _narrow_to_pair(found: Difference, pair: tuple[Station, ...]) -> Difference:
    """Keep only those addresses of a difference that the two stations can use."""

    def narrow(group: Group, ids: Ranges, station: Station) -> Ranges:
        return group.split_addresses(ids)[group.stations.index(station)]

    sources = narrow(found.sender.group, found.packets.sources, pair[0])
    targets = narrow(found.receiver.group, found.packets.targets, pair[1])
    return found._replace(packets=found.packets._replace(sources=sources, targets=targets))


def _explain_packet(
    found: Difference, pair: tuple[Station, ...], a: GroupState, b: GroupState, *, passes: bool
) -> Cause:
    if found.packets.services == NON_IP:
        return _UNFILTERED if passes else Cause("an ACL or a missing link stops frames that carry no IP")
    has_only_dhcp_replies = not (found.packets.services - DHCP_REPLIES)
    if has_only_dhcp_replies and not a.port.serves_dhcp:
        return Cause("port security allows only a DHCP server to send the packet", pair[0].entity)
    ways = list(_list_example_ways(found, a, b))
    if not ways and found.path.kind is AddressKind.OTHER:
        return Cause("the two sides can use no such address")
    causes = _list_permissions(ways, a, b) if passes else _list_denials(ways, pair, a, b)
    return next(causes, Cause("no link, route or NAT carries both the packet and its reply"))


def _explain_name(found: NameDifference, state: GroupState, *, passes: bool) -> Cause:
    rules = state.outbound
    bits = state.site.policy.name_bits(found.name)
    service = Ranges.one(choose_service(found.services))
    if not passes:
        return Drop.of(rules, bits, service).describe(state.members[0])
    entry = rules.deciding_entry(bits, service)
    return _UNFILTERED if entry is None else rule_cause(entry)


def _list_example_ways(found: Difference, a: GroupState, b: GroupState) -> Iterator[Way]:
    """Yield the ways of the example, each narrowed to its packet."""
    service = choose_service(found.packets.services - NON_IP)
    version = VERSIONS[Packet.of(service).version]
    source = _find_address(a, found.packets.sources) & version
    target = _find_address(b, found.packets.targets) & version
    for whole in list_ways(a, b):
        path = find_path(a, whole)
        inside_port = found.path.inside_port or Packet.of(service).port
        if path.nat_address != found.path.nat_address or path.inside_port not in (0, inside_port):
            continue
        way = whole.narrowed(source, target)._replace(services=whole.services & Ranges.one(service))
        if not way.is_empty:
            yield way


def _find_address(state: GroupState, addresses: Ranges) -> Ranges:
    """Return the lowest of the addresses in each IP version, or else the primary addresses."""
    if not addresses:
        return state.primary
    by_version = filter(None, (addresses & version for version in VERSIONS.values()))
    return Ranges.union(Ranges.one(some.edges[0]) for some in by_version)


def _list_permissions(ways: list[Way], a: GroupState, b: GroupState) -> Iterator[Cause]:
    for way in ways:
        for passage in passages(a, b, way):
            rules = passage.find_rules(passage.way.services)
            yield rule_cause(rules[0]) if rules else _UNFILTERED


def _list_denials(
    ways: list[Way], pair: tuple[Station, ...], a: GroupState, b: GroupState
) -> Iterator[Cause]:
    for way in ways:
        _, at_sender, at_receiver = RoundTrip.of(a, b, way)
        for remote in as_destinations(b, way):
            for drop in find_drops(at_sender._replace(remote=remote), way.services):
                yield drop.describe(pair[0])
        for remote in as_sources(a, way):
            for drop in find_drops(at_receiver._replace(remote=remote), way.after_nat(way.services)):
                yield drop.describe(pair[1])
