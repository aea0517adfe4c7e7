"""Open TCP connections between two network namespaces, with both ends in this process."""

import os
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from vswitchctl.drivers.netns import run_in_thread
from vswitchctl.runtime.time_scale import scaled

PORT = 5201


def tcp_sockets(namespace: Path, count: int) -> list[socket.socket]:
    """Return new TCP sockets of the network namespace that this file refers to."""

    def create() -> list[socket.socket]:
        descriptor = os.open(namespace, os.O_RDONLY)
        try:
            os.setns(descriptor, os.CLONE_NEWNET)
        finally:
            os.close(descriptor)
        return [socket.socket() for _ in range(count)]

    return run_in_thread(create)


class TcpPath(NamedTuple):
    """A client's namespace, the listening socket of a server, and the address that leads to it."""

    client_namespace: Path
    listener: socket.socket
    address: str

    def connections(self, count: int) -> Iterator[tuple[socket.socket, socket.socket]]:
        """Open one connection after the other, and yield its client and server for the caller to close."""
        for client in tcp_sockets(self.client_namespace, count):
            client.settimeout(scaled(20))
            client.connect((self.address, PORT))
            server, _ = self.listener.accept()
            server.settimeout(scaled(20))
            yield client, server


@contextmanager
def tcp_path(client_namespace: Path, server_namespace: Path, address: str) -> Iterator[TcpPath]:
    """Listen in the server's namespace until the end of the block."""
    (listener,) = tcp_sockets(server_namespace, 1)
    with listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.settimeout(scaled(20))
        listener.bind(("", PORT))
        listener.listen()
        yield TcpPath(client_namespace, listener, address)


def close_from_server(client: socket.socket, server: socket.socket) -> None:
    """Close a connection so that the client's port does not stay in TIME_WAIT.

    Once half of a client's ports are in use, Linux searches all of them for each connection
    (__inet_hash_connect in net/ipv4/inet_hashtables.c).
    """
    server.close()
    with client:
        client.recv(1)
