"""The members take turns to restart their servers after an update."""

from itertools import pairwise

import pytest

from vswitchctl.cluster.database.server_update import can_spare_this_member, seconds_until_turn
from vswitchctl.model.views.database import ClusterView, MemberView


def view(count: int, here: int = 0, missing: int = 0) -> ClusterView:
    members = tuple(
        MemberView(
            address=f"ssl:192.0.2.{n}:6643",
            id=str(n),
            role="follower",
            reachable=n < count - missing,
            here=n == here,
        )
        for n in range(count)
    )
    return ClusterView(
        kind="cluster", state="", writable=True, members=members, size=0, schema_version="1.0.0"
    )


@pytest.mark.parametrize(
    ("count", "missing", "expected"),
    [(0, 0, True), (1, 0, True), (2, 0, False), (3, 0, True), (3, 1, False), (5, 1, True), (5, 2, False)],
)
def test_a_member_is_spared_only_if_a_majority_remains(count: int, missing: int, expected: bool) -> None:
    assert can_spare_this_member(view(count, missing=missing)) is expected


@pytest.mark.parametrize("count", [3, 5])
@pytest.mark.parametrize("now", range(1000, 1050, 3))
def test_members_that_are_updated_together_restart_apart(count: int, now: int) -> None:
    views = [view(count, here) for here in range(count)]
    starts = [now + seconds_until_turn(one, now) for one in views]
    assert [seconds_until_turn(one, start) for one, start in zip(views, starts, strict=True)] == [0] * count
    assert min(later - earlier for earlier, later in pairwise(sorted(starts))) >= 7
