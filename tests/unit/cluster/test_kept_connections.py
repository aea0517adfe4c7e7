"""The periodic request of another host needs no TLS handshake, and its connection hides no fault."""

import select
import shutil
import socket
import time
from collections.abc import Iterator
from contextlib import closing
from functools import partial
from types import SimpleNamespace

import httpx
import pytest
import uvicorn

from tests.support.api.served_tls import ServedTls, host_files, served_tls
from tests.support.waiting import until
from vswitchctl.cluster.daemons import peers as peers_module
from vswitchctl.cluster.daemons.peers import Peers
from vswitchctl.errors import Unreachable
from vswitchctl.http_server import listener, protocol
from vswitchctl.http_server.limits import ApiLimits
from vswitchctl.model.state.hosts import KEEP_OPEN_HEADER, PeerRequest
from vswitchctl.pki import authority

IDLE_TIMEOUT = 0.05
CONNECTIONS = 4


@pytest.fixture
def api(monkeypatch: pytest.MonkeyPatch) -> Iterator[ServedTls]:
    monkeypatch.setattr(uvicorn, "Config", partial(uvicorn.Config, timeout_keep_alive=IDLE_TIMEOUT))
    monkeypatch.setattr(peers_module, "IDLE_TIMEOUT", IDLE_TIMEOUT)
    monkeypatch.setattr(listener, "REVOCATION_INTERVAL", IDLE_TIMEOUT)
    with served_tls(ApiLimits(connections=CONNECTIONS)) as served:
        yield served


@pytest.fixture
def peers(api: ServedTls) -> Iterator[Peers]:
    directory = api.directory / "hv2"
    authority.write_certificate_files(directory, authority.issue(api.files, "hv2", days=1))
    hosts = {"hv1": SimpleNamespace(address="{}:{}".format(*api.peers))}
    with closing(Peers("hv2", lambda: hosts, authority.Directory(directory))) as client:
        yield client
        client._current_client().close()


def connection_of(response: httpx.Response) -> socket.socket:
    with closing(response):
        response.read()
        return response.extensions["network_stream"].get_extra_info("socket")


def ask(peers: Peers, *, is_periodic: bool = True) -> socket.socket:
    return connection_of(peers.open("hv1", PeerRequest("/api/v1/topologies", is_periodic=is_periodic)))


def await_end(connection: socket.socket) -> None:
    """Wait for much less than KEPT_IDLE_TIMEOUT. An idle connection gets readable when the server ends it."""
    # If that happens before the response is closed, httpcore's pool notices it and closes the socket.
    is_closed = connection.fileno() == -1
    assert is_closed or select.select([connection], [], [], protocol.KEPT_IDLE_TIMEOUT / 3)[0]


def test_only_the_connection_of_a_periodic_request_outlasts_the_idle_timeout(peers: Peers) -> None:
    kept = ask(peers)
    await_end(ask(peers, is_periodic=False))
    time.sleep(2 * IDLE_TIMEOUT)
    assert ask(peers) is kept


def test_a_client_without_a_certificate_cannot_keep_its_connection(api: ServedTls) -> None:
    for secret in (None, api.secret()):
        with api.client(secret) as client:
            await_end(connection_of(client.get("/topologies", headers={KEEP_OPEN_HEADER: "1"})))


def test_a_server_that_ignores_the_header_gets_a_new_connection(peers: Peers, monkeypatch) -> None:
    monkeypatch.setattr(protocol, "KEEP_OPEN_HEADER", "unknown")
    first = ask(peers)
    await_end(first)
    assert ask(peers) is not first


def test_an_unused_connection_is_not_kept_for_ever(peers: Peers, monkeypatch) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(protocol, "KEPT_IDLE_TIMEOUT", 4 * IDLE_TIMEOUT)
        kept = ask(peers)
        assert select.select([kept], [], [], 30)[0]


def test_retiring_the_ca_ends_the_connection(api: ServedTls, peers: Peers) -> None:
    kept = ask(peers)
    shutil.copy(host_files(api.directory / "other").ca, api.ca)
    await_end(kept)
    with pytest.raises(Unreachable):
        ask(peers)


def test_a_wrong_certificate_of_the_server_is_noticed(api: ServedTls, peers: Peers) -> None:
    kept = ask(peers)
    authority.write_certificate_files(api.files.path, authority.issue(api.files, "another", days=1))
    await_end(kept)
    with pytest.raises(Unreachable, match="rejected the certificate"):
        until(lambda: not ask(peers), "the server has both new files")


def test_the_connection_ends_when_the_certificate_expires(peers: Peers, monkeypatch) -> None:
    kept = ask(peers)
    later = SimpleNamespace(time=lambda: time.time() + 2 * 86400, monotonic=time.monotonic)
    monkeypatch.setattr(listener, "time", later)
    await_end(kept)


def test_a_full_server_ends_the_kept_connections(api: ServedTls, peers: Peers, request) -> None:
    kept = ask(peers)
    for _ in range(CONNECTIONS - 1):
        request.addfinalizer(socket.create_connection(api.peers).close)
    await_end(kept)


def test_the_connection_is_not_used_if_the_port_accepts_no_new_ones(peers: Peers, monkeypatch) -> None:
    kept = ask(peers)
    monkeypatch.setattr(peers_module, "is_switched_off", lambda _: True)
    assert ask(peers) is not kept
