"""Answers of this machine's daemon, by the client of all commands: whole, or an error."""

import socket
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from tests.support.api.served_api import Served, document
from vswitchctl.api import pagination as lists
from vswitchctl.api_client.client import Client
from vswitchctl.errors import Unreachable


@pytest.fixture
def client(api: Served, monkeypatch: pytest.MonkeyPatch) -> Client:
    """Of a daemon that sends each list as a stream."""
    monkeypatch.setattr(lists, "AT_ONCE", -1)
    return Client(api.socket)


def names(client: Client) -> list[str]:
    return [view.name for view in client.topologies()]


@pytest.mark.parametrize("size", [1, 100_000])
def test_a_stream_is_read_to_its_end(
    api: Served, client: Client, monkeypatch: pytest.MonkeyPatch, size: int
) -> None:
    def pieces(texts: Iterable[str]) -> Iterator[str]:
        whole = "".join(texts)
        return (whole[at : at + size] for at in range(0, len(whole), size))

    monkeypatch.setattr(lists, "chunks", pieces)
    stored = [f"web{number}" for number in range(3)]
    for name in stored:
        body: Any = document(name=name)
        body["topology"]["description"] = "漢字 " * size
        assert api.http.put(f"/topologies/{name}", json=body).is_success
    assert names(client) == stored


def test_a_daemon_whose_queue_is_full_is_waited_for(tmp_path: Path) -> None:
    path = tmp_path / "s"
    with socket.socket(socket.AF_UNIX) as listening, socket.socket(socket.AF_UNIX) as other:
        listening.bind(str(path))
        listening.listen(0)
        other.connect(str(path))
        asked = Client(path).call("GET", "/topologies", timeout=1.0)
        with pytest.raises(Unreachable, match="did not reply within 1 second"), asked:
            pass


def test_a_stream_that_breaks_off_is_an_error(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    def broken(_: Iterable[str]) -> Iterator[str]:
        yield "[]"
        raise RuntimeError

    monkeypatch.setattr(lists, "chunks", broken)
    with pytest.raises(Unreachable, match="closed the connection before the reply was complete"):
        names(client)


@pytest.mark.parametrize("hangs", [False, True])
@pytest.mark.parametrize(
    ("method", "path", "is_change"),
    [
        ("PUT", "/topologies/a", True),
        ("DELETE", "/tokens/a", True),
        ("POST", "/topologies/a:confirm", True),
        ("POST", "/topologies:plan", False),
        ("POST", "/pings", False),
        ("GET", "/topologies", False),
    ],
)
def test_a_lost_reply_says_whether_a_change_may_be_stored(
    tmp_path: Path, method: str, path: str, is_change: bool, hangs: bool
) -> None:
    def read_and_close() -> None:
        with listening.accept()[0] as connection:
            connection.recv(4096)

    with socket.socket(socket.AF_UNIX) as listening, ThreadPoolExecutor() as pool:
        listening.bind(str(tmp_path / "s"))
        listening.listen()
        if not hangs:
            pool.submit(read_and_close)
        asked = Client(tmp_path / "s").call(method, path, timeout=0.05 if hangs else 30)
        with pytest.raises(Unreachable) as caught, asked:
            pass
    assert ("may have been stored" in caught.value.message) == is_change


def test_a_change_that_was_never_sent_is_in_no_doubt(tmp_path: Path) -> None:
    path = tmp_path / "s"
    with socket.socket(socket.AF_UNIX) as listening, socket.socket(socket.AF_UNIX) as other:
        listening.bind(str(path))
        listening.listen(0)
        other.connect(str(path))
        asked = Client(path).call("PUT", "/topologies/a", timeout=1.0)
        with pytest.raises(Unreachable, match="within 1 second;"), asked:
            pass
