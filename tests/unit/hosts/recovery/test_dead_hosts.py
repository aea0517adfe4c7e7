"""A host is dead only if more than half of all members report that they see no sign of life."""

from functools import partial

import pytest

from vswitchctl.errors import NotFound, Unreachable
from vswitchctl.hosts.recovery.dead_hosts import count_votes
from vswitchctl.model.views.recovery import LivenessView

ERRORS = {"silent": Unreachable, "older": NotFound}


def observe(result: str) -> LivenessView:
    if result in ERRORS:
        raise ERRORS[result]("the request failed")
    return LivenessView(name="hv9", seen=result == "seen")


@pytest.mark.parametrize(
    ("results", "is_dead"),
    [
        ("unseen", True),
        ("unseen silent", False),
        ("unseen unseen silent", True),
        ("unseen unseen seen", True),
        ("unseen seen silent", False),
        ("unseen older silent", False),
        ("unseen unseen seen silent silent", False),
        ("unseen unseen unseen silent silent", True),
    ],
)
def test_the_majority_of_all_members_decides(results: str, is_dead: bool) -> None:
    members = {f"hv{number}": partial(observe, result) for number, result in enumerate(results.split())}
    assert count_votes(members).is_dead is is_dead
