"""`vswitchctl ui` never sends a request on a connection that the daemon may be closing."""

import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingUnixStreamServer

import httpx

from tests.support.paths import short_directory


def test_each_request_to_a_local_daemon_has_its_own_connection() -> None:
    requests_per_connection = []

    class KeepsConnectionsOpen(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        count = 0

        def do_GET(self) -> None:
            self.count += 1
            if "/events" in self.path:
                requests_per_connection.append(self.count)
            self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n[]")

    with short_directory() as directory:
        socket = str(directory / "api.sock")
        argv = [sys.executable, "-m", "vswitchctl.cli.main", "--socket", socket, "ui", "--no-browser"]
        with ThreadingUnixStreamServer(socket, KeepsConnectionsOpen) as daemon:
            threading.Thread(target=daemon.serve_forever).start()
            with subprocess.Popen(argv, stdout=subprocess.PIPE, text=True) as relay:
                try:
                    origin, key = relay.stdout.readline().strip().split("/ui/#key=")
                    for _ in range(3):
                        headers = {"Authorization": f"Bearer {key}"}
                        httpx.get(
                            f"{origin}/api/v1/events", headers=headers, trust_env=False
                        ).raise_for_status()
                finally:
                    relay.kill()
                    daemon.shutdown()
    assert requests_per_connection == [1, 1, 1]
