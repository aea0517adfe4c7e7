"""Relay a port of the host's loopback address into a sandbox, for the sandbox's owner alone."""

from __future__ import annotations

import socket
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path
from threading import Thread
from typing import Final

LOOPBACK: Final = "127.0.0.1"

_CHUNK_BYTES: Final = 65536
_REASON: Final = b"This port belongs to the sandbox of another user.\n"
_REFUSAL: Final = b"HTTP/1.0 403 Forbidden\r\nContent-Length: %d\r\n\r\n%b" % (len(_REASON), _REASON)

_TABLES: Final = {"tcp": b"", "tcp6": bytes(10) + b"\xff\xff"}
"""The tables of sockets in /proc/net, with the bytes that precede an IPv4 address (RFC 4291, 2.5.5.2)."""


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

    def _accept(self, listener: socket.socket, port: int) -> None:
        with suppress(OSError):  # The listener was shut down.
            while True:
                client, source = listener.accept()
                if self._on_host.submit(_is_owner, source, client.getsockname()).result():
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


def _is_owner(source: tuple[str, int], target: tuple[str, int]) -> bool:
    """Check whether the client's socket belongs to the root of this user namespace.

    A closed socket also appears with user 0, but has no inode (get_timewait4_sock in net/ipv4/tcp_ipv4.c).
    """
    for table, prefix in _TABLES.items():
        ends = _as_in_table(prefix, *source), _as_in_table(prefix, *target)
        with suppress(FileNotFoundError), Path("/proc/thread-self/net", table).open() as lines:
            for line in lines:
                _, local, remote, _, _, _, _, user, _, inode, *_ = line.split()
                if (local, remote) == ends:
                    return user == "0" and inode != "0"
    return False


def _as_in_table(prefix: bytes, address: str, port: int) -> str:
    packed = prefix + socket.inet_aton(address)
    words = [int.from_bytes(packed[start : start + 4], sys.byteorder) for start in range(0, len(packed), 4)]
    return "".join(f"{word:08X}" for word in words) + f":{port:04X}"


def _relay(client: socket.socket, port: int) -> None:
    with client, suppress(OSError), socket.create_connection((LOOPBACK, port)) as server:
        replies = Thread(target=_copy, args=(server, client), daemon=True)
        replies.start()
        _copy(client, server)
        replies.join()


def _copy(source: socket.socket, target: socket.socket) -> None:
    with suppress(OSError):  # The other end learns of a reset from the shutdown.
        target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while data := source.recv(_CHUNK_BYTES):
            target.sendall(data)
    with suppress(OSError):
        target.shutdown(socket.SHUT_WR)
