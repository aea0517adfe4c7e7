"""Holds both ends of a connection, to see in which directions it still carries data."""

import socket
from contextlib import contextmanager, suppress
from typing import NamedTuple

from vswitchctl.runtime.time_scale import scaled


class HeldConnection(NamedTuple):
    client: socket.socket
    server: socket.socket

    def carries_request(self):
        return _arrives(self.client, self.server)

    def carries_reply(self):
        return _arrives(self.server, self.client)


def _arrives(sender, receiver):
    receiver.settimeout(scaled(0.5))
    sender.send(b"?")
    with suppress(TimeoutError):
        return bool(receiver.recv(100))
    return False


@contextmanager
def hold_connection(client, server, destination, server_port):
    """Connect two new TCP or UDP sockets. NAT may lead from `destination` to the server's port."""
    client.settimeout(scaled(5))
    server.settimeout(scaled(5))
    server.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    server.bind(("", server_port))
    if server.type == socket.SOCK_STREAM:
        server.listen()
        client.connect(destination)
        accepted, _ = server.accept()
        server.close()
    else:
        client.connect(destination)
        client.send(b"?")
        _, sender = server.recvfrom(100)
        server.connect(sender)
        accepted = server
    with accepted:
        connection = HeldConnection(client, accepted)
        assert connection.carries_reply()
        yield connection
