"""A daemon repeats a GET request once if the other host closes the connection without a reply."""

import socket
import ssl
import struct
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import httpx
import pytest

from vswitchctl.cluster.daemons.peers import Transport


class ClosingHandler(BaseHTTPRequestHandler):
    """Closes the connection of the first `server.failures` requests, and replies to the later ones."""

    def do_GET(self):
        self.server.requests += 1
        if self.server.requests > self.server.failures:
            self.send_response(204)
            self.end_headers()
        elif self.path == "/reset":
            self.connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            self.connection.close()

    def do_POST(self):
        self.do_GET()


@pytest.fixture
def server():
    with HTTPServer(("127.0.0.1", 0), ClosingHandler) as server:
        server.requests = 0
        thread = threading.Thread(target=server.serve_forever, args=[0.01])
        thread.start()
        yield server
        server.shutdown()
        thread.join()


def send(server, method, path):
    transport = Transport(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))
    with httpx.Client(transport=transport, trust_env=False) as client:
        return client.request(method, f"http://127.0.0.1:{server.server_port}{path}")


@pytest.mark.parametrize("path", ["/close", "/reset"])
def test_one_closed_connection_does_not_fail_a_get_request(server, path):
    server.failures = 1
    assert send(server, "GET", path).status_code == 204


@pytest.mark.parametrize(("method", "attempts"), [("GET", 2), ("POST", 1)])
def test_only_a_get_request_is_repeated_and_only_once(server, method, attempts):
    server.failures = 5
    with pytest.raises(httpx.RemoteProtocolError):
        send(server, method, "/close")
    assert server.requests == attempts
