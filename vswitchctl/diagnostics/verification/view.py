"""Build the API responses that show which endpoints can reach each other."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence, Set
from itertools import permutations
from typing import NamedTuple

from vswitchctl.diagnostics.verification.controlled_pairs import known_verdicts
from vswitchctl.diagnostics.verification.expectations import Expectations
from vswitchctl.diagnostics.verification.reasons import Verdict, Why, deciding_entity, explain_verdict
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.verify import CellView, DifferenceView, EndpointsView, TrafficView
from vswitchctl.topology.queries.traffic_classes import Traffic, Way


class UnmetExpectation(NamedTuple):
    """Two endpoints whose connectivity differs from the `expect` section of the topology file.

    The field `expected` says whether the endpoints should be able to communicate. The field `traffic`
    is the index in `Expectations.traffic` of a kind of traffic that shows the difference.
    """

    source: str
    to: str
    expected: bool
    traffic: int


class _Examples(NamedTuple):
    """The indexes of one blocked and one allowed kind of traffic. An index is None if there is no match."""

    blocked: int | None
    allowed: int | None


def find_unmet_expectations(expectations: Expectations) -> Iterator[UnmetExpectation]:
    """Yield the endpoint pairs that violate the `expect` section of the topology file.

    Endpoints that the section lists together must reach each other in every IP version that both use. Without
    a common IP version, they must reach each other over Ethernet. All other pairs must be isolated. Traffic
    through NAT is not checked, and traffic that a user's controller decides violates nothing.
    """
    expect = expectations.topology.expect
    if expect is None or not expect.checks_groups:
        return
    expected_pairs = {pair for group in expect.reachable for pair in permutations(group, 2)}
    examples_by_classes: dict[tuple[int, int], _Examples] = {}
    for a, b in expectations.pairs():
        source = expectations.endpoints[a]
        to = expectations.endpoints[b]
        if expectations.site.ways.leaves_into(source.network, to.network):
            continue  # Skip outbound NAT, which the topology file's `expect` section does not cover.
        classes = expectations.class_of[a], expectations.class_of[b]
        if classes not in examples_by_classes:
            verdicts = list(known_verdicts(expectations, a, b))
            examples_by_classes[classes] = _find_examples(expectations, verdicts)
        examples = examples_by_classes[classes]
        should_reach = (a, b) in expected_pairs
        counterexample = examples.blocked if should_reach else examples.allowed
        if counterexample is not None:
            yield UnmetExpectation(source=a, to=b, expected=should_reach, traffic=counterexample)


def _find_examples(expectations: Expectations, verdicts: Sequence[Verdict]) -> _Examples:
    allowed = _find_allowed(expectations.traffic, verdicts)
    return _Examples(blocked=_find_blocked(expectations.traffic, verdicts), allowed=allowed)


def _find_allowed(kinds: Sequence[Traffic], verdicts: Sequence[Verdict]) -> int | None:
    """Return the index of the first kind of traffic that gets through without NAT, or None."""
    for index, verdict in enumerate(verdicts):
        if verdict.reaches and kinds[index].way is not Way.NAT:
            return index
    return None


def _find_blocked(kinds: Sequence[Traffic], verdicts: Sequence[Verdict]) -> int | None:
    """Return the index of a kind of direct traffic whose whole IP version is blocked, or None.

    Partial blocking is ignored: for example, IPv4 counts as blocked only if no IPv4 traffic gets through.
    """
    indexes_by_version: dict[int, list[int]] = {}
    for index, (traffic, verdict) in enumerate(zip(kinds, verdicts, strict=True)):
        if verdict.why is not Why.ADDRESS and traffic.way == Way.DIRECT:
            indexes_by_version.setdefault(traffic.version, []).append(index)
    if len(indexes_by_version) > 1:
        # Ignore non-IP traffic, which has the version 0, if IPv4 or IPv6 can be tested.
        indexes_by_version.pop(0, None)
    for indexes in indexes_by_version.values():
        if not any(verdicts[index].reaches or verdicts[index].is_left_to_controller for index in indexes):
            return indexes[0]
    return None


UNCONNECTED_REASONS = frozenset({Why.TENANT, Why.ADDRESS})


def line_of(stored: Stored, entity: str, rule: int = 0) -> str | None:
    """Return the 'file:line' at which a rule is defined.

    If the rule's line is unknown, return the line of its parent object, such as the ACL.
    """
    return stored.sources.get(f"{entity}/{rule}") or stored.sources.get(entity)


def matrix_views(
    stored: Stored, expectations: Expectations, sources: Sequence[str], targets: Sequence[str]
) -> tuple[tuple[EndpointsView, ...], tuple[CellView, ...], tuple[TrafficView, ...]]:
    """Build the API's table of the traffic that is allowed between groups of endpoints.

    The table omits traffic between different tenants unless a router connects them.
    """
    shown = {*sources, *targets}
    members = [
        tuple(endpoint.end for endpoint in group if endpoint.end in shown) for group in expectations.classes
    ]
    shown_classes = [number for number, ends in enumerate(members) if ends]
    groups = []
    for number in shown_classes:
        representative = expectations.classes[number][0]
        groups.append(
            EndpointsView(
                members=members[number],
                tenant=representative.tenant,
                network=representative.network,
                acls=representative.station.acls,
            )
        )
    source_classes = {expectations.class_of[end] for end in sources}
    target_classes = {expectations.class_of[end] for end in targets}
    return (
        tuple(groups),
        tuple(_build_cells(stored, expectations, shown_classes, source_classes, target_classes)),
        tuple(_traffic_view(kind, expectations.traffic) for kind in expectations.traffic),
    )


def _traffic_view(traffic: Traffic, kinds: Sequence[Traffic]) -> TrafficView:
    # For traffic on an indirect way, such as through NAT, list the same kind of traffic on the direct way.
    direct: list[int] = []
    if traffic.way != Way.DIRECT:
        direct = [
            index for index, kind in enumerate(kinds) if kind.way == Way.DIRECT and kind.name == traffic.name
        ]
    return TrafficView.model_validate(
        {
            "name": traffic.name,
            "version": traffic.version,
            "protocol": traffic.protocol,
            "port": traffic.port,
            "way": traffic.way.value,
            "direct": direct,
        }
    )


def _build_cells(
    stored: Stored,
    expectations: Expectations,
    shown_classes: Sequence[int],
    source_classes: Set[int],
    target_classes: Set[int],
) -> Iterator[CellView]:
    for row, source_class in enumerate(shown_classes):
        for column, target_class in enumerate(shown_classes):
            pair = next(expectations.pairs_of(source_class, target_class), None)
            if pair is None:
                continue
            verdicts = list(known_verdicts(expectations, *pair))
            if all(verdict.why in UNCONNECTED_REASONS for verdict in verdicts):
                continue
            decisions = [decided_by(stored, expectations, pair, verdict) for verdict in verdicts]
            yield CellView(
                source=row,
                to=column,
                pairs=expectations.count(source_class, target_class),
                reaches=tuple(verdict.reaches for verdict in verdicts),
                why=tuple(verdict.why.value for verdict in verdicts),
                reasons=tuple(reason for reason, _ in decisions),
                sources=tuple(line for _, line in decisions),
                selected=source_class in source_classes and target_class in target_classes,
            )


def decided_by(
    stored: Stored, expectations: Expectations, pair: tuple[str, str], verdict: Verdict
) -> tuple[str, str | None]:
    """Return why a packet is allowed or blocked, and the 'file:line' of the responsible setting."""
    source, to = (expectations.endpoints[end] for end in pair)
    entity = deciding_entity(verdict, source, to)
    reason = explain_verdict(verdict, source, to)
    line = line_of(stored, entity, verdict.rule) if entity else None
    return reason, line


def expectation_views(
    stored: Stored, expectations: Expectations, sources: Collection[str], targets: Collection[str]
) -> Iterator[DifferenceView]:
    """Report where a topology file's `expect` section contradicts the file's networks and ACLs.

    VMs that joined a network through libvirt are ignored, because the file does not declare them.
    """
    declared = stored.declared.endpoints().keys()
    for unmet in find_unmet_expectations(expectations):
        if unmet.source in (declared & sources) and unmet.to in (declared & targets):
            pair = unmet.source, unmet.to
            verdict = expectations.verdicts(*pair)[unmet.traffic]
            reason, line = decided_by(stored, expectations, pair, verdict)
            yield DifferenceView(
                source=unmet.source,
                to=unmet.to,
                traffic=expectations.traffic[unmet.traffic].text,
                expected=verdict.reaches,
                reason=reason,
                line=line,
                shown_by="expect",
                found=(
                    "according to the key `expect` in the topology, the source must be able to reach the "
                    "destination"
                )
                if unmet.expected
                else "the topology's key `expect` says that the two endpoints exchange no traffic",
            )
