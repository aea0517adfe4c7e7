"""Send datagrams from changing ports to a namespace's echo server, and count those that get no reply.

Run it as `serve SECONDS` or `send ADDRESS SECONDS`. The sender also ends when its standard input does.
"""

import select
import socket
import sys
import time

PORT = 9000
INTERVAL = 0.01
LAST_REPLY_TIMEOUT = 2.0


def serve(seconds: float) -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as server:
        server.bind(("", PORT))
        print("ready", flush=True)
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            readable, _, _ = select.select([server, sys.stdin], [], [], 1)
            if sys.stdin in readable:
                return
            if readable:
                server.sendto(*server.recvfrom(64))


def send(address: str, seconds: float) -> None:
    clients = [socket.socket(socket.AF_INET, socket.SOCK_DGRAM) for _ in range(32)]
    sent = 0
    received = 0

    def receive(timeout: float) -> int:
        readable, _, _ = select.select(clients, [], [], timeout)
        return len([client.recv(64) for client in readable])

    print("ready", flush=True)
    end = time.monotonic() + seconds
    while time.monotonic() < end and not select.select([sys.stdin], [], [], INTERVAL)[0]:
        clients[sent % len(clients)].sendto(b"x", (address, PORT))
        sent += 1
        received += receive(0)
    while received < sent and (count := receive(LAST_REPLY_TIMEOUT)):
        received += count
    print(sent, sent - received)


if __name__ == "__main__":
    if sys.argv[1] == "serve":
        serve(float(sys.argv[2]))
    else:
        send(sys.argv[2], float(sys.argv[3]))
