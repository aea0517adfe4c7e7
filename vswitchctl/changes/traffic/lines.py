"""Condense the differences of the traffic into the lines of a plan."""

from collections.abc import Hashable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from itertools import chain
from operator import attrgetter
from typing import Final, NamedTuple

from vswitchctl.changes.traffic.difference import Difference
from vswitchctl.changes.traffic.dns_names import NameDifference
from vswitchctl.changes.traffic.groups import AddressKind, Group
from vswitchctl.changes.traffic.reach import Path, Side
from vswitchctl.changes.traffic.words import describe_addresses, describe_services, is_all_traffic, list_ports
from vswitchctl.model.views.plan import OUTSIDE, TrafficChange
from vswitchctl.reachability.addresses import (
    EVERY_ADDRESS,
    ROUTABLE,
    VERSIONS,
    range_text,
    subnets,
)
from vswitchctl.reachability.doubts import needs_host_route
from vswitchctl.reachability.outside import exit_only_addresses
from vswitchctl.reachability.parties import count_pairs, find_pair
from vswitchctl.reachability.ranges import NOTHING, Ranges
from vswitchctl.reachability.stations import Station
from vswitchctl.runtime.differences import without_keys
from vswitchctl.runtime.grouping import group_by
from vswitchctl.topology.queries.outside_peer import LOCAL_RANGES

_OUTSIDE: Final = ROUTABLE - subnets(LOCAL_RANGES)

MAX_INVOLVED: Final = 5

_MERGED_FIELDS: Final = {"source", "to", "pairs", "involved", "ports", "absent_vm"}
_unmerged_fields = attrgetter(*(TrafficChange.model_fields.keys() - _MERGED_FIELDS))

_KIND_WORDS: Final = {
    AddressKind.PRIMARY: "",
    AddressKind.OTHER: " with another address",
    AddressKind.MULTICAST: " by multicast or broadcast",
    AddressKind.LINK_LOCAL: " by link-local address",
}


@dataclass(slots=True)
class Line:
    """A line of a plan, with the difference and the stations that serve as its example.

    `way` has the words for the kind of its addresses. `ending` counts the pairs that lose the traffic
    although both sides continue to exist.
    """

    change: TrafficChange
    example: Difference | NameDifference
    stations: tuple[Station, ...]
    services: Ranges
    way: str
    is_future: bool
    ending: int


class _Part(NamedTuple):
    """Some stations of a group, with the words for the addresses to which a line is limited."""

    side: Side
    numbers: Ranges
    addresses: str
    is_widened: bool = False


class _Subject(NamedTuple):
    """Everything that a line says, apart from its services."""

    gained: bool
    is_certain: bool
    path: Path
    senders: _Part
    receivers: _Part


def list_lines(differences: Iterable[Difference], names: Iterable[NameDifference]) -> list[Line]:
    """Return what is newly open to the outside, then the losses, and then the other gains."""
    found = list(differences)
    lines = [*_describe(one for one in found if not one.is_implied), *map(_describe_name, names)]
    return sorted(_merge(lines or _describe(found)), key=_rank)


def count_line_steps(found: Difference) -> int:
    """Return the steps of work that describing a difference takes."""
    senders = found.sender.group.users_of(found.packets.sources)
    receivers = found.receiver.group.users_of(found.packets.targets)
    return 10 + (senders.size + receivers.size) // 32


def _rank(line: Line) -> tuple[int, ...]:
    """Sort openings from the outside first, and then losses, beginning with those between two LANs.

    Among equals, certain lines, outside sources and big lines come first. The last lines are about the
    outside addresses that a new network hides, which are rarely in use.
    """
    change = line.change
    is_opening = change.gained and change.networks[0] == OUTSIDE
    # Such a loss is a side effect of an ACL, which the file does not suggest.
    is_between_lans = all(station.port.is_uplink for station in line.stations)
    kind = change.new_subnet, not is_opening, change.gained, change.gained or not is_between_lans
    return *kind, not change.certain, change.source != OUTSIDE, -change.pairs


def _describe(differences: Iterable[Difference]) -> Iterator[Line]:
    examples: dict[_Subject, Difference] = {}
    services: dict[_Subject, Ranges] = {}
    for found in differences:
        senders = _describe_part(found.sender, found.packets.sources, found.path)
        receivers = _describe_part(found.receiver, found.packets.targets, found.path)
        subject = _Subject(found.gained, found.is_certain, found.path, senders, receivers)
        examples.setdefault(subject, found)
        services[subject] = services.get(subject, NOTHING) | found.packets.services
    folded = _fold_possible(examples, services)
    for subject, example in examples.items():
        shown = folded.get(subject, subject)
        if not shown:
            continue
        line = _make_line(shown, services[subject], example)
        if line:
            yield line


def _fold_possible(
    examples: Mapping[_Subject, Difference], services: Mapping[_Subject, Ranges]
) -> dict[_Subject, _Subject | None]:
    """Make one line of traffic that is certain for some addresses, and possible for all others.

    This is the usual case on a physical LAN, which may have a router of its own. The result maps each
    certain subject to its wider replacement, and its possible twin to None, which hides that line.
    """
    certain = {(_unlimited(one), services[one]): one for one in examples if one.is_certain}
    folded: dict[_Subject, _Subject | None] = {}
    for subject, example in examples.items():
        twin = certain.get((_unlimited(subject), services[subject]))
        if subject.is_certain or twin is None:
            continue
        known = examples[twin].packets
        senders = _describe_part(example.sender, example.packets.sources | known.sources, subject.path)
        receivers = _describe_part(example.receiver, example.packets.targets | known.targets, subject.path)
        if not senders.addresses and not receivers.addresses:
            folded[subject] = None
            folded[twin] = twin._replace(senders=_widened(twin.senders), receivers=_widened(twin.receivers))
    return folded


def _unlimited(subject: _Subject) -> _Subject:
    senders = subject.senders._replace(addresses="")
    receivers = subject.receivers._replace(addresses="")
    return subject._replace(is_certain=True, senders=senders, receivers=receivers)


def _widened(part: _Part) -> _Part:
    if not part.addresses:
        return part
    return part._replace(addresses=f"{part.addresses}, and possibly any address", is_widened=True)


def _describe_part(side: Side, ids: Ranges, path: Path) -> _Part:
    addresses = ids & EVERY_ADDRESS
    words = ""
    if addresses and path.kind <= AddressKind.OTHER:
        usable = _find_usable(side, addresses)
        words = describe_addresses((addresses & usable) or addresses, usable)
    return _Part(side, side.group.users_of(ids), words)


def _find_usable(side: Side, addresses: Ranges) -> Ranges:
    """Return the addresses that a line means if it names none."""
    group = side.group
    site = group.states[-1].site
    if group.port.is_uplink:
        broadcasts = site.ways.multicast_addresses(group.port.network)
        return _OUTSIDE - side.hidden - exit_only_addresses(site.topology) - broadcasts
    if addresses & group.primary:
        return group.always_primary
    return ROUTABLE - group.primary - site.ways.multicast_addresses(group.port.network)


def _make_line(subject: _Subject, services: Ranges, example: Difference) -> Line | None:
    sender = subject.senders.side.group
    receiver = subject.receivers.side.group
    senders = list(sender.list_stations(subject.senders.numbers))
    receivers = list(receiver.list_stations(subject.receivers.numbers))
    pair = find_pair(senders, receivers)
    if pair is None:
        return None
    path = subject.path
    is_future = sender.is_future or receiver.is_future
    packets = example.packets
    moves_inside = _moves_inside(sender, packets.sources) or _moves_inside(receiver, packets.targets)
    is_doubtful = needs_host_route(sender.states[-1].site.topology, sender.port, receiver.port)
    change = TrafficChange(
        gained=subject.gained,
        traffic=_describe_traffic(services, path, sender, receiver),
        ports=list_ports(services) if path.kind is AddressKind.PRIMARY else (),
        source=_name(sender, pair[0]),
        to=_name(receiver, pair[1]),
        pairs=count_pairs(senders, receivers),
        networks=(_network(sender, example.packets.sources), _network(receiver, example.packets.targets)),
        nat_address="" if path.through_host else range_text(path.nat_address),
        through_host=path.through_host,
        source_addresses=subject.senders.addresses,
        to_addresses=subject.receivers.addresses,
        inside_port=path.inside_port,
        certain=subject.is_certain and not is_doubtful,
        new_subnet=moves_inside and not subject.gained,
        absent_vm=_are_absent_vms(senders) or _are_absent_vms(receivers),
        involved=_find_involved((receiver, receivers), (sender, senders)),
        all_traffic=path.kind <= AddressKind.OTHER and is_all_traffic(services),
        any_address=subject.senders.is_widened or subject.receivers.is_widened,
    )
    ending = (
        change.pairs if _stays(sender) and _stays(receiver) and not is_future and not subject.gained else 0
    )
    return Line(change, example, pair, services, _KIND_WORDS[path.kind], is_future, ending)


def _are_absent_vms(stations: Iterable[Station]) -> bool:
    """Check whether all stations only stand for VMs that the file names."""
    return all(station.is_stand_in and station.node for station in stations)


def _moves_inside(group: Group, ids: Ranges) -> bool:
    """Check whether the addresses behind an uplink all belong to networks that the change adds.

    Addresses that a rule has named do not count, because they are evidently in use outside.
    """
    if not group.port.is_uplink or group.before is None or group.after is None:
        return False
    added = without_keys(group.after.site.topology.networks, group.before.site.topology.networks)
    new_addresses = Ranges.union(subnets(network.subnets) for network in added.values())
    if ids - new_addresses:
        return False
    rules = chain.from_iterable(group.before.site.topology.acls.values())
    named = subnets(tuple(rule.peer.cidr for rule in rules if rule.peer.cidr))
    return not ids & named


def _find_involved(*sides: tuple[Group, list[Station]]) -> tuple[str, ...]:
    """Name the endpoints of the side that comes or goes, or else of the smaller side."""
    choices = []
    for group, stations in sides:
        names = _if_few(station.name for station in stations)
        if group.is_endpoint and names:
            choices.append((_stays(group), len(names), names))
    return min(choices)[-1] if choices else ()


def _if_few(names: Iterable[str]) -> tuple[str, ...]:
    distinct = set(names)
    return tuple(sorted(distinct)) if len(distinct) <= MAX_INVOLVED else ()


def _stays(group: Group) -> bool:
    """Check whether the stations exist both before and after the change."""
    return group.before is not None and group.after is not None


def _describe_traffic(services: Ranges, path: Path, sender: Group, receiver: Group) -> str:
    if path.kind is AddressKind.LINK_LOCAL:
        versions = [6]
    elif path.nat_address or path.is_inbound:
        versions = [4]
    else:
        versions = [
            key for key, some in VERSIONS.items() if sender.primary & some and receiver.primary & some
        ]
    return describe_services(services, versions, _KIND_WORDS[path.kind])


def _name(group: Group, station: Station) -> str:
    if not group.port.is_uplink:
        return station.name
    topology = group.states[-1].site.topology
    network = topology.networks.get(group.port.network)
    if network is not None and network.is_libvirts:
        return f"the host's side of network {group.port.network}"
    is_outside = any(router.outside == group.port.network for router in topology.routers.values())
    return OUTSIDE if is_outside else f"the LAN of network {group.port.network}"


def _network(group: Group, ids: Ranges) -> str:
    is_behind_next_hop = group.port.hops and (ids & ROUTABLE) - group.primary
    return OUTSIDE if group.port.is_uplink or is_behind_next_hop else _declared_network(group)


def _declared_network(group: Group) -> str:
    """Return the network's name, in quotes if it would otherwise mean the undeclared systems."""
    name = group.port.network
    return f"'{name}'" if name == OUTSIDE else name


def _describe_name(found: NameDifference) -> Line:
    group = found.group
    change = TrafficChange(
        gained=found.gained,
        traffic=describe_services(found.services, VERSIONS),
        all_traffic=is_all_traffic(found.services),
        source=group.stations[0].name,
        to=found.name,
        pairs=len(group.stations),
        networks=(_declared_network(group), found.name),
    )
    ending = change.pairs if _stays(group) and not group.is_future and not found.gained else 0
    return Line(change, found, (group.stations[0],), found.services, "", group.is_future, ending)


def _merge(lines: Iterable[Line]) -> Iterable[Line]:
    """Merge the lines that differ only in their stations. An existing endpoint is the better example."""
    alike = group_by(sorted(lines, key=lambda line: line.is_future), _without_stations)
    return map(_join, alike.values())


def _without_stations(line: Line) -> Hashable:
    # A line about a DNS name has only one station, its sender.
    names = zip(line.stations, (line.change.source, line.change.to), strict=False)
    uplinks = tuple(name for station, name in names if station.port.is_uplink)
    return _unmerged_fields(line.change), uplinks


def _join(lines: list[Line]) -> Line:
    first = lines[0]
    counted = [line for line in lines if line.is_future == first.is_future]
    involved = [line.change.involved for line in lines]
    ports = [line.change.ports for line in lines]  # The IP versions can differ.
    merged = {
        "involved": _if_few(chain(*involved)) if all(involved) else (),
        "ports": tuple(sorted(set(chain(*ports)))) if all(ports) else (),
        "absent_vm": all(line.change.absent_vm for line in lines),
        "later_vms": len(counted) < len(lines),
        "pairs": sum(line.change.pairs for line in counted),
    }
    first.change = first.change.model_copy(update=merged)
    first.ending = sum(line.ending for line in counted)
    return first
