"""Probe real servers on the loopback device that send wrong, slow or endless replies."""

import asyncio
import socket
from collections.abc import Iterable
from contextlib import closing, suppress
from itertools import chain, repeat
from pathlib import Path

import pytest

from vswitchctl.features.nat.health_checks import probe
from vswitchctl.features.nat.health_checks.results import (
    FILE_NAME,
    ProbeResult,
    TargetState,
    load_failures,
    save_failures,
)
from vswitchctl.model.state.target_probes import ProbeKey
from vswitchctl.model.views.health import Health

OK, CONTINUE = b"HTTP/1.1 200 OK\r\n", b"HTTP/1.1 100 Continue\r\n\r\n"
INVALID = "the target's reply is not valid HTTP, or its header is too long"
REPLIES = {
    "HTTP 1.0": ([b"HTTP/1.0 204 No Content\r\n\r\n"], ""),
    "redirect": ([b"HTTP/1.1 302 Found\r\nLocation: /other\r\n\r\n"], ""),
    "interim response": ([CONTINUE, OK, b"\r\n"], ""),
    "endless body": (chain([OK, b"\r\n"], repeat(b"x" * 1000)), ""),
    "error": ([b"HTTP/1.1 400 \x1b[2J\r\n\r\n"], "the target replies with HTTP status 400"),
    "nothing": ([], "the target closes the connection without an HTTP reply"),
    "other protocol": ([b"\x15\x03\x03\x00\x02\x02\x28"], INVALID),
    "upgrade": ([b"HTTP/1.1 101 Switching Protocols\r\n\r\n"], INVALID),
    "huge length": ([OK, b"Content-Length: " + b"9" * 5000 + b"\r\n\r\n"], ""),
    "field that is slow to parse": ([OK, b"A:" + b" " * 16000 + b"\0\r\n\r\n"], ""),
    "bare line feeds": ([b"HTTP/1.1 200\nA: b\n\n"], ""),
    "no status": ([b"HTTP/1.1 OK\r\n\r\n"], INVALID),
    "endless line": (repeat(b"x" * 1000), INVALID),
    "endless header": (chain([OK], repeat(b"A: b\r\n" * 100)), INVALID),
    "endless interim responses": (repeat(CONTINUE), INVALID),
}


async def probe_server(chunks: Iterable[bytes], pause: float = 0) -> str:
    finished = asyncio.Event()

    async def reply(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(ConnectionError, asyncio.IncompleteReadError):
            await reader.readuntil(b"\r\n\r\n")
            for chunk in chunks:
                writer.write(chunk)
                await writer.drain()
                await asyncio.sleep(pause)
        finished.set()

    async with await asyncio.start_server(reply, "127.0.0.1") as server:
        with socket.socket() as connection:
            failure = await probe.probe_target(connection, *server.sockets[0].getsockname(), "/healthz")
        await finished.wait()
    return failure


@pytest.mark.parametrize("name", REPLIES)
def test_each_reply_gets_a_verdict_before_the_timeout(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(probe, "PROBE_TIMEOUT", 30)
    chunks, failure = REPLIES[name]
    assert asyncio.run(probe_server(chunks)) == failure


@pytest.mark.parametrize(("field", "failure"), [(b"", ""), (b"A: " + b"b" * 3000 + b"\r\n", INVALID)])
def test_a_reply_may_arrive_in_a_limited_number_of_pieces(field, failure, monkeypatch) -> None:
    monkeypatch.setattr(probe, "PROBE_TIMEOUT", 30)
    pieces = (bytes([byte]) for byte in CONTINUE + OK + field + b"\r\n")
    assert asyncio.run(probe_server(pieces, pause=0.001)) == failure


def test_a_slow_reply_cannot_extend_the_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(probe, "PROBE_TIMEOUT", 0.3)
    assert asyncio.run(probe_server(chain([OK], repeat(b"x")), pause=0.02)).endswith("within 0.3 seconds")


@pytest.mark.parametrize(
    ("results", "in_use"), [("+-+-+", "+++++"), ("--+-++", "+----+"), ("+???", "++++"), ("--??++", "+----+")]
)
def test_only_two_equal_results_in_a_row_change_the_verdict(results: str, in_use: str) -> None:
    state, previous, verdicts = TargetState(), None, ""
    for sign in results:
        result = ProbeResult({"+": Health.OK, "-": Health.DOWN, "?": Health.UNKNOWN}[sign], "reason")
        state, previous = state.after(previous, result), result
        verdicts += "-" if state.failure else "+"
    assert verdicts == in_use
    assert bool(state.error) == results.endswith("??")


def test_a_damaged_file_of_failures_is_ignored(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    failures = {ProbeKey("shop", "edge", "br0", 1, 80, "tcp"): "reason"}
    save_failures(tmp_path, failures)
    assert load_failures(tmp_path) == failures
    (tmp_path / FILE_NAME).write_text('[[["shop"], 1]]')
    assert load_failures(tmp_path) == {}
    assert "until it is probed again: the file is damaged" in caplog.text
