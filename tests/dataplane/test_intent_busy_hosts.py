"""A busy client or server delays a large change, but causes no error and no additional requests."""

import time
from types import SimpleNamespace

import pytest

from tests.support.database.clients import connect, lans
from tests.support.waiting import until
from vswitchctl.drivers.ovsdb.transaction import GRACE_TIMEOUT, MAX_TIMEOUT_FACTOR
from vswitchctl.errors import Unreachable
from vswitchctl.hosts.membership.worker import MembershipWorker
from vswitchctl.intent.connection import PROBE_INTERVAL_MS
from vswitchctl.settings import Settings

__all__ = ["connect"]


def delay_next_update(client, seconds):
    """Make the client as slow as a host that receives thousands of rows."""
    replica = client._connection.idl

    def notify(*arguments):
        del replica.notify
        time.sleep(seconds)
        replica.notify(*arguments)

    client.wait_loaded(60)
    replica.notify = notify


def test_a_write_succeeds_if_the_client_processes_the_reply_slowly(connect):
    client = connect(timeout=GRACE_TIMEOUT)
    delay_next_update(client, 2.2 * GRACE_TIMEOUT)
    assert client.write(lans("l", "web"), {}).generation == 1


def test_a_write_still_times_out_if_the_client_hangs(connect):
    client = connect(timeout=GRACE_TIMEOUT / 4)
    delay_next_update(client, (MAX_TIMEOUT_FACTOR / 4 + 2) * GRACE_TIMEOUT)
    with pytest.raises(Unreachable, match="It is unknown whether the change was stored"):
        client.write(lans("l", "web"), {})


@pytest.fixture
def downloading_host(server, connect):
    """Return a client with two server addresses, and a function that starts a download and stalls it."""
    writer, host = connect(), connect(f"{server.remote},{server.remote}", only_own=True)
    until(lambda: host.connected, "the host has connected")
    replica = host._connection.idl

    def freeze_before_request(*arguments):
        del replica.cond_change
        server.freeze()
        return replica.cond_change(*arguments)

    def stall():
        with host._connection.lock:
            replica.cond_change = freeze_before_request
            writer.write(lans("l", "web"), {})
        until(lambda: replica.awaits_rows, "the host has requested the rows")

    yield SimpleNamespace(client=host, stall=stall)
    server.thaw()


def test_a_host_waits_for_a_busy_server_during_a_download(server, downloading_host):
    host = downloading_host.client
    downloading_host.stall()
    time.sleep(2.5 * PROBE_INTERVAL_MS / 1000)
    assert host.is_downloading
    server.thaw()
    until(lambda: host.connected and "l" in host.read(), "the download has finished")
    assert host._connection.idl._session.reconnect.get_probe_interval() == PROBE_INTERVAL_MS


def test_only_a_lost_connection_causes_a_request_to_the_members(server, downloading_host, tmp_path):
    host, attempts = downloading_host.client, []
    worker = MembershipWorker(Settings(state_dir=tmp_path, run_dir=tmp_path), host)
    worker._attempt = lambda: attempts.append(host.connected) or True
    worker._watch()
    downloading_host.stall()
    worker._watch()
    assert attempts == [True]
    server.kill()
    until(lambda: host.cut_off, "the host has lost its connection")
    worker._watch()
    assert attempts == [True, False]
    server.start()
