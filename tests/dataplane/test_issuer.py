"""A member gives no credentials to a client that has only copied a request, or holds an old CA's key."""

from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from tests.support.database.only_member import Member
from vswitchctl.errors import Forbidden
from vswitchctl.hosts.membership.administration import Administration
from vswitchctl.hosts.membership.client import request_grant
from vswitchctl.hosts.membership.messages import Grant
from vswitchctl.pki import authority

pytestmark = pytest.mark.ci


@pytest.fixture
def member() -> Iterator[Member]:
    with ExitStack() as stack:
        yield Member(stack)


def test_the_repeated_join_of_a_new_member_gets_no_ca_key(member: Member) -> None:
    token = member.invite("hv2")
    member.join(token, 2)
    member.store.update(lambda roster: roster.with_member("hv2"))

    repeated = member.join(token, 2)
    assert list(repeated.certificates) == ["hosts"]
    assert not repeated.ca_keys

    client = member.client(2)
    identity = client.identity_file, client.identity_key_file
    assert request_grant(member.contact, member.request("hv2", 2), *identity).ca_keys


def adopt(member: Member, name: str, number: int) -> Grant:
    pki = member.client(number).pki["hosts"]
    authority.write_certificate_files(pki.path, authority.issue(member.pki, name))
    request = member.request(name, number).changed(action="adopt")
    return request_grant(member.contact, request, pki.certificate, pki.key)


def test_a_certificate_alone_registers_no_host_while_the_ca_is_replaced(member: Member) -> None:
    assert adopt(member, "hv2", 2).certificates
    Administration(member.settings).remove("hv2")
    with pytest.raises(Forbidden, match="needs an invitation"):
        adopt(member, "hv3", 3)
    assert "hv3" not in member.store.read().hosts
