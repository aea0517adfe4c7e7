"""Relay a port of the host's loopback address into a sandbox, for the sandbox's owner alone."""

import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from threading import Thread
from typing import Final

from vswitchctl.runtime.socket_owner import find_peer_user

LOOPBACK: Final = "127.0.0.1"

_CHUNK_BYTES: Final = 65536
_REASON: Final = b"This port belongs to the sandbox of another user.\n"
_REFUSAL: Final = b"HTTP/1.0 403 Forbidden\r\nContent-Length: %d\r\n\r\n%b" % (len(_REASON), _REASON)


class HostPorts:
    """Create this object before you leave the host's network namespace, in which it keeps a thread."""

    def __init__(self) -> None:
        self._on_host = ThreadPoolExecutor(1)
        self._on_host.submit(lambda: None).result()

    @contextmanager
    def publishing(self, port: int) -> Iterator[int]:
        """Yield the host's port that leads to `port`. It has the same number if that is free."""
        with self._on_host.submit(_listen, port).result() as listener:
            Thread(target=self._accept, args=(listener, port), daemon=True).start()
            try:
                yield listener.getsockname()[1]
            finally:
                listener.shutdown(socket.SHUT_RDWR)

    def connect(self, port: int) -> socket.socket:
        """Connect to a port of the host's loopback address."""
        return self._on_host.submit(socket.create_connection, ("localhost", port)).result()

    def _accept(self, listener: socket.socket, port: int) -> None:
        with suppress(OSError):  # The listener was shut down.
            while True:
                client, _ = listener.accept()
                # The sandbox's owner is the root of this user namespace.
                if self._on_host.submit(find_peer_user, client).result() == 0:
                    Thread(target=_relay, args=(client, port), daemon=True).start()
                else:
                    with client, suppress(OSError):
                        client.send(_REFUSAL)
                        client.recv(_CHUNK_BYTES, socket.MSG_DONTWAIT)  # Unread data would cause a reset.


def _listen(port: int) -> socket.socket:
    try:
        return socket.create_server((LOOPBACK, port))
    except OSError:
        return socket.create_server((LOOPBACK, 0))


def _relay(client: socket.socket, port: int) -> None:
    with client, suppress(OSError), socket.create_connection((LOOPBACK, port)) as server:
        exchange(client, server)


def exchange(client: socket.socket, server: socket.socket) -> None:
    """Copy in both directions until both have ended."""
    replies = Thread(target=_copy, args=(server, client), daemon=True)
    replies.start()
    _copy(client, server)
    replies.join()


def _copy(source: socket.socket, target: socket.socket) -> None:
    with suppress(OSError):  # The other end learns of a reset from the shutdown.
        if target.family != socket.AF_UNIX:
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while data := source.recv(_CHUNK_BYTES):
            target.sendall(data)
    with suppress(OSError):
        target.shutdown(socket.SHUT_WR)
