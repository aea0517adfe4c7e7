"""The client's connections to a remote daemon: verification, reuse, compression and streaming."""

import socket
import ssl
import threading
import zlib
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from tests.support.api.served_tls import host_files
from vswitchctl.api_client.client import Client
from vswitchctl.api_client.remote import Remote
from vswitchctl.errors import Unreachable, UserError
from vswitchctl.runtime.time_scale import scaled

TIMEOUT = scaled(20.0)
OK = b"HTTP/1.1 200 OK\r\n"
EMPTY_LIST = OK + b"Content-Length: 2\r\n\r\n[]"

Handler = Callable[[ssl.SSLSocket], None]


@contextmanager
def serve(directory: Path, *handlers: Handler, address: str = "127.0.0.1") -> Iterator[Client]:
    """Yield a client of a server that accepts one connection for each handler."""
    pki = host_files(directory / "pki")
    token = directory / "token"
    token.touch(0o600)
    token.write_text("secret")
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(pki.certificate, pki.key)

    def accept_all(listener: socket.socket) -> None:
        listener.settimeout(TIMEOUT)
        for handler in handlers:
            peer, _ = listener.accept()
            peer.settimeout(TIMEOUT)
            with (
                suppress(ssl.SSLError, ConnectionError),
                tls.wrap_socket(peer, server_side=True) as connection,
            ):
                handler(connection)

    with socket.create_server((address, 0)) as listener, ThreadPoolExecutor(1) as pool:
        server = pool.submit(accept_all, listener)
        with Client(Remote(f"https://{address}:{listener.getsockname()[1]}", token, pki.ca)) as client:
            yield client
        server.result()


def reply_with(*replies: bytes) -> Handler:
    def handle(connection: ssl.SSLSocket) -> None:
        for reply in replies:
            assert b"Authorization: Bearer secret\r\n" in connection.recv(4096)
            connection.sendall(reply)

    return handle


def test_a_connection_is_reused_until_the_daemon_closes_it(tmp_path: Path) -> None:
    closed = threading.Event()

    def reply_twice(connection: ssl.SSLSocket) -> None:
        reply_with(b"HTTP/1.1 204 No Content\r\n\r\n", EMPTY_LIST)(connection)
        connection.close()
        closed.set()

    with serve(tmp_path, reply_twice, reply_with(EMPTY_LIST)) as client:
        assert client.send("DELETE", "/hosts/hv2") == b""
        assert client.get_json("/hosts") == []
        assert closed.wait(TIMEOUT)
        assert client.get_json("/hosts") == []


def test_a_compressed_line_arrives_before_the_stream_ends(tmp_path: Path) -> None:
    received = threading.Event()

    def stream(connection: ssl.SSLSocket) -> None:
        reply_with(OK + b"Content-Encoding: gzip\r\nTransfer-Encoding: chunked\r\n\r\n")(connection)
        compressor = zlib.compressobj(wbits=31)
        for text, mode in ((b"first\ncaf\xc3", zlib.Z_SYNC_FLUSH), (b"\xa9\r\nlast", zlib.Z_FINISH)):
            chunk = compressor.compress(text) + compressor.flush(mode)
            connection.sendall(b"%x\r\n%s\r\n" % (len(chunk), chunk))
            assert received.wait(TIMEOUT)
        connection.sendall(b"0\r\n\r\n")

    with serve(tmp_path, stream) as client, client.call("GET", "/events") as response:
        lines = response.iter_lines()
        assert next(lines) == "first"
        received.set()
        assert list(lines) == ["café", "last"]


@pytest.mark.parametrize(
    "reply", [OK + b"Server: x", EMPTY_LIST[:-1], OK + b"Transfer-Encoding: chunked\r\n\r\n2\r\n[]\r\n"]
)
def test_a_truncated_reply_is_an_error(tmp_path: Path, reply: bytes) -> None:
    with serve(tmp_path, reply_with(reply)) as client, pytest.raises(Unreachable, match="closed the"):
        client.get_json("/hosts")


def test_a_reverse_proxy_may_end_the_body_by_closing(tmp_path: Path) -> None:
    with serve(tmp_path, reply_with(OK + b"Connection: close\r\n\r\n[]")) as client:
        assert client.get_json("/hosts") == []


def test_a_silent_daemon_times_out(tmp_path: Path) -> None:
    def stay_silent(connection: ssl.SSLSocket) -> None:
        while connection.recv(4096):
            pass

    with (
        serve(tmp_path, stay_silent) as client,
        pytest.raises(Unreachable, match="did not reply within"),
        client.call("GET", "/hosts", timeout=0.2),
    ):
        pass


def test_the_certificate_must_name_the_address(tmp_path: Path) -> None:
    with (
        serve(tmp_path, reply_with(), address="127.0.0.9") as client,
        pytest.raises(UserError, match=r"cannot verify the certificate .* mismatch"),
    ):
        client.get_json("/hosts")


def test_proxy_variables_are_ignored(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with socket.socket() as closed_port:
        closed_port.bind(("127.0.0.1", 0))
        monkeypatch.setenv("https_proxy", f"http://127.0.0.1:{closed_port.getsockname()[1]}")
        monkeypatch.setenv("no_proxy", "")
        with serve(tmp_path, reply_with(EMPTY_LIST)) as client:
            assert client.get_json("/hosts") == []


@pytest.mark.parametrize("url", ["https://localhost:port", "https://localhost:65536", "https://[::1"])
def test_a_malformed_url_is_a_user_error(url: str) -> None:
    with pytest.raises(UserError, match="is not a valid address"):
        Remote(url, None).host_and_port()
