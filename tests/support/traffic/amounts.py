"""A server for known amounts of traffic: python amounts.py.

A client sends the line 'UP DOWN RATE' and UP bytes. It then gets DOWN bytes, at RATE bytes per second.
"""

import socket
import socketserver
import time

PORT = 5000
PIECE = 10_000
WINDOW = 16_384
"""A larger burst overflows the socket of a busy userspace switch, whose flows then never see those frames."""


class Handler(socketserver.StreamRequestHandler):
    def handle(self):
        up, down, rate = map(int, self.rfile.readline().split())
        self.rfile.read(up)
        for _ in range(down // PIECE):
            self.wfile.write(bytes(PIECE))
            time.sleep(PIECE / rate)


def client(address, up, down, rate=10**8):
    """Return a shell command for busybox that makes a transfer, and fails unless all of it arrives."""
    request = f"(echo {up} {down} {rate}; head -c {up} /dev/zero)"
    return f"[ $( {request} | busybox nc {address} {PORT} | wc -c) = {down // PIECE * PIECE} ]"


if __name__ == "__main__":
    with socketserver.ThreadingTCPServer(("", PORT), Handler) as server:
        server.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, WINDOW)
        print("ready", flush=True)
        server.serve_forever()
