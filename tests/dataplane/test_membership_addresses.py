"""Check which new addresses a member accepts, with a real database and TLS on the loopback device."""

from collections.abc import Iterator
from contextlib import ExitStack
from ipaddress import ip_address

import pytest

from tests.support.database.only_member import SUBNET, Member
from vswitchctl.cluster.database.known_members import KnownMembers
from vswitchctl.cluster.database.raft_addresses import replace_addresses
from vswitchctl.drivers.processes.intent_server import IntentServer
from vswitchctl.errors import Conflict, Forbidden, UserError
from vswitchctl.hosts.membership import decisions
from vswitchctl.hosts.membership.address_change import AddressChange
from vswitchctl.hosts.membership.client import request_grant
from vswitchctl.hosts.membership.messages import Grant
from vswitchctl.hosts.membership.setup import join_cluster
from vswitchctl.pki import authority, pem
from vswitchctl.settings import Settings


@pytest.fixture
def member() -> Iterator[Member]:
    """Return the member hv1 of a cluster with the ordinary hosts hv2 and hv3."""
    with ExitStack() as stack:
        member = Member(stack)
        for number in (2, 3):
            member.client(number).install(member.join(member.invite(f"hv{number}"), number))
        yield member


def report(member: Member, number: int, claimed: int = 0, source: int = 0) -> Grant:
    """Send the report of a host with its first certificate. `claimed` selects a new address."""
    client, request = member.client(number), member.request(f"hv{number}", number)
    location = member.contact.location.moved_to(ip_address(f"{SUBNET}.{claimed}")) if claimed else None
    request = request.changed(location=location, certificate=client.pki["hosts"].certificate.read_text())
    identity = client.identity_file, client.identity_key_file
    return request_grant(member.contact, request, *identity, f"{SUBNET}.{source or claimed or number}")


def certified(grant: Grant) -> set[str]:
    return {
        name for name in authority.subject_alt_names(pem.load(grant.certificates["hosts"])) if SUBNET in name
    }


def test_a_host_gets_a_certificate_only_for_its_newest_address(member: Member) -> None:
    assert certified(report(member, 2, claimed=20)) == {f"{SUBNET}.20"}
    assert certified(report(member, 2)) == {f"{SUBNET}.20"}
    assert certified(report(member, 2, claimed=2)) == {f"{SUBNET}.2"}


def test_a_host_cannot_claim_an_address_that_is_not_its_own(member: Member) -> None:
    before = member.store.read()
    with pytest.raises(Forbidden, match="not the address"):
        report(member, 2, claimed=20, source=2)
    for number in (1, 3):
        with pytest.raises(Forbidden, match=f"already has the host 'hv{number}'"):
            report(member, 2, claimed=number)
    assert member.store.read() == before


def test_the_former_address_of_a_member_is_free_only_after_all_hosts_have_followed(member: Member) -> None:
    for number in (30, 1):
        location = member.contact.location.moved_to(ip_address(f"{SUBNET}.{number}"))
        member.store.update(lambda roster, location=location: decisions.move_host(roster, "hv1", location))
    with pytest.raises(Forbidden, match="may still use it: hv3"):
        report(member, 2, claimed=30)
    report(member, 3)
    assert certified(report(member, 2, claimed=30)) == {f"{SUBNET}.30"}


def test_only_a_member_can_announce_an_address(member: Member) -> None:
    known, address = KnownMembers(member.pki.cluster), ip_address(f"{SUBNET}.40")
    for sender in ("hv2", ""):
        with pytest.raises(Conflict, match="only a member"):
            known.accept_announcement(sender, address)
    known.accept_announcement("hv1", address)
    assert known.hints() == {"hv1": address}


@pytest.mark.parametrize(
    ("address", "members", "reason"),
    [
        ("hv1", {}, "not the IP address"),
        ("::", {}, "not the IP address"),
        (f"{SUBNET}.9:6644", {}, "without a port"),
        ("192.0.2.99", {}, "does not have the address"),
        (f"{SUBNET}.2", {}, "already has the host 'hv2'"),
        (f"{SUBNET}.9", {"hv2": f"{SUBNET}.8"}, "has no member 'hv2'"),
        (f"{SUBNET}.9", {"hv1": f"{SUBNET}.8"}, "another address"),
    ],
)
def test_a_wrong_address_changes_nothing(member: Member, address: str, members: dict, reason: str) -> None:
    with pytest.raises(UserError, match=reason):
        AddressChange(member.settings, address, members).run(lambda: pytest.fail("the daemon was stopped"))
    assert IntentServer(member.settings).address() == member.contact.location.raft


def test_a_join_names_the_setting_that_has_the_old_address(member: Member) -> None:
    directory = member.directory / "hv4"
    settings = Settings(host="hv4", run_dir=directory, state_dir=directory, peer_listen="192.0.2.99")
    with pytest.raises(UserError, match=r"192\.0\.2\.99.*peer_listen.*--address"):
        join_cluster(settings, member.invite("hv4"), None, replace=True, stop_daemon=lambda: None)


def test_a_compacted_log_moves_and_a_damaged_log_stays_as_it_is(member: Member) -> None:
    server, before = IntentServer(member.settings), member.store.read()
    old, new = server.address(), f"ssl:{SUBNET}.9:6643"
    server.command("ovsdb-server/compact")
    server.down()
    intact = server.file.read_bytes()
    server.file.write_bytes(damaged := intact.replace(b"hv3", b"hv4"))
    with pytest.raises(UserError, match="damaged"):
        replace_addresses(server.file, {old: new})
    assert server.file.read_bytes() == damaged
    server.file.write_bytes(intact)
    replace_addresses(server.file, {old: new})
    server.up()
    status = server.command("cluster/status", "vswitchctl")
    assert f" at {new})" in status and old not in status
    assert member.store.read() == before
