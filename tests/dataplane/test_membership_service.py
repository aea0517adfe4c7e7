"""Check whom the membership service admits, with a real database and TLS on the loopback device."""

from __future__ import annotations

import os
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from ipaddress import ip_address
from pathlib import Path
from unittest.mock import patch

import pytest

from vswitchctl.drivers.processes.intent_server import IntentServer
from vswitchctl.errors import Forbidden, Unreachable
from vswitchctl.membership.administration import Administration
from vswitchctl.membership.agent import Agent
from vswitchctl.membership.client import request_grant, request_join
from vswitchctl.membership.coordinator import Coordinator
from vswitchctl.membership.credentials import Credentials
from vswitchctl.membership.join_token import JoinToken
from vswitchctl.membership.messages import Grant, Request
from vswitchctl.membership.records import Contact, Location
from vswitchctl.membership.server import MAX_JOIN_BURST, MembershipServer
from vswitchctl.membership.setup import create_cluster
from vswitchctl.membership.store import RosterStore
from vswitchctl.pki import authority, pem
from vswitchctl.pki.directory import Directory
from vswitchctl.settings import Settings

pytestmark = pytest.mark.default

SUBNET = "127.66.45"


class Member:
    """The only member of a cluster. Each client has a number, which selects its address and its keys."""

    def __init__(self, stack: ExitStack, ca_days: int) -> None:
        self.directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        stack.enter_context(patch.dict(os.environ, VSWITCHCTL_CONFIG=str(self.directory / "conf")))
        settings = Settings(host="hv1", run_dir=self.directory / "run", state_dir=self.directory / "state")
        self.pki = Directory(settings.pki_dir)
        authority.init(self.pki, ca_days)
        stack.callback(IntentServer(settings).down)
        self.settings = create_cluster(settings, f"{SUBNET}.1")
        self.store = RosterStore(settings)
        self.contact = self.store.read().contacts["hv1"]
        service, credentials = self.contact.location.service, Credentials(settings.pki_dir)
        stack.enter_context(closing(MembershipServer(service, self.store, credentials, lambda: None)))

    def invite(self, name: str, seconds: int = 600) -> JoinToken:
        return Administration(self.settings).invite(name, int(time.time()) + seconds, eligible=False)

    def client(self, number: int) -> Credentials:
        return Credentials(self.directory / str(number))

    def request(self, name: str, number: int) -> Request:
        location = Location(ip=ip_address(f"{SUBNET}.{number}"), peer_port=6644, relay_port=6641)
        contact = Contact(location=location, identity=self.client(number).identity(name))
        return Request(
            action="sync", host=name, contact=contact, public_keys=self.client(number).public_keys()
        )

    def join(self, token: JoinToken, number: int, source: int = 0) -> Grant:
        request = self.request(token.host, number).changed(action="join", secret=token.secret)
        return request_join(token, request, f"{SUBNET}.{source or number}")


@pytest.fixture
def member(request: pytest.FixtureRequest) -> Iterator[Member]:
    with ExitStack() as stack:
        yield Member(stack, getattr(request, "param", authority.CA_DAYS))


def test_bad_tokens_are_refused_and_logged(member: Member, caplog: pytest.LogCaptureFixture) -> None:
    replaced, token, withdrawn = member.invite("hv2"), member.invite("hv2"), member.invite("hv3")
    Administration(member.settings).withdraw("hv3")
    refusals = (
        (replaced, "token is wrong"),
        (withdrawn, "token is wrong"),
        (member.invite("hv4", seconds=0), "token expired"),
        (token._replace(host="hv4"), "token is wrong"),
    )
    for number, (bad_token, reason) in enumerate(refusals, 10):
        with pytest.raises(Forbidden, match=reason):
            member.join(bad_token, number)
        assert f"from={SUBNET}.{number} refused: the {reason}" in caplog.text
        assert bad_token.secret not in caplog.text
    with pytest.raises(Forbidden, match="fingerprint"):
        member.join(token._replace(fingerprint="0" * 64), 2)
    with pytest.raises(Forbidden, match="not the address"):
        member.join(token, 2, source=3)
    with pytest.raises(Forbidden, match="already has the host 'hv1'"):
        member.join(token, 1)
    assert list(member.store.read().hosts) == ["hv1"]


def test_attempts_are_limited_for_each_address(member: Member) -> None:
    token = member.invite("hv2")
    with pytest.raises(Forbidden, match="too many attempts"):
        for _ in range(2 * MAX_JOIN_BURST):
            member.join(token, 2)  # The same host may repeat its request.
    assert member.join(member.invite("hv3"), 3).certificates


def test_only_one_of_several_hosts_can_use_a_token(member: Member) -> None:
    token = member.invite("hv2")
    with ThreadPoolExecutor(6) as threads:
        attempts = [threads.submit(member.join, token, number) for number in range(2, 8)]
    errors = [str(attempt.exception()) for attempt in attempts if attempt.exception()]
    assert len(errors) == 5 and all("already been used" in error for error in errors), errors


def test_a_server_without_a_member_certificate_does_not_receive_the_secret(member: Member) -> None:
    authority.write_certificate_files(member.pki.members.path, authority.issue(member.pki, "hv1"))
    with pytest.raises(Unreachable, match="certificate verify failed"):
        member.join(member.invite("hv2"), 2)


def test_an_ordinary_host_gets_only_its_own_host_certificate(member: Member) -> None:
    client, request = member.client(2), member.request("hv2", 2)
    client.install(member.join(member.invite("hv2"), 2))
    identity = client.identity_file, client.identity_key_file
    grant = request_grant(member.contact, request.changed(serving=True), *identity)
    assert (list(grant.certificates), grant.ca_keys) == (["hosts"], {})
    with pytest.raises(Forbidden, match="not the identity of host 'hv1'"):
        request_grant(member.contact, request.changed(host="hv1"), *identity)
    Administration(member.settings).remove("hv2")
    grant = request_grant(member.contact, request, *identity)
    assert grant.is_removed and not grant.certificates
    pki = client.pki["hosts"]
    for name, reason in (("hv2", "needs an invitation"), ("hv3", "not a current certificate")):
        adoption = member.request(name, 3).changed(action="adopt")
        with pytest.raises(Forbidden, match=reason):
            request_grant(member.contact, adoption, pki.certificate, pki.key)


def test_an_expired_certificate_is_renewed_with_its_names(member: Member) -> None:
    expired = authority.issue(member.pki, "hv1", ["api.example.org"], days=0)
    authority.write_certificate_files(member.pki.path, expired)
    Agent(member.settings, lambda: False).sync(member.store.read().cluster, may_register=False)
    certificate = member.pki.certificate.read_text()
    assert pem.days_left(certificate) == authority.HOST_CERTIFICATE_DAYS - 1
    assert "api.example.org" in authority.subject_alt_names(pem.load(certificate))


@pytest.mark.parametrize("member", [30], indirect=True)
def test_a_ca_is_replaced_before_it_expires(member: Member) -> None:
    agent, coordinator = Agent(member.settings, lambda: False), Coordinator(member.settings)
    for _ in range(10):
        coordinator.run()
        agent.sync(member.store.read().cluster, may_register=False)
    ca = member.pki.ca.read_text()
    assert ca.count("BEGIN CERTIFICATE") == 1 and pem.days_left(ca) == authority.CA_DAYS - 1
    assert pem.is_issued_by(member.pki.certificate.read_text(), ca)
