"""The connection of a bridge, as os-ken gets it."""

from __future__ import annotations

import socket
from io import BytesIO
from typing import Any

_RECEIVE_BYTES = 1 << 16


class BridgeConnection:
    """A socket with a read buffer, without which os-ken makes two system calls for each message."""

    def __init__(self, sock: socket.socket) -> None:
        self._socket = sock
        self._received = BytesIO()
        self.sendall = sock.sendall

    def recv(self, size: int) -> bytes:
        if data := self._received.read(size):
            return data
        self._received = BytesIO(self._socket.recv(_RECEIVE_BYTES))
        return self._received.read(size)

    def setsockopt(self, level: int, option: int, value: int | bytes) -> None:
        """Set an option. os-ken sets TCP_NODELAY, which would fail on a Unix socket."""
        if level != socket.IPPROTO_TCP or self._socket.family != socket.AF_UNIX:
            self._socket.setsockopt(level, option, value)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._socket, name)
