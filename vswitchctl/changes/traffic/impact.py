"""Report the traffic of a plan in detail: with its counts, its reasons and its paths through NAT."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from functools import cache
from typing import Final

from vswitchctl.changes.traffic.difference import Difference
from vswitchctl.changes.traffic.groups import FIRST_STATION, GroupState
from vswitchctl.changes.traffic.lines import Line
from vswitchctl.changes.traffic.reach import find_path, list_ways
from vswitchctl.changes.traffic.reasons import explain
from vswitchctl.changes.traffic.summary import TrafficSummary
from vswitchctl.changes.traffic.words import describe_services, join_services, list_services
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.plan import ImpactLine, ImpactView, OutsideView
from vswitchctl.reachability.addresses import VERSIONS, range_text, version_of
from vswitchctl.reachability.outcome import Cause
from vswitchctl.reachability.ranges import Ranges
from vswitchctl.reachability.services import OF_VERSION
from vswitchctl.reachability.ways import Way
from vswitchctl.runtime.grouping import without_duplicates

MAX_LINES: Final = 20


def with_traffic(view: ImpactView, summary: TrafficSummary, old: Stored | None, new: Stored) -> ImpactView:
    """Add the traffic to the impact on the hosts."""
    listed = [(line, _list_kinds(line)) for line in summary.lines]
    lines = tuple(_describe_line(line, kinds, old or new, new) for line, kinds in listed[:MAX_LINES])
    today = [(line, kinds) for line, kinds in listed if not line.change.absent_vm]
    return view.model_copy(
        update={
            "gained": sum(line.change.pairs * len(kinds) for line, kinds in today if line.change.gained),
            "lost": sum(line.change.pairs * len(kinds) for line, kinds in today if not line.change.gained),
            "ending": sum(line.ending * len(kinds) for line, kinds in listed),
            "lines": lines,
            "more": len(listed) - len(lines),
            "complete": summary.is_complete,
            "outside_gained": _list_outside((one for one in summary.differences if one.gained), new),
            "outside_lost": _list_outside((one for one in summary.differences if not one.gained), old or new),
        }
    )


def _list_kinds(line: Line) -> tuple[str, ...]:
    kinds = []
    for version in VERSIONS:
        kinds += [
            f"{join_services([item], line.way)} (IPv{version})"
            for item in list_services(line.services, version)
        ]
    return tuple(kinds) or (line.change.traffic,)


def _summarize_kinds(line: Line) -> str:
    """Join the kinds of traffic, without the IP version of those that both versions have."""
    suffixes = dict[str, str]()
    for version in VERSIONS:
        for item in list_services(line.services, version):
            name = join_services([item], line.way)
            suffixes[name] = "" if name in suffixes else f" (IPv{version})"
    return ", ".join(name + suffix for name, suffix in suffixes.items()) or line.change.traffic


def _describe_line(line: Line, kinds: tuple[str, ...], old: Stored, new: Stored) -> ImpactLine:
    before = explain(line, after=False)
    after = explain(line, after=True)
    return ImpactLine(
        **line.change.model_dump(exclude={"traffic"}),
        traffic=kinds,
        summary=_summarize_kinds(line),
        reason=after.text,
        line=after.line(new.sources),
        before=before.text,
        before_line=before.line(old.sources),
        ends_connections=bool(line.ending),
    )


def _list_outside(differences: Iterable[Difference], stored: Stored) -> tuple[OutsideView, ...]:
    outsides = {router.outside for router in stored.topology.routers.values()}
    index_ways = cache(_index_ways)
    views: list[OutsideView] = []
    for found in differences:
        sender = found.sender.group
        receiver = found.receiver.group
        outer = sender if sender.port.is_uplink else receiver
        is_outside = outer.port.is_uplink and outer.port.network in outsides
        if not is_outside or not found.is_certain or not (sender.is_endpoint or receiver.is_endpoint):
            continue
        # Gained traffic exists in the newest version, and lost traffic in the oldest.
        version_index = -1 if found.gained else 0
        sending = sender.states[version_index]
        receiving = receiver.states[version_index]
        inner = receiving if outer is sender else sending
        for way in index_ways(sending, receiving).get(found.path.nat_address, ()):
            if way.services & found.packets.services:
                views += _describe_outside(found, inner, way, stored)
                break
    return without_duplicates(views)


def _index_ways(a: GroupState, b: GroupState) -> Mapping[Ranges, list[Way]]:
    """Return the ways through a router by their NAT addresses."""
    ways = defaultdict[Ranges, list[Way]](list)
    for way in list_ways(a, b):
        if way.entity:
            ways[find_path(a, way).nat_address].append(way)
    return ways


def _describe_outside(
    found: Difference, inner: GroupState, way: Way, stored: Stored
) -> Iterator[OutsideView]:
    incoming = found.sender.group.port.is_uplink
    is_forward = bool(way.targets) and way.services != OF_VERSION[4]
    version = version_of(way.destinations.edges[0])
    ids = found.packets.targets if incoming else found.packets.sources
    for number in ids.numbers():
        index = number - FIRST_STATION
        yield OutsideView(
            incoming=incoming,
            endpoint=inner.members[index].name,
            address=range_text(found.path.nat_address or (inner.primary_of(index) & VERSIONS[6])),
            service=describe_services(found.packets.services, [version]) if is_forward else "",
            through_host=found.path.through_host,
            line=Cause("", way.entity).line(stored.sources),
        )
