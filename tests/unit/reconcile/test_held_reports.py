"""An edit whose host settings follow at once is reported only once, and no other status is held back."""

from dataclasses import replace

import pytest

from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.resources import Owner
from vswitchctl.reconcile.held_reports import HOLD_SECONDS, HeldReports
from vswitchctl.reconcile.passes import Outcome

BRIDGE = Owner("site", Section.NODES.id("br"))
OLD = Outcome(1, verified=True, failures={}, pending={})
WAITING = Outcome(2, verified=False, failures={}, pending={BRIDGE: "waits"}, lacks_only_settings=True)
DONE = replace(OLD, generation=2)


def reported(*passes: tuple[float, Outcome], first: Outcome | None = OLD) -> list[Outcome]:
    """Return the outcomes that are reported, of passes that end at the given times."""
    held = HeldReports()
    before = {} if first is None else {"site": first}
    outcomes = []
    for now, outcome in passes:
        after = {"site": outcome}
        if held.update(before, after, now):
            assert now < held.next_due <= now + HOLD_SECONDS
        else:
            assert held.next_due is None
            outcomes.append(outcome)
        before = after
    return outcomes


def test_settings_that_follow_at_once_cost_no_further_report():
    assert reported((0, WAITING), (0.01, WAITING), (0.02, DONE)) == [DONE]


def test_slow_settings_are_reported_even_if_edits_keep_coming():
    third = replace(WAITING, generation=3)
    fourth = replace(WAITING, generation=4)
    assert reported((0, WAITING), (HOLD_SECONDS / 2, third), (HOLD_SECONDS, fourth)) == [fourth]


@pytest.mark.parametrize(
    "outcome", [replace(WAITING, failures={BRIDGE: "failed"}), replace(WAITING, lacks_only_settings=False)]
)
def test_a_failure_or_a_missing_device_is_reported_at_once(outcome):
    assert reported((0, outcome)) == [outcome]


@pytest.mark.parametrize("first", [None, DONE, replace(OLD, generation=0, gone=True)])
def test_nothing_is_held_if_the_stored_report_may_call_this_generation_in_sync(first):
    assert reported((0, WAITING), first=first) == [WAITING]
