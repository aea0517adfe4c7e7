"""Addresses of databases, and what a server says of its cluster."""

import pytest
from pydantic import ValidationError

from vswitchctl.cluster.database.status_text import parse_status
from vswitchctl.errors import InternalError, UserError
from vswitchctl.model.document.ovsdb_addresses import check_private_way, hosts_of, member_address
from vswitchctl.settings import Settings


@pytest.mark.parametrize(
    ("written", "meant"),
    [
        ("192.0.2.1", "ssl:192.0.2.1:6643"),
        ("192.0.2.1:7000", "ssl:192.0.2.1:7000"),
        ("ssl:192.0.2.1", "ssl:192.0.2.1:6643"),
        ("tcp:127.0.0.1:7000", "tcp:127.0.0.1:7000"),
        ("2001:db8::1", "ssl:[2001:db8::1]:6643"),
        ("ssl:[2001:db8::1]:7000", "ssl:[2001:db8::1]:7000"),
        ("tcp:[::1]", "tcp:[::1]:6643"),
    ],
)
def test_addresses_of_members(written: str, meant: str) -> None:
    assert str(member_address(written)) == meant
    assert str(member_address(meant)) == meant


@pytest.mark.parametrize(
    "written",
    ["", "hv1", "192.0.2", "0.0.0.0", "192.0.2.1:", "192.0.2.1:0", "192.0.2.1:70000", "unix:/x", "[::1"],
)
def test_what_is_no_address_of_a_member(written: str) -> None:
    with pytest.raises(UserError, match="is not a valid address for a cluster member"):
        member_address(written)


@pytest.mark.parametrize("remote", ["tcp:192.0.2.1:6641", "tcp:[2001:db8::1]:6641", "tcp:hv1:6641"])
def test_nothing_leaves_the_machine_unencrypted(remote: str) -> None:
    with pytest.raises(UserError, match="would send unencrypted data"):
        check_private_way(remote)
    with pytest.raises(ValidationError, match="would send unencrypted data"):
        Settings(intent_remote=f"ssl:192.0.2.9:6641,{remote}")


def test_what_stays_or_is_encrypted_may_go() -> None:
    remotes = ["tcp:127.0.0.2:6641", "tcp:[::1]:6641", "ssl:192.0.2.1:6641", "unix:/run/x"]
    for remote in remotes:
        check_private_way(remote)
    assert hosts_of("ssl:192.0.2.1:6641,ssl:[2001:db8::2]:6641") == ["192.0.2.1", "2001:db8::2"]


STATUS = """9630
Name: vswitchctl
Cluster ID: af5f (af5f0b35-aaac-4e75-b853-eae25986d98e)
Server ID: 9630 (9630d4a7-e92f-4c6b-a409-5f7ef0682a74)
Address: ssl:192.0.2.10:6643
Status: {status}
Role: {role}
Term: 5
Leader: {leader}
Vote: self

Last Election started 1170 ms ago, reason: timeout
Election timer: 1000
Log: [2, 6]
Entries not yet committed: 0
Entries not yet applied: 0
Connections: (->0000) ->6138 <-6138
Disconnections: 2
Servers:
    6138 (6138 at ssl:192.0.2.9:6643){heard}
    70e6 (70e6 at ssl:192.0.2.11:6643) last msg 10638 ms ago
    9630 (9630 at ssl:192.0.2.10:6643) (self) (voted for 9630)
"""
"""As ovsdb-server 3.1 prints it."""


@pytest.mark.parametrize(
    ("role", "leader", "heard", "there"),
    [
        ("candidate", "unknown", " last msg 6118 ms ago", False),
        ("follower", "6138", " last msg 90 ms ago", True),
        ("follower", "6138", " last msg 2001 ms ago", False),
        ("follower", "70e6", "", True),
        ("leader", "self", " next_index=6 match_index=5 last msg 89 ms ago", True),
        ("leader", "self", " next_index=6 match_index=5 last msg 4607 ms ago", False),
    ],
)
def test_who_is_there(role: str, leader: str, heard: str, there: bool) -> None:
    found = parse_status(STATUS.format(status="cluster member", role=role, leader=leader, heard=heard))
    assert (found.role, found.term, found.entries, found.state) == (role, 5, 4, "cluster member")
    assert [member.address for member in found.members] == [
        f"ssl:192.0.2.{last}:6643" for last in (9, 10, 11)
    ]
    assert [member.reachable for member in found.members] == [there, True, False]
    assert [member.here for member in found.members] == [False, True, False]
    leaders = {"self": "ssl:192.0.2.10:6643", "6138": "ssl:192.0.2.9:6643", "70e6": "ssl:192.0.2.11:6643"}
    assert found.leader == leaders.get(leader, "")


def test_a_leader_knows_how_far_members_are_behind() -> None:
    heard = " next_index=3 match_index=2 last msg 89 ms ago"
    found = parse_status(STATUS.format(status="cluster member", role="leader", leader="self", heard=heard))
    assert [member.behind for member in found.members] == [3, 0, 0]


def test_a_timer_that_is_being_changed_has_its_old_value() -> None:
    text = STATUS.format(status="cluster member", role="leader", leader="self", heard=" last msg 89 ms ago")
    assert (
        parse_status(text.replace("timer: 1000", "timer: 1000 (changing to 2000)")).election_timer_ms == 1000
    )


def test_another_form_is_noticed() -> None:
    with pytest.raises(
        InternalError, match="cannot parse the output of the ovsdb-server command cluster/status"
    ):
        parse_status("Name: vswitchctl\n")
