"""A write takes effect at most once, and succeeds only with a majority."""

from contextlib import closing

import pytest

from tests.support.database.clients import Client, acl, connect, lans
from tests.support.database.cluster_hosts import hosts, unite
from tests.support.database.intent_server import unclustered_server
from tests.support.database.lossy_link import lossy_link
from tests.support.waiting import until
from vswitchctl.errors import NotFound, Unreachable
from vswitchctl.intent.topologies.write_log import LOG_LENGTH
from vswitchctl.model.state.intent import PolicyChange
from vswitchctl.model.views.tokens import Role, StoredToken
from vswitchctl.runtime.time_scale import scaled

__all__ = ["connect"]

pytestmark = pytest.mark.ci

server = unclustered_server


@pytest.fixture
def link(server):
    with lossy_link(server.remote) as made:
        yield made


@pytest.fixture
def other(connect):
    """A client with a sound connection, which has stored the ACL web with port 1 in generation 2."""
    client = connect(host="hv2")
    client.write(lans("l"), {})
    client.write_policy("l", acl("web", 1))
    return client


@pytest.fixture
def unlucky(connect, link, other):
    return connect(remote=link.remote)


def ports(client):
    return client.read()["l"].topology.acls["web"][0].ports


@pytest.mark.parametrize("expected", [None, 2])
def test_a_write_whose_reply_is_lost_does_not_undo_a_later_write(link, unlucky, other, expected):
    link.lose_reply(lambda: other.write_policy("l", acl("web", 3)))
    assert unlucky.write_policy("l", acl("web", 2), expected_generation=expected).generation == 3
    assert unlucky.read()["l"].generation == 4
    assert ports(unlucky) == acl("web", 3).value[0].ports


def test_a_removal_whose_reply_is_lost_is_not_reported_as_refused(link, unlucky):
    link.lose_reply()
    assert unlucky.write_policy("l", PolicyChange("acls", "web", None)).generation == 3


def test_a_write_that_is_cancelled_after_it_was_stored_succeeds_once(link, unlucky):
    link.cancel_request()
    assert unlucky.write_policy("l", PolicyChange("acls", "web", None)).generation == 3


def test_the_outcome_of_a_cancelled_write_is_unknown_until_the_server_reports_it(link, connect, other):
    unlucky = connect(remote=link.remote, timeout=scaled(1))
    link.cancel_delayed_request()
    with pytest.raises(Unreachable, match="It is unknown whether the change was stored"):
        unlucky.write_policy("l", acl("web", 2))
    assert link.deliver() == [True]


def test_a_destroy_whose_reply_is_lost_spares_the_next_topology_of_that_name(link, unlucky, other):
    link.lose_reply(lambda: other.write(lans("l", "new"), {}))
    unlucky.delete("l")
    assert list(unlucky.read()["l"].topology.networks) == ["new"]


def test_a_confirmation_whose_reply_is_lost_does_not_confirm_the_next_change(link, unlucky, other):
    unlucky.write(lans("l", "a"), {}, confirm=600)
    link.lose_reply(lambda: other.write(lans("l", "b"), {}, confirm=600))
    assert unlucky.confirm("l").generation == 3
    assert [pending.generation for pending in unlucky.unconfirmed()] == [4]


def test_a_revoked_token_does_not_return_after_a_lost_reply(link, unlucky, other, server):
    def revoke():
        until(other.tokens, "the other client sees the token")
        other.remove_token("1")

    link.lose_reply(revoke)
    unlucky.add_token(
        StoredToken(id="1", name="ci", role=Role.VIEWER, tenant="", digest="d", created=1, expires=None)
    )
    assert link.disarm()
    assert server.rows("Token") == []


def test_a_delayed_transaction_fails_after_its_repetition(link, unlucky):
    link.delay_request()
    unlucky.write(lans("new"), {})
    unlucky.delete("new")
    assert link.deliver() == [False]


def test_a_refusal_stops_an_earlier_attempt_that_is_still_on_its_way(link, connect, server):
    """An older daemon removes the host, which it does without an entry in the log of writes."""
    unlucky = connect(remote=link.remote)
    connect(host="hv2").register()
    until(lambda: unlucky.loaded and "hv2" in unlucky.hosts(), "the client sees the host")
    link.delay_request(lambda: server.transact({"op": "delete", "table": "Host", "where": []}))
    with pytest.raises(NotFound, match="unknown host 'hv2'"):
        unlucky.forget_host("hv2")
    assert link.deliver() == [False]


def test_the_outcome_is_unknown_if_the_log_no_longer_has_the_write(link, unlucky, other, server):
    link.lose_reply(lambda: [other.write_policy("l", acl("web", 3)) for _ in range(LOG_LENGTH)])
    with pytest.raises(Unreachable, match="It is unknown whether the change was stored"):
        unlucky.write_policy("l", acl("web", 2))
    assert ports(unlucky) == acl("web", 3).value[0].ports
    assert len(server.rows("Write_Log")) == LOG_LENGTH


def test_a_member_whose_server_hangs_acknowledges_nothing_and_notices_the_hang():
    with hosts(3) as members:
        unite(*members)
        sound = Client(members[0].remote, host="hv1", timeout=scaled(30))
        hanging = Client(members[2].remote, host="hv3", timeout=scaled(2))
        with closing(sound), closing(hanging):
            sound.write(lans("l"), {})
            sound.write_policy("l", acl("web", 1))
            hanging.wait_for("l", 2)
            members[2].freeze()
            sound.write_policy("l", acl("web", 2))
            with pytest.raises(Unreachable, match="It is unknown whether the change was stored"):
                hanging.write_policy("l", acl("web", 1))
            until(lambda: hanging.cut_off, "the daemon treats its copy as outdated")
            members[2].thaw()
            assert ports(sound) == hanging.wait_for("l", 3).topology.acls["web"][0].ports
