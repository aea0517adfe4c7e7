"""How long a connection to another host may take no data before it is given up."""

import os
import socket
import ssl
import subprocess
import sys
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer

import httpx
import pytest

from vswitchctl.cluster.daemons.peers import DEAD_HOST_TIMEOUT, MAX_SMALL_BODY_BYTES, Transport

TIME_SCALE = "VSWITCHCTL_TIME_SCALE"


class Taker(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["content-length"]))
        self.send_response(204)
        self.end_headers()


@pytest.fixture
def url() -> Iterator[str]:
    with HTTPServer(("127.0.0.1", 0), Taker) as server:
        thread = threading.Thread(target=server.serve_forever, args=[0.01])
        thread.start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()
        thread.join()


@pytest.mark.parametrize(
    ("length", "seconds"),
    [(0, DEAD_HOST_TIMEOUT), (MAX_SMALL_BODY_BYTES, DEAD_HOST_TIMEOUT), (MAX_SMALL_BODY_BYTES + 1, 0)],
)
def test_a_long_body_may_wait_until_a_busy_daemon_reads_it(url: str, length: int, seconds: float) -> None:
    """The kernel would end a watched connection where the other daemon reads nothing for so long."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    with (
        httpx.Client(transport=Transport(context), trust_env=False) as client,
        client.stream("POST", url, content=bytes(length)) as answer,
    ):
        connection = answer.extensions["network_stream"].get_extra_info("socket")
        limit = connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT)
    assert limit == seconds * 1000


def test_the_kernel_takes_the_options_with_short_timeouts_too() -> None:
    program = """
import socket
from vswitchctl.cluster.daemons.peers import WATCHED
with socket.socket() as connection:
    for option in WATCHED:
        connection.setsockopt(*option)
"""
    subprocess.run([sys.executable, "-c", program], env={**os.environ, TIME_SCALE: "0.05"}, check=True)
