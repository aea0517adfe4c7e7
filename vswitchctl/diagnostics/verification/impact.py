"""Compute how applying a topology would change the reachability of endpoints and the flow counts."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence, Set
from dataclasses import dataclass
from typing import NamedTuple

from vswitchctl.compiler.flow_limits import entity_flows, max_entity_flows
from vswitchctl.diagnostics.verification.endpoints import PlacedEndpoint
from vswitchctl.diagnostics.verification.expected_matrix import ExpectedMatrix
from vswitchctl.diagnostics.verification.outside import outside_changes
from vswitchctl.diagnostics.verification.verdicts import Verdict, Why
from vswitchctl.diagnostics.verification.view import decided_by
from vswitchctl.model.state.intent import Intent, Stored
from vswitchctl.model.state.resources import DesiredState
from vswitchctl.model.topology import Topology
from vswitchctl.model.views.plan import AclBudget, FlowBudget, ImpactLine, ImpactView, PlanView
from vswitchctl.topology.queries.traffic_classes import Traffic, list_traffic_classes, with_other_ways


class Reason(NamedTuple):
    """The reason why two endpoints gain or lose connectivity when the topology changes.

    `traffic` holds the indexes of the affected traffic types in `Impact.traffic`. `stays` is true if both
    endpoints exist before and after the change.
    """

    gained: bool
    traffic: tuple[int, ...]
    networks: tuple[str, str]
    before: Verdict | None
    after: Verdict | None
    stays: bool


class Line(NamedTuple):
    """One line in the report of connectivity changes.

    The line covers all endpoint pairs that are affected for the same reason. `pairs` counts these pairs, and
    `source` and `to` give one example.
    """

    reason: Reason
    pairs: int
    source: str
    to: str


class JointClass(NamedTuple):
    """Identifies the group that an endpoint belongs to before and after a topology change.

    Endpoints with the same routing and ACLs form a group. `old` is None for an added endpoint, and `new` is
    None for a deleted endpoint.
    """

    old: int | None
    new: int | None


@dataclass(frozen=True)
class Impact:
    """A report of the connectivity that a topology change adds or removes.

    Losses are listed before gains. In both sections, the changes that affect the most endpoint pairs come
    first.
    """

    traffic: tuple[Traffic, ...]
    old: ExpectedMatrix
    new: ExpectedMatrix
    lines: tuple[Line, ...]

    def count(self, *, gained: bool) -> int:
        """Count the (source, destination, traffic type) combinations that gain or lose connectivity."""
        return sum(
            line.pairs * len(line.reason.traffic) for line in self.lines if line.reason.gained is gained
        )

    @property
    def ending(self) -> int:
        """Count the (source, destination, traffic type) combinations that a topology change blocks.

        Endpoints that the change deletes are ignored.
        """
        return sum(
            line.pairs * len(line.reason.traffic)
            for line in self.lines
            if line.reason.stays and not line.reason.gained
        )


def impact(old: Topology, new: Topology) -> Impact:
    """Compare which endpoints reach each other in the old and the new version of a topology.

    Pass an empty topology for a version that does not exist.
    """
    traffic = with_other_ways(list_traffic_classes(old, new), old, new)
    old_matrix, new_matrix = ExpectedMatrix(old, traffic), ExpectedMatrix(new, traffic)
    joint = joint_classes(old_matrix, new_matrix)
    by_reason: dict[Reason, Line] = {}
    for a, sources in joint.items():
        for b, targets in joint.items():
            for line in _compare_classes(old_matrix, new_matrix, (a, sources), (b, targets)):
                line_of_reason = by_reason.get(line.reason)
                by_reason[line.reason] = (
                    line
                    if line_of_reason is None
                    else line_of_reason._replace(pairs=line_of_reason.pairs + line.pairs)
                )
    lines = sorted(
        by_reason.values(), key=lambda line: (line.reason.gained, -line.pairs, line.source, line.to)
    )
    return Impact(traffic, old_matrix, new_matrix, tuple(lines))


def joint_classes(old: ExpectedMatrix, new: ExpectedMatrix) -> dict[JointClass, list[PlacedEndpoint]]:
    """Group the endpoints that routing and ACLs treat alike in both versions of a topology."""
    classes: dict[JointClass, list[PlacedEndpoint]] = {}
    for end in dict.fromkeys((*old.endpoints, *new.endpoints)):
        key = JointClass(old.class_of.get(end), new.class_of.get(end))
        classes.setdefault(key, []).append(new.endpoints.get(end) or old.endpoints[end])
    return classes


def _compare_classes(
    old: ExpectedMatrix,
    new: ExpectedMatrix,
    a: tuple[JointClass, list[PlacedEndpoint]],
    b: tuple[JointClass, list[PlacedEndpoint]],
) -> Iterator[Line]:
    pairs = count_pairs(a[1], b[1])
    if not pairs:
        return
    source, to = next((x, y) for x in a[1] for y in b[1] if x.node != y.node)
    old_verdicts = _verdicts(old, a[0].old, b[0].old, source, to)
    new_verdicts = _verdicts(new, a[0].new, b[0].new, source, to)
    stays = old_verdicts is not None and new_verdicts is not None
    changed: dict[tuple[bool, Verdict | None, Verdict | None], list[int]] = {}
    before, after = reaching(old_verdicts), reaching(new_verdicts)
    for gained, numbers in ((False, before - after), (True, after - before)):
        for number in without_implied(new, numbers, after):
            old_verdict, new_verdict = (
                None if some is None else some[number] for some in (old_verdicts, new_verdicts)
            )
            changed.setdefault((gained, old_verdict, new_verdict), []).append(number)
    for (gained, old_verdict, new_verdict), kinds in changed.items():
        networks = source.network, to.network
        yield Line(
            Reason(gained, tuple(kinds), networks, old_verdict, new_verdict, stays),
            pairs,
            source.end,
            to.end,
        )


def reaching(verdicts: Sequence[Verdict] | None) -> set[int]:
    """Return the indexes of the kinds of traffic that pass."""
    return {number for number, verdict in enumerate(verdicts or ()) if verdict.reaches}


def without_implied(matrix: ExpectedMatrix, changed: Set[int], passing: Set[int]) -> list[int]:
    """Leave out traffic by another way if the same traffic changes between the primary addresses too.

    A new way is also left out if the traffic passes directly. `passing` is all that passes after the change.
    """
    return [
        number
        for number in sorted(changed)
        if (passing if number in passing else changed).isdisjoint(matrix.direct_twins[number])
    ]


def _verdicts(
    implied: ExpectedMatrix, a: int | None, b: int | None, source: PlacedEndpoint, to: PlacedEndpoint
) -> tuple[Verdict, ...] | None:
    return None if a is None or b is None else implied.verdicts(source.end, to.end)


def count_pairs(sources: Iterable[PlacedEndpoint], targets: Iterable[PlacedEndpoint]) -> int:
    """Count the (source, target) pairs in which the two endpoints belong to different nodes."""
    sources_by_node, targets_by_node = _count_by_node(sources), _count_by_node(targets)
    same_node_pairs = sum(count * targets_by_node.get(node, 0) for node, count in sources_by_node.items())
    return sum(sources_by_node.values()) * sum(targets_by_node.values()) - same_node_pairs


def _count_by_node(endpoints: Iterable[PlacedEndpoint]) -> Mapping[str, int]:
    count_by_node: dict[str, int] = {}
    for endpoint in endpoints:
        count_by_node[endpoint.node] = count_by_node.get(endpoint.node, 0) + 1
    return count_by_node


MAX_LINES = 20

PORT_CHANGE_KINDS = ("port", "veth", "tap")


def with_impact(intent: Intent, new: Stored, view: PlanView, desired: DesiredState) -> PlanView:
    """Return a copy of a host's change plan, with a report of the plan's effects on connectivity."""
    old = intent.get(new.topology.name)
    return view.model_copy(update={"impact": impact_view(old, new, view, desired)})


def impact_view(old: Stored | None, new: Stored, view: PlanView, desired: DesiredState) -> ImpactView:
    """Report how a planned topology change would affect reachability and flow counts.

    `view` lists the planned changes. `desired` is the host's state after these changes.
    """
    old_topology = old.topology if old is not None else Topology(name=new.topology.name)
    changes = impact(old_topology, new.topology)
    lines = tuple(_build_line_view(changes, line, old or new, new) for line in changes.lines[:MAX_LINES])
    gained, lost = outside_changes(old, new)
    replugged = {c.entity for c in view.changes if c.kind in PORT_CHANGE_KINDS and c.action != "add"}
    return ImpactView(
        gained=changes.count(gained=True),
        lost=changes.count(gained=False),
        ending=changes.ending,
        lines=lines,
        more=len(changes.lines) - len(lines),
        replugged=tuple(sorted(replugged)),
        bridges=tuple(_count_bridge_flows(view, desired)),
        acls=tuple(_count_acl_flows(old_topology, new.topology)),
        most_flows=max_entity_flows("acls"),
        outside_gained=gained,
        outside_lost=lost,
    )


def _build_line_view(changes: Impact, line: Line, old: Stored, new: Stored) -> ImpactLine:
    reason, new_location = _describe_verdict(changes.new, new, line, line.reason.after)
    old_reason, old_location = _describe_verdict(changes.old, old, line, line.reason.before)
    return ImpactLine(
        gained=line.reason.gained,
        traffic=tuple(changes.traffic[number].text for number in line.reason.traffic),
        pairs=line.pairs,
        source=line.source,
        to=line.to,
        networks=line.reason.networks,
        reason=reason,
        line=new_location,
        before=old_reason,
        before_line=old_location,
        ends_connections=line.reason.stays and not line.reason.gained,
    )


def _describe_verdict(
    implied: ExpectedMatrix, stored: Stored, line: Line, verdict: Verdict | None
) -> tuple[str, str | None]:
    if verdict is None:
        removed = line.source if line.source not in implied.endpoints else line.to
        return f"endpoint {removed} does not exist", None
    if verdict.why is Why.ADDRESS and all(implied.traffic[number].way for number in line.reason.traffic):
        return "the two endpoints can use no such address", None
    return decided_by(stored, implied, (line.source, line.to), verdict)


def _count_bridge_flows(view: PlanView, desired: DesiredState) -> Iterator[FlowBudget]:
    """Yield the number of managed flows on each bridge, before and after the plan is applied."""
    counts = {count.bridge: count for count in view.flows}
    for bridge in sorted(desired.flows.keys() | counts.keys()):
        after, count = len(desired.flows.get(bridge, {})), counts.get(bridge)
        current = after if count is None else after - count.add + count.remove
        yield FlowBudget(bridge=bridge, before=current, after=after)


def _count_acl_flows(old: Topology, new: Topology) -> Iterator[AclBudget]:
    before = entity_flows(old, "acls")
    after = entity_flows(new, "acls")
    for name in dict.fromkeys((*before, *after)):
        yield AclBudget(acl=name, before=before.get(name, 0), after=after.get(name, 0))
