"""A connection with a line each 10 ms, from the server to a client that says nothing more.

lines.py serve PORT             prints 'ready', and sends to all that connect, by TCP
lines.py hear ADDRESS PORT      prints 'open'; at the end of its input 'on' if lines still come, else 'over'
"""

import select
import socket
import sys
import time
from contextlib import suppress

INTERVAL, SECONDS = 0.01, 30


def serve(port: int) -> None:
    with socket.create_server(("", port)) as listener:
        print("ready", flush=True)
        clients: list[socket.socket] = []
        while True:
            if select.select([listener], [], [], 0)[0]:
                clients.append(listener.accept()[0])
            for client in list(clients):
                try:
                    client.sendall(b"on\n")
                except OSError:
                    clients.remove(client)
            time.sleep(INTERVAL)


def hear(address: str, port: int) -> None:
    with socket.create_connection((address, port), SECONDS) as server:
        print("open", flush=True)
        server.settimeout(SECONDS)
        while server in select.select([server, sys.stdin], [], [])[0]:
            if not server.recv(4096):
                break
        server.setblocking(False)
        with suppress(BlockingIOError):
            while server.recv(4096):
                pass
        server.settimeout(SECONDS)
        try:
            print("on" if server.recv(4096) else "over", flush=True)
        except OSError:
            print("over", flush=True)


if __name__ == "__main__":
    if sys.argv[1] == "serve":
        serve(int(sys.argv[2]))
    else:
        hear(sys.argv[2], int(sys.argv[3]))
