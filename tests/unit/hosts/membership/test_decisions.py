"""Check the choice of members and the steps of a CA rotation."""

from ipaddress import ip_address

import pytest

from vswitchctl.cluster.database.records import (
    CA_KINDS,
    ClusterRecord,
    Contact,
    HostRecord,
    Invitation,
    Location,
    Roster,
    Trust,
)
from vswitchctl.hosts.membership import decisions


def build_roster(roles: str) -> Roster:
    """Build the hosts hv1, hv2 and so on. 'm' is a member, 'e' an eligible host, and '-' any other host."""
    trust = {kind: Trust(accepted=("old",), signer="old") for kind in CA_KINDS}
    roster = Roster(ClusterRecord(members={}, trust=trust), {})
    for number, role in enumerate(roles, 1):
        location = Location(ip=ip_address(f"192.0.2.{number}"), peer_port=6644, relay_port=6641)
        host = HostRecord(contact=Contact(location=location, identity=""), eligible=role == "e", step=1)
        roster = roster.with_host(f"hv{number}", host)
        if role == "m":
            roster = roster.with_member(f"hv{number}")
    return roster


def confirm_and_continue(roster: Roster, *names: str, is_overdue: bool = False) -> Roster:
    for name in names:
        roster = roster.with_host(name, roster.hosts[name].changed(step=roster.cluster.step))
    addresses = [member.location.raft for member in roster.cluster.members.values()]
    return decisions.continue_rotation(roster, addresses, is_overdue=is_overdue)


@pytest.mark.parametrize(
    ("roles", "stopped", "members"),
    [
        ("me--", "", "1"),
        ("me-e", "", "124"),
        ("mee", "hv2", "1"),
        ("mmee", "hv3", "124"),
        ("mmme", "", "123"),
        ("mmmeeee", "", "12345"),
        ("mmmmmee", "", "12345"),
    ],
)
def test_only_running_eligible_hosts_are_promoted(roles: str, stopped: str, members: str) -> None:
    roster = decisions.promote(build_roster(roles), lambda name: name != stopped)
    assert list(roster.cluster.members) == [f"hv{number}" for number in members]


def test_the_removal_of_a_former_member_replaces_both_cas_and_cancels_invitations() -> None:
    roster = decisions.demote(build_roster("mmmm-"), leader="ssl:192.0.2.4:6643")
    assert list(roster.cluster.members) == ["hv1", "hv2", "hv4"]
    roster = roster.with_invitation("hv9", Invitation(digest="", expires=0, eligible=False))
    for name, member_cas, invited in (("hv5", ("old",), ["hv9"]), ("hv3", ("old", "new"), [])):
        after = decisions.remove_host(roster, name, lambda: "new")
        assert after.cluster.trust["hosts"].accepted == ("old", "new")
        assert after.cluster.trust["members"].accepted == member_cas
        assert list(after.invitations) == invited


def test_a_step_waits_for_all_hosts_and_never_skips_a_majority_of_members() -> None:
    roster = decisions.remove_host(build_roster("mmm--"), "hv5", lambda: "new")
    assert confirm_and_continue(roster, "hv1", "hv2", "hv3").cluster.rotation == "accept"
    assert confirm_and_continue(roster, "hv1", "hv4", is_overdue=True).cluster.rotation == "accept"
    assert confirm_and_continue(roster, "hv1", "hv2", is_overdue=True).cluster.rotation == "sign"


def test_half_of_the_members_cannot_end_an_overdue_step() -> None:
    roster = decisions.remove_host(build_roster("mmmmm"), "hv5", lambda: "new")
    assert confirm_and_continue(roster, "hv1", "hv2", is_overdue=True).cluster.rotation == "accept"
    assert confirm_and_continue(roster, "hv1", "hv2", "hv3", is_overdue=True).cluster.rotation == "sign"


def test_the_removal_of_a_host_without_a_record_replaces_both_cas() -> None:
    roster = decisions.remove_host(build_roster("mmm"), "manual", lambda: "new")
    assert [trust.accepted for trust in roster.cluster.trust.values()] == [("old", "new")] * 2


def test_a_second_removal_during_a_rotation_retires_all_earlier_cas() -> None:
    roster = decisions.remove_host(build_roster("mmm-"), "hv3", lambda: "second")
    roster = decisions.remove_host(roster, "hv4", lambda: "third")
    for _ in range(3):
        roster = confirm_and_continue(roster, "hv1", "hv2")
    assert roster.cluster.rotation == ""
    assert list(roster.cluster.trust.values()) == [Trust(accepted=("third",), signer="third")] * 2
