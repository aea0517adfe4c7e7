"""Explain the expected verdicts, and compare them with the section `expect` of the file."""

from collections.abc import Iterable, Iterator, Sequence
from itertools import product
from typing import NamedTuple

from vswitchctl.diagnostics.verification.expectations import Expectations
from vswitchctl.diagnostics.verification.reasons import PairVerdict, Why, deciding_entity, explain_verdict
from vswitchctl.diagnostics.verification.undecided_pairs import known_verdicts
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.verify import DifferenceView
from vswitchctl.runtime.grouping import group_by
from vswitchctl.topology.queries.traffic_classes import Addressing, Traffic


class UnmetExpectation(NamedTuple):
    """Two endpoints whose connectivity differs from the `expect` section of the topology file.

    The field `expected` says whether the endpoints should be able to communicate. The field `traffic`
    is the index in `Expectations.traffic` of a kind of traffic that shows the difference.
    """

    source: str
    to: str
    expected: bool
    traffic: int


def find_unmet_expectations(
    expectations: Expectations, sources: Iterable[str], targets: Iterable[str]
) -> Iterator[UnmetExpectation]:
    """Yield the pairs of a source and a target that violate the `expect` section of the topology file.

    Endpoints that the section lists together must reach each other in every IP version that both use. Without
    a common IP version, they must reach each other over Ethernet. All other pairs must be isolated. Traffic
    through NAT is not checked, and traffic that a user's controller decides violates nothing.
    """
    expect = expectations.topology.expect
    if expect is None or not expect.checks_groups:
        return
    endpoints = expectations.endpoints
    # An endpoint is in at most one group, which `check_expectations` ensures.
    group_of = {end: number for number, group in enumerate(expect.reachable) for end in group}
    for (a, senders), (b, receivers) in product(
        expectations.by_class(sources).items(), expectations.by_class(targets).items()
    ):
        pair = next(expectations.pairs_of(a, b), None)
        if pair is None or expectations.site.ways.leaves_into(*(endpoints[end].network for end in pair)):
            continue
        verdicts = known_verdicts(expectations, *pair)
        blocked = _find_blocked(expectations.traffic, verdicts)
        allowed = _find_allowed(expectations.traffic, verdicts)
        by_group = group_by(receivers, group_of.get)
        for group, members in group_by(senders, group_of.get).items():
            for other_group, others in by_group.items():
                should_reach = group is not None and group == other_group
                counterexample = blocked if should_reach else allowed
                if counterexample is None:
                    continue
                for source, to in product(members, others):
                    if endpoints[source].node != endpoints[to].node:
                        yield UnmetExpectation(source, to, should_reach, counterexample)


def _find_allowed(kinds: Sequence[Traffic], verdicts: Sequence[PairVerdict]) -> int | None:
    """Return the index of the first kind of traffic that gets through without NAT, or None."""
    for index, verdict in enumerate(verdicts):
        if verdict.reaches and kinds[index].way is not Addressing.NAT:
            return index
    return None


def _find_blocked(kinds: Sequence[Traffic], verdicts: Sequence[PairVerdict]) -> int | None:
    """Return the index of a kind of direct traffic whose whole IP version is blocked, or None.

    Partial blocking is ignored: for example, IPv4 counts as blocked only if no IPv4 traffic gets through.
    """
    indexes_by_version: dict[int, list[int]] = {}
    for index, (traffic, verdict) in enumerate(zip(kinds, verdicts, strict=True)):
        if verdict.why is not Why.ADDRESS and traffic.way == Addressing.DIRECT:
            indexes_by_version.setdefault(traffic.version, []).append(index)
    if len(indexes_by_version) > 1:
        # Ignore non-IP traffic, which has the version 0, if IPv4 or IPv6 can be tested.
        indexes_by_version.pop(0, None)
    for indexes in indexes_by_version.values():
        if not any(verdicts[index].reaches or verdicts[index].is_left_open for index in indexes):
            return indexes[0]
    return None


def line_of(stored: Stored, entity: str, rule: int = 0) -> str | None:
    """Return the 'file:line' at which a rule is defined.

    If the rule's line is unknown, return the line of its parent object, such as the ACL.
    """
    return stored.sources.get(f"{entity}/{rule}") or stored.sources.get(entity)


def decided_by(
    stored: Stored, expectations: Expectations, pair: tuple[str, str], verdict: PairVerdict
) -> tuple[str, str | None]:
    """Return why a packet is allowed or blocked, and the 'file:line' of the responsible setting."""
    source, to = (expectations.endpoints[end] for end in pair)
    entity = deciding_entity(verdict, source, to)
    reason = explain_verdict(verdict, source, to)
    line = line_of(stored, entity, verdict.rule) if entity else None
    return reason, line


def expectation_views(
    stored: Stored, expectations: Expectations, sources: Iterable[str], targets: Iterable[str]
) -> Iterator[DifferenceView]:
    """Report where a topology file's `expect` section contradicts the file's networks and ACLs.

    VMs that joined a network through libvirt are ignored, because the file does not declare them.
    """
    declared = stored.declared.endpoints()
    selected = (filter(declared.__contains__, ends) for ends in (sources, targets))
    for unmet in sorted(find_unmet_expectations(expectations, *selected)):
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
