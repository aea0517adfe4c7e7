"""Decide whether a change may be stored although some of the topology's assertions do not hold."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping

from vswitchctl.diagnostics.verification.assertions.check import (
    INVALID_TOPOLOGY,
    assertion_issue,
    decide_assertions,
    decide_stored_assertions,
)
from vswitchctl.model.document.assertions import ASSERTION_KINDS, Selector
from vswitchctl.model.document.topology import Expect, PlacedAssertion, list_assertions
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.topology import Topology
from vswitchctl.topology.checks.assertions import check_assertion_names
from vswitchctl.topology.checks.subject import Issue, Subject


def assertion_issues(
    topology: Topology,
    sources: Mapping[str, str],
    stored: Stored,
    is_rollback: Callable[[], bool],
    *,
    is_valid: bool,
) -> Iterator[Issue]:
    """Yield an error for each assertion that a change breaks, and a warning for the others that do not hold.

    An assertion that already fails in the same way must not block the changes that repair it step by step.
    `is_valid` is false if the topology keeps a stored error, so that its behaviour is unknown.
    """
    invalid = dict.fromkeys(list_assertions(topology.expect), INVALID_TOPOLOGY)
    outcomes = decide_assertions(topology) if is_valid else invalid
    failed = {placed: outcome for placed, outcome in outcomes.items() if outcome.status != "holds"}
    if failed:
        former = decide_stored_assertions(stored.topology)
        tolerated = {(entry.text, outcome.status) for entry, outcome in former.items()}
        is_restored = is_rollback()
        for placed, outcome in failed.items():
            issue = assertion_issue(placed, outcome, sources)
            is_tolerated = is_restored or (placed.text, outcome.status) in tolerated
            yield issue._replace(severity="warning") if is_tolerated else issue
    if is_valid and stored.topology.expect and topology.expect is not stored.topology.expect:
        yield from _dropped_assertion_warnings(topology, sources, stored.topology)
    if is_valid and outcomes and topology.groups != stored.topology.groups:
        holding = [placed for placed, outcome in outcomes.items() if outcome.status == "holds"]
        yield from _edited_group_warnings(topology, sources, stored.topology, holding)


def _edited_group_warnings(
    topology: Topology, sources: Mapping[str, str], before: Topology, holding: list[PlacedAssertion]
) -> Iterator[Issue]:
    """Warn about each stored assertion that holds only because the change has edited its group."""
    edited = {name for name, group in before.groups.items() if topology.groups.get(name) != group}
    stored = {placed.text for placed in list_assertions(before.expect)}

    def with_former_group(selector: Selector) -> Selector:
        return (
            selector.model_copy(update={"group": f"former {selector.group}"})
            if selector.group in edited
            else selector
        )

    # Check each assertion again with the old members, which are added as groups named "former NAME".
    groups = {**topology.groups, **{f"former {name}": before.groups[name] for name in edited}}
    for placed in holding:
        if placed.text not in stored:
            continue
        sides = {key: with_former_group(getattr(placed.assertion, key)) for key in ("from", "to")}
        former = placed.assertion.model_copy(update=sides)
        if former == placed.assertion:
            continue
        variant = _with_only_assertions(topology, [placed._replace(assertion=former)])
        for _, reason in _find_broken(variant.model_copy(update={"groups": groups}), sources):
            message = f"the assertion '{placed.text}' holds only because its group changes: {reason}"
            yield Issue((), message, severity="warning")


def _dropped_assertion_warnings(
    topology: Topology, sources: Mapping[str, str], before: Topology
) -> Iterator[Issue]:
    """Warn about each stored assertion that the change both drops and breaks, as a rollback may do."""
    kept = {placed.text for placed in list_assertions(topology.expect)}
    dropped = [
        entry
        for entry in list_assertions(before.expect)
        if entry.text not in kept and _applies(entry, topology)
    ]
    for placed, reason in _find_broken(_with_only_assertions(topology, dropped), sources):
        message = f"the change drops the assertion '{placed.text}' and breaks it: {reason}"
        yield Issue((), message, severity="warning")


def _find_broken(topology: Topology, sources: Mapping[str, str]) -> Iterator[tuple[PlacedAssertion, str]]:
    """Yield each assertion that the topology breaks, with the explanation."""
    for placed, outcome in decide_assertions(topology).items():
        if outcome.status == "broken":
            yield placed, outcome.explain(sources)


def _applies(placed: PlacedAssertion, topology: Topology) -> bool:
    """Check whether the objects that an assertion names still exist."""
    return not any(check_assertion_names(Subject(_with_only_assertions(topology, [placed]))))


def _with_only_assertions(topology: Topology, assertions: list[PlacedAssertion]) -> Topology:
    lists: dict[str, object] = {
        kind: tuple(entry.assertion for entry in assertions if entry.kind == kind) for kind in ASSERTION_KINDS
    }
    return topology.model_copy(update={"expect": Expect().model_copy(update=lists)})
