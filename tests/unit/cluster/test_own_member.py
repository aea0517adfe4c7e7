"""What a host tells others of its database member, which they take for healthy."""

from dataclasses import dataclass

import pytest

from vswitchctl.cluster.database.own_member import CHECK_INTERVAL, RETRY_INTERVAL, LocalMemberMonitor
from vswitchctl.errors import Unreachable
from vswitchctl.model.views.database import ClusterView, MemberView

ADDRESS = "ssl:192.0.2.3:6643"


@dataclass
class Member:
    """Answers with `view`, or raises it."""

    view: ClusterView | Exception
    here: bool = True

    def status(self) -> ClusterView:
        if isinstance(self.view, Exception):
            raise self.view
        return self.view

    def maintain(self, view: ClusterView) -> None:
        pass


def view(**changed: object) -> ClusterView:
    """Of a healthy member beside one that is not reachable."""
    members = (
        MemberView(address=ADDRESS, id="0003", role="follower", reachable=True, here=True),
        MemberView(address="ssl:192.0.2.1:6643", id="0001", role="leader", reachable=False, here=False),
    )
    healthy = ClusterView(
        kind="cluster",
        state="cluster member",
        writable=True,
        members=members,
        size=9,
        file="/s/intent.db",
        free=2**30,
        schema_version="1.7.0",
    )
    return healthy.model_copy(update=changed)


@pytest.mark.parametrize(
    ("changed", "said"),
    [
        ({}, ""),
        ({"writable": False}, ""),
        ({"damage": "last log index is 45"}, f"member {ADDRESS} did not write all changes"),
        (
            {"state": "failed", "writable": False},
            f"member {ADDRESS} has failed: its server could not write to the database log",
        ),
        ({"free": 2**20}, "1.0 MiB are free on the disk that holds the database file /s/intent.db"),
    ],
)
def test_a_host_tells_the_faults_of_its_own_member_alone(changed: dict[str, object], said: str) -> None:
    own = LocalMemberMonitor(Member(view(**changed)))
    assert own.look() == CHECK_INTERVAL
    assert len(own.problems()) == bool(said)
    assert said in "".join(own.problems())


def test_a_member_whose_server_does_not_run_is_named_until_it_does() -> None:
    member = Member(Unreachable("no server starts with the log of this host's member", "join anew"))
    own = LocalMemberMonitor(member)
    assert own.look() == RETRY_INTERVAL
    assert own.problems() == ("no server starts with the log of this host's member",)
    member.view = view()
    own.look()
    assert own.problems() == ()


def test_a_host_without_a_member_asks_no_other() -> None:
    own = LocalMemberMonitor(Member(AssertionError("asked"), here=False))
    own.look()
    assert own.problems() == ()
