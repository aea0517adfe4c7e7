"""Clients that are slow, or many, on real sockets: they lose their connection, and nobody else notices."""

import contextlib
import socket
import ssl
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import httpx
import pytest

from tests.support.api.served_api import DEADLINE, document, http_client, new_app, running
from tests.support.api.served_tls import ServedTls, served_tls
from tests.support.paths import short_directory
from tests.support.waiting import until
from vswitchctl.api.server import ApiServer
from vswitchctl.http_server.limits import ApiLimits
from vswitchctl.model.views.flows import FlowView
from vswitchctl.model.views.tokens import Role

SHORT = ApiLimits(head=0.3, body=0.3, write=0.3)
LONG = "a" * 1000
PACE = 0.02
"""Seconds between bytes of a client that dribbles: always something new, well within each limit."""


@pytest.fixture
def api() -> Iterator[ServedTls]:
    with served_tls(SHORT) as served:
        yield served


@contextlib.contextmanager
def spoken(api: ServedTls) -> Iterator[ssl.SSLSocket]:
    """A connection with TLS, and nothing said yet."""
    with (
        socket.create_connection(api.address, DEADLINE) as plain,
        api.context().wrap_socket(plain, server_hostname="localhost") as wrapped,
    ):
        yield wrapped


def dribble(connection: socket.socket, text: str) -> bytes:
    """Send a byte at a time for as long as the other side takes any; what it said to that."""
    heard: list[bytes] = []

    def listen() -> None:
        try:
            while piece := connection.recv(65536):
                heard.append(piece)
        except TimeoutError:
            return  # nothing was said, and it is open
        except OSError:
            pass
        ended.set()

    ended = threading.Event()
    reader = threading.Thread(target=listen)
    reader.start()
    deadline = time.monotonic() + DEADLINE
    with contextlib.suppress(OSError):
        for byte in text.encode() * 1000:
            if ended.wait(PACE) or time.monotonic() > deadline:
                break
            connection.send(bytes([byte]))
    assert ended.wait(DEADLINE), "the connection was not closed"
    reader.join()
    return b"".join(heard)


def head(method: str, path: str, secret: str, *more: str) -> str:
    lines = [f"{method} /api/v1{path} HTTP/1.1", "Host: x", f"Authorization: Bearer {secret}", *more]
    return "\r\n".join(lines) + "\r\n\r\n"


def test_who_connects_and_speaks_no_tls_is_closed(api: ServedTls) -> None:
    with socket.create_connection(api.address, DEADLINE) as plain:
        assert plain.recv(1) == b""


def test_who_dribbles_tls_is_closed(api: ServedTls) -> None:
    with socket.create_connection(api.address, DEADLINE) as plain:
        # A TLS record (RFC 8446 section 5.1) of a handshake that never comes to its end.
        plain.sendall(b"\x16\x03\x01\x40\x00")
        assert b"HTTP" not in dribble(plain, "\x00")


def test_who_says_nothing_is_closed(api: ServedTls) -> None:
    with spoken(api) as connection:
        assert connection.recv(1) == b""


def test_a_head_that_dribbles_is_closed(api: ServedTls) -> None:
    with spoken(api) as connection:
        assert dribble(connection, "GET /api/v1/hosts HTTP/1.1\r\nHost: x\r\nX-A: " + LONG) == b""


def test_the_head_of_a_second_request_that_dribbles_is_closed(api: ServedTls) -> None:
    """uvicorn forgets its own timer with the first byte."""
    with spoken(api) as connection:
        connection.sendall(head("GET", "/hosts", api.secret()).encode())
        heard = dribble(connection, "GET /api/v1/hosts HTTP/1.1\r\nHost: x\r\nX-A: " + LONG)
    assert heard.startswith(b"HTTP/1.1 200")
    assert heard.count(b"HTTP/1.1") == 1


def test_a_body_that_dribbles_is_408(api: ServedTls) -> None:
    with spoken(api) as connection:
        secret = api.secret(Role.OPERATOR)
        sized = "Content-Type: application/json", "Content-Length: 100000"
        connection.sendall(head("PUT", "/topologies/pair", secret, *sized).encode())
        heard = dribble(connection, LONG)
    assert heard.startswith(b"HTTP/1.1 408 Request Timeout")
    assert api.service.topologies() == ()


def test_a_body_that_nobody_reads_is_refused_and_closed(api: ServedTls) -> None:
    with spoken(api) as connection:
        sized = "Content-Type: application/json", "Content-Length: 100000"
        connection.sendall(head("PUT", "/topologies/pair", "vsc_none_at_all", *sized).encode())
        heard = dribble(connection, LONG)
    assert heard.startswith(b"HTTP/1.1 401")


def test_a_head_without_end_is_400(api: ServedTls) -> None:
    with spoken(api) as connection:
        with contextlib.suppress(OSError):
            connection.sendall(b"GET / HTTP/1.1\r\n" + b"X-Header: 1\r\n" * 10_000)
        heard = b""
        with contextlib.suppress(OSError):
            heard = connection.recv(65536)
    assert heard.startswith(b"HTTP/1.1 400") or heard == b""


def test_who_is_quick_is_not_closed(api: ServedTls) -> None:
    """Work that takes longer than any limit for clients: they do not wait for anybody but us."""
    api.service.gate.clear()
    threading.Timer(4 * SHORT.write, api.service.gate.set).start()
    with api.client(api.secret(Role.OPERATOR)) as http:
        answer = http.put("/topologies/pair", json=document(), params={"wait": DEADLINE})
    assert (answer.status_code, answer.json()["state"]) == (200, "done")


# -- readers that do not read, at the unix socket, whose buffers have a size ---------------------------------


@contextlib.contextmanager
def one_place(answer_bytes: int) -> Iterator[Path]:
    """A socket of which one connection may be open at once; GET /flows answers so many bytes, about."""
    from tests.support.api.memory_service import MemoryService

    service = MemoryService()
    size = len(FlowView(match=LONG).model_dump_json())
    service.flow_views = {"br": (FlowView(match=LONG),) * (answer_bytes // size)}
    limits = ApiLimits(head=DEADLINE, body=DEADLINE, write=0.3, connections=1)
    with (
        short_directory() as directory,
        running(ApiServer(new_app(service), directory / "api.sock", limits=limits)),
    ):
        yield directory / "api.sock"


def taken_again(path: Path) -> bool:
    """Whether somebody else is let in at last."""
    deadline = time.monotonic() + DEADLINE
    while time.monotonic() < deadline:
        with contextlib.suppress(httpx.TransportError), http_client(path) as http:
            return http.get("/hosts").status_code == 200
        time.sleep(PACE)
    return False


@pytest.mark.parametrize("size", [20_000_000, 250_000])
def test_a_reader_that_takes_nothing_is_cut_off(size: int) -> None:
    """The large answer stops on its way; the small one fits into buffers, which the end waits for."""
    with one_place(size) as path, socket.socket(socket.AF_UNIX) as stuck:
        stuck.connect(str(path))
        stuck.sendall(b"GET /api/v1/flows HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
        assert stuck.recv(1) == b"H"
        assert taken_again(path)


def test_a_place_is_free_again_when_its_holder_goes() -> None:
    with one_place(0) as path:
        with socket.socket(socket.AF_UNIX) as holder, socket.socket(socket.AF_UNIX) as refused:
            holder.connect(str(path))
            holder.sendall(b"GET ")
            refused.settimeout(DEADLINE)
            refused.connect(str(path))
            assert refused.recv(1) == b""
        assert taken_again(path)


# -- many ----------------------------------------------------------------------------------------------------


def test_one_peer_has_so_many_connections_and_no_more() -> None:
    with served_tls(ApiLimits(connections_per_peer=3)) as api, contextlib.ExitStack() as held:
        for _ in range(2):
            held.enter_context(spoken(api))
        held.enter_context(socket.create_connection(api.address, DEADLINE))  # no TLS yet, and it counts
        assert closed(lambda: held.enter_context(spoken(api)))
        with api.root() as root:
            assert root.get("/hosts").status_code == 200, "another listener is another matter"
        held.close()
        with api.client(api.secret()) as http:
            assert (
                until(lambda: try_get(http, "/hosts"), "the server accepts a connection").status_code == 200
            )


def try_get(http: httpx.Client, path: str) -> httpx.Response | None:
    with contextlib.suppress(httpx.TransportError):
        return http.get(path)
    return None


def closed(connect: Callable[[], object]) -> bool:
    try:
        connect()
    except ConnectionError, ssl.SSLError:
        return True
    return False
