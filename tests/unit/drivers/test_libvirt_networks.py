"""The cache of libvirt's networks recovers from a restart of virtnetworkd, which Debian does not have."""

from collections.abc import Iterator
from contextlib import ExitStack
from typing import Any

import libvirt
import pytest

from tests.support.waiting import until
from vswitchctl.drivers.libvirt import connection, network_reader
from vswitchctl.drivers.libvirt.domain_reader import read_networks


class NetworkDaemon:
    """Fails like virtnetworkd behind virtqemud: a client that has used an earlier instance never recovers."""

    def __init__(self) -> None:
        self.instance: int | None = 1
        self.clients: dict[Any, int] = {}

    def count(self, client: Any) -> int:
        if self.instance is None or self.clients.setdefault(client, self.instance) != self.instance:
            raise libvirt.libvirtError("client socket is closed")
        return 1

    def read(self, client: Any, uri: str) -> Any:
        self.count(client)
        return {f"of instance {self.instance}": next(iter(read_networks(client, uri).values()))}


@pytest.fixture
def daemon(monkeypatch: pytest.MonkeyPatch) -> NetworkDaemon:
    daemon = NetworkDaemon()
    monkeypatch.setattr(network_reader, "read_networks", daemon.read)
    monkeypatch.setattr(libvirt.virConnect, "numOfNetworks", lambda client, *_: daemon.count(client))
    monkeypatch.setattr(connection, "MAX_RETRY_INTERVAL", 0.05)
    libvirt.virEventRegisterDefaultImpl()
    return daemon


@pytest.fixture
def cleanup() -> Iterator[ExitStack]:
    with ExitStack() as stack:
        yield stack


def connect(cleanup: ExitStack) -> connection.Connection:
    watched = connection.Connection("test:///default", lambda: None)
    cleanup.callback(watched.close, 10)
    until(lambda: watched.cache.domains, "the domains are read")
    return watched


def test_networks_are_read_again_after_a_restart(daemon: NetworkDaemon, cleanup: ExitStack) -> None:
    watched = connect(cleanup)
    first_client = watched.handle
    daemon.instance = None
    watched.refresh(0)
    until(lambda: watched.handle not in (None, first_client) and not watched.cache.silent, "it reconnects")
    assert list(watched.cache.networks) == ["of instance 1"]
    daemon.instance = 2
    until(lambda: list(watched.cache.networks) == ["of instance 2"], "the new instance is found")


def test_a_host_without_networks_keeps_its_connection(daemon: NetworkDaemon, cleanup: ExitStack) -> None:
    daemon.instance = None
    watched = connect(cleanup)
    client = watched.handle
    watched.refresh(30)
    assert (watched.handle, watched.cache.silent) == (client, "")
