"""Ask the model about one kind of traffic in many versions of a topology, within one work limit."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from vswitchctl.changes.past.ends import Traffic
from vswitchctl.changes.past.involved import Involved, Reducer
from vswitchctl.changes.past.present_vms import place_nics
from vswitchctl.changes.traffic.summary import has_errors
from vswitchctl.changes.traffic.words import describe_addresses, describe_services
from vswitchctl.intent.topologies.past import Version
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.topology import Topology
from vswitchctl.reachability.addresses import VERSIONS, range_text
from vswitchctl.reachability.boxes import Box
from vswitchctl.reachability.outcome import Cause
from vswitchctl.reachability.parties import Party
from vswitchctl.reachability.questions import Answer, Question, Verdict, ask
from vswitchctl.reachability.ranges import NOTHING, Ranges
from vswitchctl.reachability.ways import Way
from vswitchctl.reachability.work import Work
from vswitchctl.topology.joined_nics import JoinedNodes
from vswitchctl.topology.object_reuse import reuse_unchanged_objects

_DESTROYED: Final = Answer("blocked", Cause("the topology was destroyed"))
_INVALID: Final = Answer("undecided", Cause("the topology had errors"))


class Fate(NamedTuple):
    """The verdict on the traffic. `scope` has words for each way on which it is allowed."""

    verdict: Verdict
    scope: tuple[str, ...] = ()


class Judged(NamedTuple):
    """A generation with its answer. `involved` is None if the topology was destroyed."""

    version: Version
    involved: Involved | None
    answer: Answer
    fate: Fate


class Judge:
    """Judges the generations of one topology. Its methods raise TooMuchWork."""

    def __init__(self, traffic: Traffic, present: Stored | None) -> None:
        self.found_names = set[str]()
        """The names of the ends that some generation has had."""
        self._traffic = traffic
        self._present = present
        self._work = Work()
        self._reducer = Reducer(traffic, present.joined_nics if present else ())
        self._join = JoinedNodes()
        self._template = Stored(Topology(name="none"), 0, {}, home=present.home if present else "")
        self._last: Judged | None = None

    def judge(self, version: Version) -> Judged:
        if version.topology is None:
            return Judged(version, None, _DESTROYED, Fate("blocked"))
        involved = self._reducer.reduce(version.topology)
        last = self._last
        if last is not None and last.involved is not None:
            shared = reuse_unchanged_objects(involved.topology, last.involved.topology)
            if shared is last.involved.topology and involved.nics == last.involved.nics:
                return last._replace(version=version)
            involved = involved._replace(topology=shared)
        try:
            answer, fate = self.ask(involved)
        except (LookupError, ValueError):
            if not has_errors(version.topology):
                raise
            answer, fate = _INVALID, Fate("undecided")
        self._last = Judged(version, involved, answer, fate)
        return self._last

    def ask(self, involved: Involved) -> tuple[Answer, Fate]:
        """Judge a reduced topology. An invalid one may raise LookupError or ValueError."""
        topology = involved.topology
        if self._present is not None and involved.nics:
            nics = place_nics(self._present, involved.nics, topology)
            topology = self._join(replace(self._template, topology=topology), nics).topology
        self._work.spend(len(topology.nodes) + sum(map(len, topology.acls.values())))
        question = self._traffic.find_in(topology)
        missing = []
        for named, end in (
            (self._traffic.sender, question.sender),
            (self._traffic.receiver, question.receiver),
        ):
            if end.interfaces:
                self.found_names.add(named.name)
            elif named.name:
                missing.append(named.name)
        if missing:
            return Answer("blocked", Cause(f"the topology had no endpoint {missing[0]}")), Fate("blocked")
        answer = ask(topology, question, self._work)
        return answer, Fate(answer.verdict, tuple(sorted(_describe_scope(question, answer))))


def _describe_scope(question: Question, answer: Answer) -> Iterator[str]:
    """Yield words such as 'tcp 2222 from 192.0.2.0/24 to NAT address 198.51.100.10'."""
    services = defaultdict[str, Ranges](lambda: NOTHING)
    for course, boxes in answer.passing:
        limits = _describe_limits(question, course.way, boxes)
        limits += _name_lan(course.at_sender.party, "sender")
        limits += _name_lan(course.at_receiver.party, "receiver")
        services[limits] |= Ranges.union(box.services for box in boxes)
    for limits, some in services.items():
        yield describe_services(some, VERSIONS) + limits


def _name_lan(party: Party, role: str) -> str:
    """Say so if an undeclared system is on a network's own LAN, and not beyond the outside of a router."""
    network = party.port.network
    outsides = {router.outside for router in party.site.topology.routers.values()}
    is_on_lan = party.port.is_uplink and network not in outsides
    return f" for a {role} on the LAN of network {network}" if is_on_lan else ""


def _describe_limits(question: Question, way: Way, boxes: Sequence[Box]) -> str:
    """Name the outside addresses to which the rules limit a way, and its NAT address."""
    sources = ""
    targets = ""
    if question.sender.kind == "outside":
        sources = describe_addresses(Ranges.union(box.sources for box in boxes), way.sources)
    if way.targets:
        targets = f"NAT address {range_text(way.destinations)}"
    elif question.receiver.kind == "outside":
        targets = describe_addresses(Ranges.union(box.targets for box in boxes), way.destinations)
    return (sources and f" from {sources}") + (targets and f" to {targets}")
