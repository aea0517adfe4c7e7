"""Answers of this machine's daemon, by the client of all commands: whole, or an error."""

from __future__ import annotations

import socket
from collections.abc import Iterable, Iterator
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
