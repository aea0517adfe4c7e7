"""API views of a reachability matrix. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from itertools import permutations
from typing import NamedTuple

from vswitchctl.diagnostics.verification.expected_matrix import (
    ExpectedMatrix,
    Verdict,
    Why,
    deciding_entity,
    in_words,
)
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.verify import CellView, DifferenceView, EndpointsView, TrafficView


class UnmetExpectation(NamedTuple):
    """expected: whether `expect` says that they exchange packets. traffic: the kind that shows otherwise."""

    source: str
    to: str
    expected: bool
    traffic: int


def surprises(implied: ExpectedMatrix) -> Iterator[UnmetExpectation]:
    """Pairs that contradict `expect`; none where the document has none.

    Pairs in a group exchange packets of some kind in every IP version that both have, without one frames;
    no other pair exchanges any, but by address translation to an outer network.
    """
    expect = implied.topology.expect
    if expect is None:
        return
    wanted = {pair for group in expect.reachable for pair in permutations(group, 2)}
    verdicts: dict[tuple[int, int], tuple[int | None, int | None]] = {}
    for a, b in implied.pairs():
        if implied.leaves(a, b):
            continue  # one way, by address translation
        classes = implied.class_of[a], implied.class_of[b]
        if classes not in verdicts:
            verdicts[classes] = _against(implied, implied.verdicts(a, b))
        missing, leaked = verdicts[classes]
        shown = missing if (a, b) in wanted else leaked
        if shown is not None:
            yield UnmetExpectation(a, b, (a, b) in wanted, shown)


def _against(implied: ExpectedMatrix, verdicts: Sequence[Verdict]) -> tuple[int | None, int | None]:
    """The kind of traffic that disproves that a pair is connected, and the one that proves it."""
    reached = next((number for number, verdict in enumerate(verdicts) if verdict.reaches), None)
    versions: dict[int, list[int]] = {}
    for number, (traffic, verdict) in enumerate(zip(implied.traffic, verdicts, strict=True)):
        if verdict.why is not Why.ADDRESS:
            versions.setdefault(traffic.version, []).append(number)
    if len(versions) > 1:
        versions.pop(0, None)  # frames count between those alone that have no IP version in common
    for numbers in versions.values():
        if not any(verdicts[number].reaches for number in numbers):
            return numbers[0], reached
    return None, reached


UNCONNECTED = frozenset({Why.TENANT, Why.ADDRESS})


def line_of(stored: Stored, entity: str, rule: int = 0) -> str | None:
    """'file:line' of a rule where that is known, else of its entity."""
    return stored.sources.get(f"{entity}/{rule}") or stored.sources.get(entity)


def matrix_views(
    stored: Stored, implied: ExpectedMatrix, sources: Sequence[str], targets: Sequence[str]
) -> tuple[tuple[EndpointsView, ...], tuple[CellView, ...], tuple[TrafficView, ...]]:
    """Groups, cells and kinds of traffic. Cells of tenants that no router connects are left out."""
    shown = {*sources, *targets}
    members = [
        tuple(endpoint.end for endpoint in group.members if endpoint.end in shown)
        for group in implied.classes
    ]
    numbers = [number for number, ends in enumerate(members) if ends]
    groups = tuple(
        EndpointsView(
            members=members[number],
            tenant=implied.classes[number].first.tenant,
            network=implied.classes[number].first.network,
            acls=implied.classes[number].first.acls,
        )
        for number in numbers
    )
    return groups, tuple(_cells(stored, implied, numbers)), tuple(map(_traffic_view, implied.traffic))


def _traffic_view(traffic: object) -> TrafficView:
    return TrafficView.model_validate(traffic, from_attributes=True)


def _cells(stored: Stored, implied: ExpectedMatrix, numbers: Sequence[int]) -> Iterator[CellView]:
    for index, a in enumerate(numbers):
        for to, b in enumerate(numbers):
            pair = next(implied.pairs_of(a, b), None)
            if pair is None:
                continue
            verdicts = implied.verdicts(*pair)
            if all(verdict.why in UNCONNECTED for verdict in verdicts):
                continue
            lines = [decided_by(stored, implied, pair, verdict) for verdict in verdicts]
            yield CellView(
                source=index,
                to=to,
                pairs=implied.count(a, b),
                reaches=tuple(verdict.reaches for verdict in verdicts),
                why=tuple(verdict.why.value for verdict in verdicts),
                reasons=tuple(reason for reason, _ in lines),
                sources=tuple(line for _, line in lines),
            )


def decided_by(
    stored: Stored, implied: ExpectedMatrix, pair: tuple[str, str], verdict: Verdict
) -> tuple[str, str | None]:
    """The reason in words, and its line in the file."""
    source, to = implied.endpoints[pair[0]], implied.endpoints[pair[1]]
    entity = deciding_entity(verdict, source, to)
    return in_words(verdict, source, to), line_of(stored, entity, verdict.rule) if entity else None


def expectation_views(
    stored: Stored, implied: ExpectedMatrix, sources: Collection[str], targets: Collection[str]
) -> Iterator[DifferenceView]:
    """Where `expect` says otherwise than the rest of the document, which knows no members."""
    declared = stored.declared.endpoints().keys()
    for surprise in surprises(implied):
        if surprise.source in declared & sources and surprise.to in declared & targets:
            pair = surprise.source, surprise.to
            verdict = implied.verdicts(*pair)[surprise.traffic]
            reason, line = decided_by(stored, implied, pair, verdict)
            yield DifferenceView(
                source=surprise.source,
                to=surprise.to,
                traffic=implied.traffic[surprise.traffic].text,
                expected=verdict.reaches,
                reason=reason,
                line=line,
                shown_by="expect",
                found=(
                    "according to the key `expect` in the topology, the source must be able to reach the "
                    "destination"
                )
                if surprise.expected
                else "the topology's key `expect` says that the two endpoints exchange no traffic",
            )
