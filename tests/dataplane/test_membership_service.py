"""Check whom the membership service admits, with a real database and TLS on the loopback device."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from tests.support.database.only_member import SUBNET, Member
from vswitchctl.errors import Forbidden, Unreachable
from vswitchctl.hosts.membership.administration import Administration
from vswitchctl.hosts.membership.agent import Agent
from vswitchctl.hosts.membership.client import request_grant
from vswitchctl.hosts.membership.coordinator import Coordinator
from vswitchctl.hosts.membership.server import MAX_JOIN_BURST
from vswitchctl.pki import authority, pem

pytestmark = pytest.mark.ci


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
