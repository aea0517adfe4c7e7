"""A channel carries lines between two daemons, and each end knows the other by its certificate."""

import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path

import pytest

from tests.support.api.served_api import new_app, running
from tests.support.api.served_tls import host_files
from tests.support.paths import short_directory
from tests.support.waiting import until
from vswitchctl.api.server import ApiServer, Tcp
from vswitchctl.cluster.daemons.channels import MAX_LINE_BYTES, Channel, Channels
from vswitchctl.http_server.limits import ApiLimits
from vswitchctl.http_server.tls import TlsFiles
from vswitchctl.pki import authority
from vswitchctl.pki.directory import Directory

NAME = "test/1"


class Lines:
    """Records each line with its sender, and the channels that have closed."""

    def __init__(self) -> None:
        self.received: list[tuple[str, bytes]] = []
        self.channels: set[Channel] = set()
        self.closed: list[Channel] = []

    def receive(self, channel: Channel, line: bytes) -> None:
        if line == b"invalid":
            raise ValueError(line)
        self.channels.add(channel)
        self.received.append((channel.host, line))

    def forget(self, channel: Channel) -> None:
        self.closed.append(channel)


class Pair:
    """The server of hv1, and the client of hv2."""

    def __init__(self, directory: Path) -> None:
        self.server_pki = host_files(directory / "hv1")
        self.client_pki = Directory(directory / "hv2")
        self.issue_client_certificate(self.server_pki)
        self.at_server = Lines()
        self.at_client = Lines()
        files = TlsFiles("peer_listen", self.server_pki.certificate, self.server_pki.key, self.server_pki.ca)
        tcp = Tcp(["127.0.0.1:0"], files, {NAME: partial(Channel, self.at_server)})
        self.server = ApiServer(new_app(), directory / "api.sock", tcp=[tcp], limits=ApiLimits(head=1.0))
        self.address = "{}:{}".format(*self.server.addresses[0])

    def issue_client_certificate(self, ca: Directory) -> None:
        authority.write_certificate_files(self.client_pki.path, authority.issue(ca, "hv2", days=1))

    @contextmanager
    def client(self, name: str = NAME) -> Iterator[Channels]:
        with closing(Channels(name, self.client_pki, self.at_client)) as channels:
            yield channels

    def deliver(self, channels: Channels, line: bytes) -> None:
        channels.send({"hv1": self.address}, line)
        until(lambda: ("hv2", line) in self.at_server.received, "the server has the line")


@pytest.fixture
def pair() -> Iterator[Pair]:
    with short_directory() as directory:
        made = Pair(directory)
        with running(made.server):
            yield made


def test_lines_pass_both_ways_over_one_connection(pair: Pair) -> None:
    with pair.client() as channels:
        channels.send({"hv1": pair.address}, b"first")
        pair.deliver(channels, b"second")
        time.sleep(1.5)  # An HTTP client would have had to send its request by now.
        pair.deliver(channels, b"third")
        (channel,) = pair.at_server.channels
        channel.send(b"answer")
        until(lambda: pair.at_client.received == [("hv1", b"answer")], "the client has the answer")
    assert [line for _, line in pair.at_server.received] == [b"first", b"second", b"third"]
    until(lambda: pair.at_server.closed == [channel], "the server knows that the client has gone")


@pytest.mark.parametrize("line", [b"invalid", b"x" * 32 * MAX_LINE_BYTES], ids=["invalid", "long"])
def test_a_bad_line_closes_the_channel_and_the_next_line_opens_another(pair: Pair, line: bytes) -> None:
    with pair.client() as channels:
        channels.send({"hv1": pair.address}, line)
        until(lambda: pair.at_client.closed, "the channel has closed")
        pair.deliver(channels, b"next")
    assert pair.at_server.received == [("hv2", b"next")]


def test_a_host_cannot_answer_for_another_host(pair: Pair) -> None:
    with pair.client() as channels:
        channels.send({"hv3": pair.address, "hv4": "no address", "hv5": "127.0.0.1:99999"}, b"for others")
        pair.deliver(channels, b"for hv1")
        assert not channels.is_open("hv3")
    assert pair.at_server.received == [("hv2", b"for hv1")]


def test_a_client_of_another_authority_is_refused(pair: Pair, tmp_path: Path) -> None:
    pair.issue_client_certificate(host_files(tmp_path / "other"))
    pair.client_pki.ca.write_bytes(pair.server_pki.ca.read_bytes())
    with pair.client() as channels:
        channels.send({"hv1": pair.address}, b"line")
        until(lambda: pair.at_client.closed, "the server has refused the client")
    assert not pair.at_server.received


def test_a_server_that_does_not_know_the_channel_gets_no_line(pair: Pair, caplog) -> None:
    with pair.client("unknown/1") as channels:
        channels.send({"hv1": pair.address}, b"line")
        until(lambda: pair.at_client.closed, "the client has given up")
    assert not pair.at_server.received
    assert "Invalid HTTP request" not in caplog.text


def test_a_channel_ends_when_the_certificates_of_the_client_change(pair: Pair) -> None:
    with pair.client() as channels:
        pair.deliver(channels, b"before")
        pair.issue_client_certificate(pair.server_pki)
        pair.deliver(channels, b"after")
        assert len(pair.at_server.channels) == 2
