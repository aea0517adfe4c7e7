"""TCP sockets of the test process that belong to the network namespace of a simulated server."""

import ctypes
import os
import socket
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

CLONE_NEWNET = 0x40000000
"""From linux/sched.h."""

SOCKET_TIMEOUT = 60


def open_socket(namespace: Path, kind: int = socket.SOCK_STREAM) -> socket.socket:
    """Create a socket in a network namespace. Only a temporary thread enters the namespace: setns(2)."""

    def create_socket() -> socket.socket:
        with namespace.open() as file:
            if ctypes.CDLL(None, use_errno=True).setns(file.fileno(), CLONE_NEWNET):
                raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()), str(namespace))
        return socket.socket(type=kind)

    with ThreadPoolExecutor(1) as thread:
        opened = thread.submit(create_socket).result()
    opened.settimeout(SOCKET_TIMEOUT)
    return opened


def listen(namespace: Path, address: str, port: int) -> socket.socket:
    listener = open_socket(namespace)
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    listener.bind((address, port))
    listener.listen()
    return listener


def accept(listener: socket.socket) -> socket.socket:
    connection, _ = listener.accept()
    connection.settimeout(SOCKET_TIMEOUT)
    return connection


def connect(namespace: Path, address: str, port: int, timeout: float = SOCKET_TIMEOUT) -> socket.socket:
    connection = open_socket(namespace)
    try:
        connection.settimeout(timeout)
        connection.connect((address, port))
    except OSError:
        connection.close()
        raise
    return connection


def assert_echoes(connection: socket.socket, text: str) -> None:
    """Send a line, and check that the peer sends it back."""
    line = f"{text}\n".encode()
    connection.sendall(line)
    with connection.makefile("rb") as replies:
        assert replies.readline() == line
