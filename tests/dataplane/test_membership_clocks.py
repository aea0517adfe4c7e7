"""Check that a wrong clock is named, and that the certificates which it has dated are renewed.

The tests shift the clock that one module sees. OpenSSL always sees the real time.
"""

import re
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import patch

import pytest

from tests.support.database.only_member import SUBNET, Member
from tests.support.waiting import until
from vswitchctl.diagnostics.doctor.certificates import certificate_faults
from vswitchctl.drivers.ovsidl import Identity
from vswitchctl.errors import Forbidden, Unreachable, UserError
from vswitchctl.hosts.membership import server, worker
from vswitchctl.hosts.membership.agent import Agent
from vswitchctl.hosts.membership.client import request_grant
from vswitchctl.hosts.membership.credentials import Credentials
from vswitchctl.hosts.membership.setup import join_cluster
from vswitchctl.hosts.membership.store import RosterStore
from vswitchctl.pki import authority, pem
from vswitchctl.pki.directory import Directory
from vswitchctl.settings import Settings

YEAR = timedelta(days=365)


@contextmanager
def signing_clock(shift: timedelta) -> Iterator[None]:
    """Date all new certificates by a wrong clock. As in release 0.8.0, this includes CAs and identities."""
    now = datetime.now(UTC) + shift
    with patch.multiple(authority, datetime=SimpleNamespace(now=lambda _: now), FIXED_START=now):
        yield


@pytest.fixture
def member() -> Iterator[Member]:
    with ExitStack() as stack:
        yield Member(stack)


def second_host(member: Member) -> Settings:
    return Settings(host="hv2", run_dir=member.directory / "run2", state_dir=member.directory / "state2")


def join(member: Member) -> Settings:
    token, address = member.invite("hv2"), f"{SUBNET}.2"
    return join_cluster(second_host(member), token, address, replace=False, stop_daemon=lambda: None)


def sync(member: Member, settings: Settings) -> None:
    Agent(settings, lambda: False).sync(member.store.read().cluster, may_register=False)


def not_valid_yet(settings: Settings) -> set[str]:
    """Return the files that `doctor` reports as not valid yet."""
    return {
        str(fact.path.relative_to(settings.pki_dir))
        for fact in authority.certificate_facts(settings)
        for fault in certificate_faults(fact, time.time())
        if fault.severity == "down" and "is not valid before" in fault.reason
    }


def read_database(settings: Settings, relay: str) -> list[str]:
    with Identity(settings.pki_dir).shown():
        return list(RosterStore(settings, relay).read().hosts)


@pytest.mark.parametrize("hours", [-2, -1, 1, 2])
def test_a_join_with_a_wrong_clock_names_both_times_and_keeps_the_token(member: Member, hours: int) -> None:
    token = member.invite("hv2")
    clock = SimpleNamespace(time=lambda: time.time() + 3600 * hours)
    with patch.object(server, "time", clock), pytest.raises(UserError, match="clocks differ") as caught:
        member.join(token, 2)
    own, other = map(datetime.fromisoformat, re.findall(r"has (\S+ \S+) UTC", str(caught.value)))
    assert round((other - own) / timedelta(hours=1)) == hours
    assert member.join(token, 3).certificates


@pytest.mark.parametrize("shift", [YEAR, -2 * YEAR])
def test_a_certificate_from_a_wrong_clock_is_not_installed(member: Member, shift: timedelta) -> None:
    expired = authority.issue(member.pki, "hv1", days=0)
    authority.write_certificate_files(member.pki.path, expired)
    with signing_clock(shift):
        with pytest.raises(Unreachable, match=r"is valid from .* but the clock of this host has"):
            sync(member, member.settings)
        with pytest.raises(UserError, match=r"is valid from .* but the clock of this host has"):
            join(member)
    assert member.pki.certificate.read_bytes() == expired.certificate
    assert not Directory(second_host(member).pki_dir).certificate.exists()


def test_every_kind_of_certificate_from_the_future_is_reported_and_renewed() -> None:
    with ExitStack() as stack:
        # The check of the certificates must not notice the wrong clock while the cluster is created.
        with signing_clock(YEAR), patch.object(Identity, "check", Identity.context):
            member = Member(stack)
        settings, before = member.settings, member.store.read().cluster
        files = {"ca.crt", "host.crt", "database/ca.crt", "database/host.crt", "cluster/identity.crt"}
        assert not_valid_yet(settings) == files
        with pytest.raises(UserError, match="is not valid before"):
            Identity(settings.pki_dir).check()
        sync(member, settings)
        assert not_valid_yet(settings) == set()
        assert member.store.read().cluster.trust == before.trust
        second = join(member)
        assert read_database(second, member.contact.location.relay) == ["hv1", "hv2"]
        # A host that has missed the renewal still recognizes the member.
        ca = Directory(second.pki_dir).ca.read_text()
        Agent(second, lambda: False).sync(before, may_register=False)
        assert Directory(second.pki_dir).ca.read_text() == ca


def test_a_host_renews_its_identity_although_it_has_lost_a_reply(member: Member) -> None:
    with patch.object(authority, "FIXED_START", datetime.now(UTC) + timedelta(hours=2)):
        second = join(member)
    credentials = Credentials(second.pki_dir)
    identity, draft = (
        (credentials.identity_file, credentials.identity_key_file),
        credentials.draft_identity("hv2"),
    )
    assert draft and not_valid_yet(second) == {"cluster/identity.crt"}
    request = member.request("hv2", 2)
    with pytest.raises(Forbidden, match="does not have the key"):
        request_grant(member.contact, request.changed(identity=member.client(2).identity("hv2")), *identity)
    request_grant(member.contact, request.changed(identity=draft.read_text()), *identity)
    sync(member, second)
    assert not_valid_yet(second) == set()
    assert member.store.read().contacts["hv2"].identity == credentials.identity_file.read_text()


def test_the_daemon_renews_its_certificate_when_the_clock_is_corrected(member: Member) -> None:
    member.service.close()
    database = cast(Any, SimpleNamespace(connected=True, cluster_record=lambda: ""))
    clock = SimpleNamespace(time=lambda: time.time() + YEAR.total_seconds(), monotonic=time.monotonic)
    with (
        patch.object(worker, "time", clock),
        closing(worker.MembershipWorker(member.settings, database)) as it,
    ):
        it.start()
        until(lambda: it._is_synced, "the worker has contacted the member")
        with signing_clock(YEAR):
            authority.rotate(member.pki, "hv1")
        assert not_valid_yet(member.settings) == {"host.crt"}
        clock.time = time.time
        until(lambda: not not_valid_yet(member.settings), "the certificate is renewed")


def test_an_expired_certificate_cannot_register_a_host(member: Member) -> None:
    pki = member.client(2).pki["hosts"]
    with signing_clock(-2 * YEAR):
        authority.write_certificate_files(pki.path, authority.issue(member.pki, "hv2"))
    with pytest.raises(Forbidden, match="not a current certificate"):
        request_grant(
            member.contact, member.request("hv2", 2).changed(action="adopt"), pki.certificate, pki.key
        )


def test_a_server_with_another_identity_receives_no_request(member: Member) -> None:
    client = member.client(2)
    client.install(member.join(member.invite("hv2"), 2))
    other = member.contact.changed(identity=pem.create_identity(pem.create_key(), "hv1"))
    with pytest.raises(Unreachable, match="does not have the identity"):
        request_grant(other, member.request("hv2", 2), client.identity_file, client.identity_key_file)
