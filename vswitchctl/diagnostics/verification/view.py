"""Build the API responses that show which endpoints can reach each other."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence, Set
from itertools import permutations
from typing import NamedTuple

from vswitchctl.diagnostics.verification.expectations import Expectations
from vswitchctl.diagnostics.verification.reasons import Verdict, Why, deciding_entity, explain_verdict
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.verify import CellView, DifferenceView, EndpointsView, TrafficView
from vswitchctl.topology.queries.traffic_classes import Traffic, Way


class UnmetExpectation(NamedTuple):
    """Two endpoints whose connectivity differs from the `expect` section of the topology file.

    The field `expected` says whether the endpoints should be able to communicate.
    """

    source: str
    to: str
    expected: bool
    traffic: int


def find_unmet_expectations(expectations: Expectations) -> Iterator[UnmetExpectation]:
    """Yield the endpoint pairs that violate the `expect` section of the topology file.

    Endpoints that the section lists together must reach each other in every IP version that both use. Without
    a common IP version, they must reach each other over Ethernet. All other pairs must be isolated. Traffic
    through NAT is not checked.
    """
    expect = expectations.topology.expect
    if expect is None or not expect.checks_groups:
        return
    expected_pairs = {pair for group in expect.reachable for pair in permutations(group, 2)}
    verdicts: dict[tuple[int, int], tuple[int | None, int | None]] = {}
    for a, b in expectations.pairs():
        if expectations.site.ways.leaves_into(
            expectations.endpoints[a].network, expectations.endpoints[b].network
        ):
            continue  # Skip outbound NAT, which the topology file's `expect` section does not cover.
        classes = expectations.class_of[a], expectations.class_of[b]
        if classes not in verdicts:
            verdicts[classes] = _find_blocked_and_allowed(expectations, expectations.verdicts(a, b))
        blocked, allowed = verdicts[classes]
        traffic_index = blocked if (a, b) in expected_pairs else allowed
        if traffic_index is not None:
            yield UnmetExpectation(a, b, (a, b) in expected_pairs, traffic_index)


def _find_blocked_and_allowed(
    expectations: Expectations, verdicts: Sequence[Verdict]
) -> tuple[int | None, int | None]:
    """Return the indexes of one blocked and one allowed kind of traffic between two endpoints.

    An index is None if there is no match. Partial blocking is ignored: for example, IPv4 counts as blocked
    only if no IPv4 traffic gets through.
    """
    allowed = (number for number, verdict in enumerate(verdicts) if verdict.reaches)
    reached = next((number for number in allowed if expectations.traffic[number].way is not Way.NAT), None)
    versions: dict[int, list[int]] = {}
    for number, (traffic, verdict) in enumerate(zip(expectations.traffic, verdicts, strict=True)):
        if verdict.why is not Why.ADDRESS and not traffic.way:
            versions.setdefault(traffic.version, []).append(number)
    if len(versions) > 1:
        versions.pop(0, None)  # Ignore non-IP traffic if IPv4 or IPv6 can be tested.
    for numbers in versions.values():
        if not any(verdicts[number].reaches for number in numbers):
            return numbers[0], reached
    return None, reached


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
    numbers = [number for number, ends in enumerate(members) if ends]
    groups = tuple(
        EndpointsView(
            members=members[number],
            tenant=expectations.classes[number][0].tenant,
            network=expectations.classes[number][0].network,
            acls=expectations.classes[number][0].station.acls,
        )
        for number in numbers
    )
    source_classes = {expectations.class_of[end] for end in sources}
    target_classes = {expectations.class_of[end] for end in targets}
    return (
        groups,
        tuple(_build_cells(stored, expectations, numbers, source_classes, target_classes)),
        tuple(_traffic_view(kind, expectations.traffic) for kind in expectations.traffic),
    )


def _traffic_view(traffic: Traffic, kinds: Sequence[Traffic]) -> TrafficView:
    # For traffic on an indirect way, such as through NAT, list the same kind of traffic on the direct way.
    direct = [
        index
        for index, kind in enumerate(kinds)
        if traffic.way and not kind.way and kind.name == traffic.name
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
    stored: Stored, expectations: Expectations, numbers: Sequence[int], sources: Set[int], targets: Set[int]
) -> Iterator[CellView]:
    for index, a in enumerate(numbers):
        for to, b in enumerate(numbers):
            pair = next(expectations.pairs_of(a, b), None)
            if pair is None:
                continue
            verdicts = expectations.verdicts(*pair)
            if all(verdict.why in UNCONNECTED_REASONS for verdict in verdicts):
                continue
            lines = [decided_by(stored, expectations, pair, verdict) for verdict in verdicts]
            yield CellView(
                source=index,
                to=to,
                pairs=expectations.count(a, b),
                reaches=tuple(verdict.reaches for verdict in verdicts),
                why=tuple(verdict.why.value for verdict in verdicts),
                reasons=tuple(reason for reason, _ in lines),
                sources=tuple(line for _, line in lines),
                selected=a in sources and b in targets,
            )


def decided_by(
    stored: Stored, expectations: Expectations, pair: tuple[str, str], verdict: Verdict
) -> tuple[str, str | None]:
    """Return why a packet is allowed or blocked, and the 'file:line' of the responsible setting."""
    source, to = (expectations.endpoints[end] for end in pair)
    entity = deciding_entity(verdict, source, to)
    return explain_verdict(verdict, source, to), line_of(stored, entity, verdict.rule) if entity else None


def expectation_views(
    stored: Stored, expectations: Expectations, sources: Collection[str], targets: Collection[str]
) -> Iterator[DifferenceView]:
    """Report where a topology file's `expect` section contradicts the file's networks and ACLs.

    VMs that joined a network through libvirt are ignored, because the file does not declare them.
    """
    declared = stored.declared.endpoints().keys()
    for unmet in find_unmet_expectations(expectations):
        if unmet.source in declared & sources and unmet.to in declared & targets:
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
